# Does GRPO need the importance ratio and its clip (RGRA, arXiv 2603.18756)?
name: no_ratio
scale: tiny
overrides: [model.base_seed=null]  # a toy base for every seed, shared by all variants and sweeps
variants:
  grpo: [algorithm=grpo]
  rgra: [algorithm=rgra]
  raft: [algorithm=raft]
seeds: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]
