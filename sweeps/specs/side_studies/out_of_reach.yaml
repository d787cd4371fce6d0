# Does the order of the methods turn with the share of training problems that are out of reach?
# The held-out problems and the base models are the same at every share. No earlier sweep used these seeds.
name: out_of_reach
scale: tiny
overrides:
  - model.base_seed=null  # a toy base for every seed, shared by all variants and shares
  - task.params.train_problems=3072  # there are too few easy sums for 4,096
  - algorithm.loss_agg_mode=seq_mean_token_mean  # divides by length, as in the measured runs of this study
variants:
  grpo: [algorithm=grpo]
  reinforce: [algorithm=reinforce]
  reinforce_remove_all_wrong: [algorithm=reinforce_remove_all_wrong]
  reinforce_rej: [algorithm=reinforce_rej]
  raftpp: [algorithm=raftpp]
axes:
  task.params.out_of_reach: [0, 0.25, 0.5, 0.7, 0.85]
seeds: [20, 21, 22, 23, 24, 25, 26, 27]
