# CISPO: clips the importance ratio as a weight, so every token keeps a gradient (arXiv 2506.13585).
defaults: [grpo, _self_]
loss: trainer.algorithm.methods.cispo:loss
clip_ratio_low: null
clip_ratio_high: 4.0
loss_agg_mode: token_mean
kl_loss_coef: 0.0
