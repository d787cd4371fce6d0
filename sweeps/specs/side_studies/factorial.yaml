# Does GRPO beat Reinforce by filtering or by normalisation (arXiv 2504.11343, figure 4)?
# GRPO does both, because a group's mean cancels zero-variance groups. Three crossed comparisons share their variants:
#   (a) filter none, all wrong, all correct, both    without a baseline
#   (b) filter none, both                            without a baseline, and with the batch mean
#   (c) normalize none, group std                    with the filter of both
# Random removal separates what is removed from how much.
name: factorial
scale: tiny
overrides:
  - model.base_seed=null  # a toy base for every seed, shared by all variants and sweeps
  - algorithm.loss_agg_mode=token_mean  # as in the authors' code
variants:
  reinforce: [algorithm=reinforce]
  reinforce_remove_all_wrong: [algorithm=reinforce_remove_all_wrong]
  reinforce_remove_all_correct: [algorithm=reinforce_remove_all_correct]
  reinforce_rej: [algorithm=reinforce_rej]
  reinforce_batch_mean: [algorithm=reinforce_batch_mean]
  reinforce_rej_batch_mean: [algorithm=reinforce_rej_batch_mean]
  reinforce_rej_std: [algorithm=reinforce_rej_std]
  reinforce_random_removal: [algorithm=reinforce_random_removal]
  grpo: [algorithm=grpo]
seeds: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]
