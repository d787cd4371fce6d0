# What do RAFT and RAFT++ reach on correct responses only (arXiv 2504.11343, figures 1 to 3)?
name: positive_only
scale: tiny
overrides:
  - model.base_seed=null  # a toy base for every seed, shared by all variants and sweeps
  - algorithm.loss_agg_mode=token_mean  # as in the authors' code
variants:
  raft: [algorithm=raft]
  raftpp_no_clip: [algorithm=raftpp_no_clip]
  raftpp: [algorithm=raftpp]
  raftpp_clip_higher: [algorithm=raftpp_clip_higher]
  grpo: [algorithm=grpo]
seeds: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]
