# Sums of two to four large numbers, with a tool that adds two of them. A quarter are too hard for the base model.
#
# The base model is trained on numbers of three digits. It rarely copies those of four digits correctly.
name: calculator
params:
  train_problems: 4096
  heldout_problems: 256
  seed: 0
  levels:
    sum2: {operands: 2, low: 100, high: 249, share: 2, within_reach: true}
    sum3: {operands: 3, low: 100, high: 249, share: 2, within_reach: true}
    sum4: {operands: 4, low: 100, high: 249, share: 2, within_reach: true}
    far2: {operands: 2, low: 1000, high: 2999, share: 1, within_reach: false}
    far3: {operands: 3, low: 1000, high: 2999, share: 1, within_reach: false}
