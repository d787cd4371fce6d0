# Dr. GRPO: GRPO without the division by the standard deviation and by the response's length (arXiv 2503.20783).
baseline: group_mean
loss_agg_mode: constant
