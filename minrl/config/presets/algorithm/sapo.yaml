# SAPO: a smooth gate around the ratio 1 in place of the clip (arXiv 2511.20347).
defaults: [grpo, _self_]
loss: trainer.algorithm.methods.sapo:loss
loss_params: {tau_pos: 1.0, tau_neg: 1.05}
kl_loss_coef: 0.0
