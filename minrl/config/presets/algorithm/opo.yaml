# OPO: the baseline with the smallest variance, a mean of rewards weighted by length (arXiv 2505.23585).
advantage: trainer.algorithm.methods.opo:advantages
loss_agg_mode: token_mean
kl_loss_coef: 0.0
