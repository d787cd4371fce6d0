# RL-ZVP: GRPO that also learns from zero-variance groups, weighted by entropy (arXiv 2509.21880).
defaults: [grpo, _self_]
zero_variance_weight: 0.1
