# DPPO: a trust region on the change of a token's probability, not on the ratio (arXiv 2602.04879). For its KL variant
# set algorithm.loss_params.divergence=kl and both clip settings to 0.05.
defaults: [reinforce_mean_zero, _self_]
loss: trainer.algorithm.methods.dppo:loss
loss_params: {divergence: tv}
clip_ratio_low: 0.15
clip_ratio_high: 0.15
loss_agg_mode: seq_mean_token_sum
kl_loss_coef: 0.0
