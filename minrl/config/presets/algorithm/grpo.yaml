# GRPO (arXiv 2402.03300).
baseline: group_mean
normalize: group_std
