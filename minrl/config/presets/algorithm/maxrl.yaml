# MaxRL: divides by the group's mean reward, to maximise log pass@1 (arXiv 2602.02710).
reward: zero_one
baseline: group_mean
normalize: group_mean
