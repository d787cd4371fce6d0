# @package algorithm
# PPO as in the code released with arXiv 2504.11343. Set rollout.n=1 to match it.
#
# 0/1 reward, entropy bonus on, and no KL loss (the other scripts have one). It samples one response per prompt. The
# token mean is taken over the whole mini-batch; theirs is taken over each micro-batch and so depends on its size.
baseline: critic
normalize: whiten
gamma: 1.0
gae_lambda: 1.0
critic_lr_scale: 10.0
value_clip: 0.5
clip_ratio_c: 3.0
reward: zero_one
loss_agg_mode: token_mean
kl_loss_coef: 0.0
entropy_coeff: 0.001
