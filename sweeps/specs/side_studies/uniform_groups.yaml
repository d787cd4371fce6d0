# Do zero-variance groups carry a signal (RL-ZVP, arXiv 2509.21880)?
name: uniform_groups
scale: tiny
overrides: [model.base_seed=null]  # a toy base for every seed, shared by all variants and sweeps
variants:
  grpo: [algorithm=grpo]
  zvp: [algorithm=zvp]
  grpo_resampled:
    - algorithm=grpo
    - algorithm.keep_all_correct=false
    - algorithm.keep_all_wrong=false
    - algorithm.rejected=resample
    - algorithm.resample_rounds=10
  reinforce_rej: [algorithm=reinforce_rej]
seeds: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]
