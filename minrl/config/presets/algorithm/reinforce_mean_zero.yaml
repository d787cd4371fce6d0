# Reinforce minus the group's mean reward (arXiv 2504.11343).
baseline: group_mean
