# Do the trends of table 1 hold for Qwen2 and Llama (arXiv 2504.11343, table 1)?
# Both toy models have the same shape and are trained on first need.
name: families
scale: tiny
overrides:
  - model.base_seed=null  # a toy base for every seed, shared by all variants and sweeps
  - algorithm.loss_agg_mode=token_mean  # as in the authors' code
variants:
  raft: [algorithm=raft]
  raftpp: [algorithm=raftpp]
  reinforce: [algorithm=reinforce]
  grpo: [algorithm=grpo]
  reinforce_rej: [algorithm=reinforce_rej]
axes:
  model.architecture: [qwen2, llama]
seeds: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]
