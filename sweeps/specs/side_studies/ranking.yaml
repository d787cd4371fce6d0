# Which method ends highest?
# `minrl tune ranking` gives each its best learning rate.
name: ranking
scale: tiny
overrides: [model.base_seed=null]  # a toy base for every seed, shared by all variants and sweeps
variants:
  grpo: [algorithm=grpo]
  raft: [algorithm=raft]
  raftpp: [algorithm=raftpp]
  reinforce: [algorithm=reinforce]
  reinforce_rej: [algorithm=reinforce_rej]
  ppo: [algorithm=ppo]
  dpo: [algorithm=dpo]
  dapo: [algorithm=dapo]
  dr_grpo: [algorithm=dr_grpo]
  lite_ppo: [algorithm=lite_ppo]
  rgra: [algorithm=rgra]
  zvp: [algorithm=zvp]
  grpo_resampled:
    - algorithm=grpo
    - algorithm.keep_all_correct=false
    - algorithm.keep_all_wrong=false
    - algorithm.rejected=resample
    - algorithm.resample_rounds=10
seeds: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]
