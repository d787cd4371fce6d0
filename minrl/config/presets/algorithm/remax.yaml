# ReMax: minus the reward of the greedy response, which is sampled in addition (arXiv 2310.10505).
advantage: trainer.algorithm.methods.remax:advantages
loss_agg_mode: token_mean
