# Control: Reinforce with a baseline that does not cancel zero-variance groups.
baseline: batch_mean
