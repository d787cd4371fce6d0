# W-REINFORCE: correct responses have a tenth of the weight (arXiv 2506.01347).
reward: weighted
positive_weight: 0.1
