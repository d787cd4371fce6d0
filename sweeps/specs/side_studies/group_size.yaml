# Are two responses per problem enough (2-GRPO, arXiv 2510.00977)?
# At equal problems (48 a step), and at equal samples (192 a step; p is the number of problems). At another scale,
# adapt the numbers of problems.
name: group_size
scale: tiny
overrides: [model.base_seed=null]  # a toy base for every seed, shared by all variants and sweeps
variants:
  grpo_n2: [algorithm=grpo, rollout.n=2]
  grpo_n4: [algorithm=grpo, rollout.n=4]
  grpo_n8: [algorithm=grpo, rollout.n=8]
  grpo_n16: [algorithm=grpo, rollout.n=16]
  grpo_n2_p96: [algorithm=grpo, rollout.n=2, rollout.prompts_per_step=96]
  grpo_n8_p24: [algorithm=grpo, rollout.n=8, rollout.prompts_per_step=24]
  grpo_n16_p12: [algorithm=grpo, rollout.n=16, rollout.prompts_per_step=12]
seeds: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]
