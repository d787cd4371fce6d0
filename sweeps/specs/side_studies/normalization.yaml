# Does dividing by the standard deviation help, at group sizes 4, 8 and 16 (arXiv 2504.11343, figure 4)?
# With and without it: rej_std and rej, grpo and mean_zero.
name: normalization
scale: tiny
overrides:
  - model.base_seed=null  # a toy base for every seed, shared by all variants and sweeps
  - algorithm.loss_agg_mode=token_mean  # as in the authors' code
variants:
  reinforce_rej: [algorithm=reinforce_rej]
  reinforce_rej_std: [algorithm=reinforce_rej_std]
  reinforce_mean_zero: [algorithm=reinforce_mean_zero]
  grpo: [algorithm=grpo]
axes:
  rollout.n: [4, 8, 16]
seeds: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]
