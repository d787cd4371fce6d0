# What do wrong responses teach (NSR, arXiv 2506.01347)?
name: negative_samples
scale: tiny
overrides: [model.base_seed=null, evaluation.k=16]  # pass@k needs a large k to show differences
variants:
  nsr: [algorithm=nsr]
  psr: [algorithm=psr]
  w_reinforce: [algorithm=w_reinforce]
  reinforce: [algorithm=reinforce]
  grpo: [algorithm=grpo]
  ppo: [algorithm=ppo]
seeds: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]
