# Iterative DPO on pairs of a correct and a wrong response (arXiv 2305.18290).
objective: dpo
dpo_beta: 0.1
ratio: none
clip_ratio_low: null
clip_ratio_high: null
loss_agg_mode: seq_mean_token_sum
kl_loss_coef: 0.0
