# The plan of the sweep `tool_use`, written before its first trial. The claims are the paper's, which has no tools.
# One pilot of GRPO chose the difficulty: it went from 0.23 to 0.66, and about 0.75 is within reach.
title: Do the paper's findings hold with a tool and several turns?

relevant:
  steady_score: {difference: 0.02, because: one of the 48 held-out problems of scale tiny_tools}
  entropy_late: {difference: 0.01, because: the probability of a sampled token changes by one per cent}

roles:
  GRPO: grpo
  RAFT++: raftpp
  Reinforce: reinforce
  Reinforce-Rej: reinforce_rej

claims:
  - id: 1
    statement: With a tool, RAFT++ ends close to GRPO.
    sweeps: [tool_use]
    tests:
      - {endpoint: steady_score, of: RAFT++, against: GRPO, test: equivalence}

  - id: 2
    statement: With a tool, Reinforce ends below GRPO.
    sweeps: [tool_use]
    tests:
      - {endpoint: steady_score, of: Reinforce, against: GRPO, test: superiority, direction: less}

  - id: 3
    statement: With a tool, Reinforce-Rej ends close to GRPO.
    sweeps: [tool_use]
    tests:
      - {endpoint: steady_score, of: Reinforce-Rej, against: GRPO, test: equivalence}

  - id: 4
    statement: With a tool, RAFT++ loses more entropy than GRPO.
    sweeps: [tool_use]
    tests:
      - {endpoint: entropy_late, of: RAFT++, against: GRPO, test: superiority, direction: less}
