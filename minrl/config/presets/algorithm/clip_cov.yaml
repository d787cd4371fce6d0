# Clip-Cov: no gradient for a few random tokens that would lower the entropy (arXiv 2505.22617).
defaults: [grpo, _self_]
loss: trainer.algorithm.methods.clip_cov:loss
loss_params: {share: 0.0002, lowest: 1.0, highest: 5.0}
clip_ratio_low: null
clip_ratio_high: 1.0
loss_agg_mode: token_mean
kl_loss_coef: 0.0
