# "Understanding R1-Zero-like training: a critical perspective" (Dr. GRPO, arXiv 2503.20783). arXiv 2607.00152 proves
# that GRPO, Dr. GRPO and DAPO treat one number, the group's standard deviation, in three ways. This is arithmetic and
# needs no runs.
title: Does GRPO make wrong answers longer?
paper: '"Understanding R1-Zero-like training: a critical perspective" (Dr. GRPO, arXiv 2503.20783)'

relevant:
  wrong_length_late: {difference: 0.5, because: half a token of some twenty}
  steady_score: {difference: 0.01, because: one of the 96 held-out problems of scale tiny}

roles:
  GRPO: grpo
  GRPO by constant length: grpo_constant_length
  GRPO by token mean: grpo_token_mean
  Mean Zero: reinforce_mean_zero
  Dr. GRPO: dr_grpo

questions:
  length_bias: Do GRPO's divisions make wrong answers longer?

claims:
  - id: 1
    statement: Dividing by a response's own length makes wrong answers longer.
    where: section 3.1
    question: length_bias
    sweeps: [length_bias]
    may_differ: [algorithm.loss_agg_mode, algorithm.normalize]
    tests:
      - name: effect of dividing by a response's own length, over both divisors of the advantage
        endpoint: wrong_length_late
        of: [GRPO, Mean Zero]
        against: [GRPO by constant length, Dr. GRPO]
        test: superiority
        direction: greater
    beside:
      - {endpoint: wrong_length_late, of: GRPO, against: GRPO by token mean, test: superiority, direction: greater}

  - id: 2
    statement: Dr. GRPO keeps wrong answers shorter than GRPO at the same accuracy.
    where: abstract, figure 5
    question: length_bias
    sweeps: [length_bias]
    may_differ: [algorithm.loss_agg_mode, algorithm.normalize]
    tests:
      - {endpoint: wrong_length_late, of: Dr. GRPO, against: GRPO, test: superiority, direction: less}
      - {endpoint: steady_score, of: GRPO, against: Dr. GRPO, test: non_superiority}
