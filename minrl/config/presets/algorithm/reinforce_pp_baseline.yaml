# REINFORCE++-baseline: minus the group's mean, then whitened over the step (arXiv 2501.03262).
baseline: group_mean
normalize: whiten
