# Control: Reinforce without as many random groups as reinforce_rej removes.
random_removal: true
