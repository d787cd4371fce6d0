# RAFT with the sum over a response's tokens instead of the mean.
defaults: [raft, _self_]
loss_agg_mode: seq_mean_token_sum
