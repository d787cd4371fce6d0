# Does GRPO make wrong answers longer (Dr. GRPO, arXiv 2503.20783)?
# Both divisions, by length and by standard deviation, each with and without the other, and the mean over tokens.
name: length_bias
scale: tiny
overrides:
  - model.base_seed=null  # a toy base for every seed, shared by all variants and sweeps
  - algorithm.loss_agg_mode=seq_mean_token_mean  # the division by length
variants:
  grpo: [algorithm=grpo]
  grpo_constant_length: [algorithm=grpo, algorithm.loss_agg_mode=constant]
  grpo_token_mean: [algorithm=grpo, algorithm.loss_agg_mode=token_mean]
  reinforce_mean_zero: [algorithm=reinforce_mean_zero]
  dr_grpo: [algorithm=dr_grpo, algorithm.loss_agg_mode=constant]
seeds: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]
