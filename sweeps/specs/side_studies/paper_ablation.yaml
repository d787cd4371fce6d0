# Figure 4 of arXiv 2504.11343: Reinforce with one change each, compared with GRPO.
# "Remove both" is reinforce_rej, "Remove both + Normalize Std" is reinforce_rej_std.
name: paper_ablation
scale: tiny
overrides:
  - model.base_seed=null  # a toy base for every seed, shared by all variants and sweeps
  - algorithm.loss_agg_mode=token_mean  # as in the authors' code
variants:
  grpo: [algorithm=grpo]
  reinforce: [algorithm=reinforce]
  reinforce_mean_zero: [algorithm=reinforce_mean_zero]
  reinforce_remove_all_correct: [algorithm=reinforce_remove_all_correct]
  reinforce_remove_all_wrong: [algorithm=reinforce_remove_all_wrong]
  reinforce_rej: [algorithm=reinforce_rej]
  reinforce_rej_std: [algorithm=reinforce_rej_std]
seeds: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]
