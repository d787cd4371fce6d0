# Negative sample reinforcement: wrong responses only (arXiv 2506.01347).
#
# The loss is averaged over all samples, as in W-REINFORCE.
sign: negative
denominator: all
