# KL-Cov: a KL penalty on the few tokens that lower the entropy most (arXiv 2505.22617).
defaults: [grpo, _self_]
loss: trainer.algorithm.methods.kl_cov:loss
loss_params: {share: 0.002, penalty: 1.0}
loss_agg_mode: token_mean
kl_loss_coef: 0.0
