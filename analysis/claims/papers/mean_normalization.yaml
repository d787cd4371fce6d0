# "Maximum likelihood reinforcement learning" (MaxRL, arXiv 2602.02710).
title: Is the group mean a better divisor than the standard deviation?
paper: '"Maximum likelihood reinforcement learning" (MaxRL, arXiv 2602.02710)'

relevant:
  pass_at_k: {difference: 0.01, because: as for steady_score}
  steady_score: {difference: 0.01, because: one of the 96 held-out problems of scale tiny}

roles:
  MaxRL: maxrl
  GRPO: grpo
  Mean Zero: reinforce_mean_zero

questions:
  mean_normalization: Is the group's mean the better divisor?

claims:
  - id: 1
    statement: MaxRL beats GRPO at pass@k and is no worse at pass@1.
    where: abstract ("Pareto-dominates")
    question: mean_normalization
    sweeps: [mean_normalization]
    may_differ: [algorithm.reward, algorithm.normalize]
    tests:
      - {endpoint: pass_at_k, of: MaxRL, against: GRPO, test: superiority, direction: greater}
      - {endpoint: steady_score, of: GRPO, against: MaxRL, test: non_superiority}

  - id: 2
    statement: MaxRL also beats an advantage without a divisor.
    where: abstract ("existing methods")
    question: mean_normalization
    sweeps: [mean_normalization]
    may_differ: [algorithm.reward, algorithm.normalize]
    tests:
      - {endpoint: pass_at_k, of: MaxRL, against: Mean Zero, test: superiority, direction: greater}
      - {endpoint: steady_score, of: Mean Zero, against: MaxRL, test: non_superiority}
