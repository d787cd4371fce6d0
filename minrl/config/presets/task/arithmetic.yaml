# Sums of two to four numbers, written step by step. More than a third are too hard for the base model.
#
# The base model is trained on numbers below 30. Those from 50 on stay too hard: a lasting share of groups that are
# all wrong. `task.params.out_of_reach=0.7` sets their share of the training problems.
name: arithmetic
params:
  train_problems: 4096
  heldout_problems: 256
  seed: 0
  levels:
    sum2: {operands: 2, low: 1, high: 29, share: 1, within_reach: true}
    sum3: {operands: 3, low: 1, high: 29, share: 2, within_reach: true}
    sum4: {operands: 4, low: 1, high: 29, share: 2, within_reach: true}
    far2: {operands: 2, low: 50, high: 99, share: 1, within_reach: false}
    far3: {operands: 3, low: 50, high: 99, share: 2, within_reach: false}
