# Control: Reinforce-Rej with a baseline that does not depend on the group.
defaults: [reinforce_rej, _self_]
baseline: batch_mean
