# @package algorithm
# Reinforce-Rej as the authors of arXiv 2504.11343 ran it: their code with rewards of 1 and -1.
#
# They state this in github.com/RLHFlow/Minimal-RL/issues/6. Everything else is as in released/reinforce_rej.
keep_all_correct: false
keep_all_wrong: false
clip_ratio_c: 3.0
reward: pm1
rejected: zero_advantage
denominator: all
loss_agg_mode: token_mean
kl_loss_type: k3_bounded
entropy_coeff: 0.001
