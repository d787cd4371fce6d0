# Do details of loss and normalisation change the final accuracy, or only the speed (ScaleRL, arXiv 2510.13786)?
name: ceiling
scale: tiny
overrides: [model.base_seed=null]  # a toy base for every seed, shared by all variants and sweeps
variants:
  grpo: [algorithm=grpo]
  reinforce_mean_zero: [algorithm=reinforce_mean_zero]
  dr_grpo: [algorithm=dr_grpo]
  lite_ppo: [algorithm=lite_ppo]
  dapo: [algorithm=dapo]
  rgra: [algorithm=rgra]
seeds: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]
