# Five methods on SmolLM2-135M-Instruct, an hour on two CPU cores.
# Two seeds are too few for conclusions.
name: real_model
scale: smollm2_135m
overrides:
  - algorithm.loss_agg_mode=token_mean  # as in the code of arXiv 2504.11343
variants:
  raftpp: [algorithm=raftpp]
  reinforce: [algorithm=reinforce]
  grpo: [algorithm=grpo]
  reinforce_rej: [algorithm=reinforce_rej]
  reinforce_remove_all_wrong: [algorithm=reinforce_remove_all_wrong]
seeds: [0, 1]
