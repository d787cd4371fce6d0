# DAPO without its penalty for long responses: GRPO with dynamic sampling, clip-higher, a token mean and no KL loss
# (arXiv 2503.14476).
defaults: [grpo, _self_]
clip_ratio_high: 0.28
loss_agg_mode: token_mean
kl_loss_coef: 0.0
keep_all_correct: false
keep_all_wrong: false
rejected: resample
resample_rounds: 10
