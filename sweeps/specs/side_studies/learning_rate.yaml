# Does the order of the methods hold at a third and at three times the learning rate?
name: learning_rate
scale: tiny
overrides:
  - model.base_seed=null  # a toy base for every seed, shared by all variants and sweeps
  - algorithm.loss_agg_mode=token_mean  # as in the code of arXiv 2504.11343
variants:
  grpo: [algorithm=grpo]
  reinforce: [algorithm=reinforce]
  raftpp: [algorithm=raftpp]
  reinforce_rej: [algorithm=reinforce_rej]
axes:
  optim.lr_scale: [0.333, 1.0, 3.0]
seeds: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]
