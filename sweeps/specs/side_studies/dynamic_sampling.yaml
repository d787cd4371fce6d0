# Does it help to replace zero-variance groups (DAPO, arXiv 2503.14476)?
# Without a filter, with it, and with resampled problems, for GRPO and Reinforce-Rej. Compare at equal generated
# tokens, too.
name: dynamic_sampling
scale: tiny
overrides: [model.base_seed=null]  # a toy base for every seed, shared by all variants and sweeps
variants:
  grpo: [algorithm=grpo]
  grpo_filtered: [algorithm=grpo, algorithm.keep_all_correct=false, algorithm.keep_all_wrong=false]
  grpo_resampled:
    - algorithm=grpo
    - algorithm.keep_all_correct=false
    - algorithm.keep_all_wrong=false
    - algorithm.rejected=resample
    - algorithm.resample_rounds=10
  reinforce_rej: [algorithm=reinforce_rej]
  reinforce_rej_resampled: [algorithm=reinforce_rej, algorithm.rejected=resample, algorithm.resample_rounds=10]
seeds: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]
