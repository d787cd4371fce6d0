# Sums and differences of two numbers below ten, for SmolLM2-135M-Instruct.
#
# The prompt does not ask for any form of the answer.
defaults: [reasoning_gym, _self_]

params:
  dataset: chain_sum
  config: {min_terms: 2, max_terms: 2, min_digits: 1, max_digits: 1}
  train_problems: 120
  heldout_problems: 48
  take: last_number
  instruction: ""
