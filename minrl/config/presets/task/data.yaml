# `math` with the rows of your file as they are, and no instruction. The default if all variants have a `task.reward`.
#
#   task.reward=rewards.py:reward task.params.train=mine.jsonl
# docs/reference/rewards.md explains the parameters.
name: data
params:
  train: null
  eval: {}
  question: null
  answer: null
  instruction: ""
  system: null
  chat: null
