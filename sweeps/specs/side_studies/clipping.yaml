# How does the clip range affect RAFT++, Reinforce and GRPO (arXiv 2504.11343, figure 2)?
# No clip, 0.1, 0.2, and 0.28 above with 0.2 below (clip-higher).
name: clipping
scale: tiny
overrides:
  - model.base_seed=null  # a toy base for every seed, shared by all variants and sweeps
  - algorithm.loss_agg_mode=token_mean  # as in the authors' code
variants:
  raftpp_no_clip: [algorithm=raftpp_no_clip]
  raftpp_clip_0.1: [algorithm=raftpp, algorithm.clip_ratio_low=0.1, algorithm.clip_ratio_high=0.1]
  raftpp: [algorithm=raftpp]
  raftpp_clip_higher: [algorithm=raftpp_clip_higher]
  reinforce_no_clip: [algorithm=reinforce, algorithm.clip_ratio_low=null, algorithm.clip_ratio_high=null]
  reinforce_clip_0.1: [algorithm=reinforce, algorithm.clip_ratio_low=0.1, algorithm.clip_ratio_high=0.1]
  reinforce: [algorithm=reinforce]
  reinforce_clip_higher: [algorithm=reinforce, algorithm.clip_ratio_high=0.28]
  grpo_no_clip: [algorithm=grpo, algorithm.clip_ratio_low=null, algorithm.clip_ratio_high=null]
  grpo_clip_0.1: [algorithm=grpo, algorithm.clip_ratio_low=0.1, algorithm.clip_ratio_high=0.1]
  grpo: [algorithm=grpo]
  grpo_clip_higher: [algorithm=grpo, algorithm.clip_ratio_high=0.28]
seeds: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]
