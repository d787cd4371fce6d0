# @package algorithm
# RAFT++ as in the code released with arXiv 2504.11343.
#
# 0/1 reward, rejected rows kept at zero advantage, entropy bonus on. The token mean is taken over the whole
# mini-batch; theirs is taken over each micro-batch and so depends on its size.
sign: positive
clip_ratio_c: 3.0
reward: zero_one
rejected: zero_advantage
denominator: all
loss_agg_mode: token_mean
kl_loss_type: k3_bounded
entropy_coeff: 0.001
