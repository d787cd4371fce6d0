# Lite PPO: minus the group's mean, divided by the standard deviation of the step's rewards (arXiv 2508.08221).
defaults: [reinforce_pp_baseline, _self_]
loss_agg_mode: token_mean
normalize: reward_std
