# GMPO: the geometric mean of a response's clipped ratios (arXiv 2507.20673).
defaults: [grpo, _self_]
loss: trainer.algorithm.methods.gmpo:loss
clip_ratio_low: 0.4
clip_ratio_high: 0.4
kl_loss_coef: 0.0
