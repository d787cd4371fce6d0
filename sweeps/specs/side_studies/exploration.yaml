# Does low entropy hold RAFT++ back (arXiv 2504.11343, figure 3)?
# RAFT++ with one change each: a wider upper clip, an entropy bonus, or negative samples (reinforce).
name: exploration
scale: tiny
overrides:
  - model.base_seed=null  # a toy base for every seed, shared by all variants and sweeps
  - algorithm.loss_agg_mode=token_mean  # as in the authors' code
variants:
  raftpp: [algorithm=raftpp]
  raftpp_clip_higher: [algorithm=raftpp_clip_higher]
  raftpp_entropy_bonus: [algorithm=raftpp, algorithm.entropy_coeff=0.01]
  reinforce: [algorithm=reinforce]
  grpo: [algorithm=grpo]
seeds: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]
