# The paper's question with a tool and several turns: which of its four methods learn to use a calculator best?
# No pilot used these seeds.
name: tool_use
scale: tiny_tools
overrides:
  - model.base_seed=null  # a toy base for every seed, shared by all variants
  - algorithm.loss_agg_mode=seq_mean_token_mean  # divides by length, as in the measured runs of this study
variants:
  grpo: [algorithm=grpo]
  raftpp: [algorithm=raftpp]
  reinforce: [algorithm=reinforce]
  reinforce_rej: [algorithm=reinforce_rej]
seeds: [1, 2, 3, 4, 5, 6, 7, 8]
