# The plan of the sweep `out_of_reach`, written before its first trial.
# With rewards of -1 and +1, Reinforce pushes down on most responses while accuracy is below one half, and up above it.
# So it should fall behind GRPO only where many groups are all wrong.
title: Does the order of the methods turn with the share of problems out of reach?

relevant:
  steady_score: {difference: 0.01, because: one of the 96 held-out problems of scale tiny}
  kl_late: {difference: 0.01, because: the probability of a sampled token changes by one per cent}

roles:
  GRPO: grpo
  Reinforce: reinforce
  Remove all wrong: reinforce_remove_all_wrong
  Reinforce-Rej: reinforce_rej
  RAFT++: raftpp

questions:
  difficulty: Does the order of the methods depend on the difficulty?

claims:
  - id: 1
    statement: If all problems are within reach, Reinforce ends above GRPO.
    sweeps: [out_of_reach]
    tests:
      - {endpoint: steady_score, of: Reinforce, against: GRPO, test: superiority, direction: greater, at: &easy {task.params.out_of_reach: 0}}
    beside:
      - {endpoint: kl_late, of: Reinforce, against: GRPO, test: equivalence, at: *easy}
      - {endpoint: steady_score, of: RAFT++, against: GRPO, test: superiority, direction: greater, at: *easy}

  - id: 2
    statement: If most problems are out of reach, Reinforce ends below GRPO, and further from the base model.
    sweeps: [out_of_reach]
    tests:
      - {endpoint: steady_score, of: Reinforce, against: GRPO, test: superiority, direction: less, at: &hard {task.params.out_of_reach: 0.85}}
      - {endpoint: kl_late, of: Reinforce, against: GRPO, test: superiority, direction: greater, at: *hard}
    beside:
      - {endpoint: steady_score, of: RAFT++, against: GRPO, test: superiority, direction: greater, at: *hard}

  - id: 3
    statement: If most problems are out of reach, removing all-wrong groups raises Reinforce's accuracy and lowers its KL.
    sweeps: [out_of_reach]
    tests:
      - {endpoint: steady_score, of: Remove all wrong, against: Reinforce, test: superiority, direction: greater, at: *hard}
      - {endpoint: kl_late, of: Remove all wrong, against: Reinforce, test: superiority, direction: less, at: *hard}

  - id: 4
    statement: Reinforce-Rej ends close to GRPO, whether no or most problems are out of reach.
    sweeps: [out_of_reach]
    tests:
      - {endpoint: steady_score, of: Reinforce-Rej, against: GRPO, test: equivalence, at: *easy}
      - {endpoint: steady_score, of: Reinforce-Rej, against: GRPO, test: equivalence, at: *hard}
