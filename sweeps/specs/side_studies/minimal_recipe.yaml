# Do group mean, step deviation and token mean beat GRPO and DAPO (Lite PPO, arXiv 2508.08221)?
name: minimal_recipe
scale: tiny
overrides: [model.base_seed=null]  # a toy base for every seed, shared by all variants and sweeps
variants:
  grpo: [algorithm=grpo]
  dapo: [algorithm=dapo]
  lite_ppo: [algorithm=lite_ppo]
seeds: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]
