# The four statements of arXiv 2504.11343, with few variants and enough seeds.
# Its runs are far shorter than the paper's. `minrl claims` has the planned tests.
name: paper_small
scale: paper_small
overrides:
  - algorithm.loss_agg_mode=token_mean  # as in the authors' code
variants:
  grpo: [algorithm=grpo]
  raftpp: [algorithm=raftpp]  # statements 1 and 2: only correct responses
  reinforce: [algorithm=reinforce]  # statement 3: no filter, no normalization
  reinforce_remove_all_wrong: [algorithm=reinforce_remove_all_wrong]  # statement 3: the filter
  reinforce_rej: [algorithm=reinforce_rej]  # statement 4
  shuffled_rewards: [algorithm=shuffled_rewards]  # the control that GRPO must beat
seeds: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]
