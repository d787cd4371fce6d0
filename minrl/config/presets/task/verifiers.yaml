# Environments of the package verifiers (extra `verifiers`).
#
#   task=verifiers task.params.environment=reverse-text
#   'task.params.arguments={split: train}' 'task.params.eval_arguments={split: test}' task.params.heldout_problems=null
# docs/reference/environments.md explains the parameters.
name: verifiers
params:
  environment: null
  arguments: {}
  eval_arguments: null
  train_problems: null
  heldout_problems: 256
  chat: true
  threshold: 1.0
  failed_score: null
  demonstration: "{answer}"
  time_limit_s: 5.0
  memory_limit_gib: 4.0
  processes: 2
