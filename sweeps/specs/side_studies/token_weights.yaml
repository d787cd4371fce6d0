# What each variant of the paper's three ablations does to the tokens. A few steps show it.
name: token_weights
scale: tiny
overrides:
  - trainer.steps=6
  - algorithm.loss_agg_mode=token_mean  # as in ablations_asdiv
variants:
  grpo: [algorithm=grpo]
  raftpp: [algorithm=raftpp]
  raft: [algorithm=raft]
  reinforce: [algorithm=reinforce]
  reinforce_remove_all_wrong: [algorithm=reinforce_remove_all_wrong]
  reinforce_remove_all_correct: [algorithm=reinforce_remove_all_correct]
  reinforce_rej: [algorithm=reinforce_rej]
  reinforce_rej_std: [algorithm=reinforce_rej_std]
  reinforce_mean_zero: [algorithm=reinforce_mean_zero]
seeds: [0, 1]
