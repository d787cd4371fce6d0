# Positive sample reinforcement: correct responses only, averaged over all (arXiv 2506.01347).
sign: positive
denominator: all
