# PPO with a critic and generalised advantage estimation (arXiv 1707.06347).
#
# Reward, KL loss, clip and aggregation are those of the other presets. The critic's learning rate is ten times the
# policy's, as in the script released with arXiv 2504.11343, and so are value clip, gamma and lambda.
baseline: critic
normalize: whiten
gamma: 1.0
gae_lambda: 1.0
critic_lr_scale: 10.0
value_clip: 0.5
