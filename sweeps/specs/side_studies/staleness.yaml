# How much do fresh samples matter (arXiv 2504.11343, later version)?
# GRPO and RAFT++ on their own samples, on samples up to 4 and 24 steps old, and on the base model's only (offline).
name: staleness
scale: tiny
overrides:
  - model.base_seed=null  # a toy base for every seed, shared by all variants and sweeps
  - algorithm.loss_agg_mode=token_mean  # as in the authors' code
variants:
  grpo: [algorithm=grpo]
  grpo_every_5: [algorithm=grpo, rollout.refresh_every=5]
  grpo_every_25: [algorithm=grpo, rollout.refresh_every=25]
  grpo_offline: [algorithm=grpo, rollout.refresh_every=null]
  raftpp: [algorithm=raftpp]
  raftpp_every_5: [algorithm=raftpp, rollout.refresh_every=5]
  raftpp_every_25: [algorithm=raftpp, rollout.refresh_every=25]
  raftpp_offline: [algorithm=raftpp, rollout.refresh_every=null]
seeds: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]
