# Reinforce-Rej divided by the group's standard deviation (arXiv 2504.11343).
defaults: [reinforce_rej, _self_]
normalize: group_std
