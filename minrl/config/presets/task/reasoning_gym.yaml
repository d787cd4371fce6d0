# Problems that reasoning-gym generates and scores (extra `environments`).
#
#   task=reasoning_gym task.params.dataset=chain_sum task.params.config.max_terms=3
#   task=reasoning_gym 'task.params.mix={chain_sum: {weight: 2, config: {max_terms: 3}}, leg_counting: {weight: 1}}'
# docs/reference/environments.md explains the parameters.
name: reasoning_gym
params:
  dataset: null
  config: {}
  mix: {}
  train_problems: 2000
  heldout_problems: 200
  seed: 0
  threshold: 1.0
  take: last_tag
  instruction: null
  system: null
  chat: null
  time_limit_s: 10.0
  making_limit_s: 600.0
  processes: 2
