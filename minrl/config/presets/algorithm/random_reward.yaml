# Control: GRPO that rewards half of the responses at random (arXiv 2506.10947).
#
# For another algorithm, add algorithm.random_reward=0.5 to it.
baseline: group_mean
normalize: group_std
random_reward: 0.5
