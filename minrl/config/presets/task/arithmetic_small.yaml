# Sums of two to five numbers, for a model of 34 M parameters.
name: arithmetic
params:
  train_problems: 65536
  heldout_problems: 1024
  seed: 0
  levels:
    sum2: {operands: 2, low: 1, high: 99, share: 1, within_reach: true}
    sum3: {operands: 3, low: 1, high: 99, share: 2, within_reach: true}
    sum4: {operands: 4, low: 1, high: 99, share: 2, within_reach: true}
    sum5: {operands: 5, low: 1, high: 99, share: 2, within_reach: true}
    far2: {operands: 2, low: 500, high: 999, share: 1, within_reach: false}
    far3: {operands: 3, low: 500, high: 999, share: 2, within_reach: false}
