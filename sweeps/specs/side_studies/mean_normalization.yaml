# Is the group mean a better divisor than the standard deviation (MaxRL, arXiv 2602.02710)?
name: mean_normalization
scale: tiny
overrides: [model.base_seed=null, evaluation.k=16]  # pass@k needs a large k to show differences
variants:
  maxrl: [algorithm=maxrl]
  grpo: [algorithm=grpo]
  reinforce_mean_zero: [algorithm=reinforce_mean_zero]
seeds: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]
