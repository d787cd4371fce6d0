# "No prompt left behind" (RL-ZVP, arXiv 2509.21880, table 1; alpha 0.1). The paper's GRPO-DS-r has the same number of
# rollouts (equal tokens here), and GRPO-DS-g the same number of gradient steps (equal updates).
title: Do zero-variance groups carry a signal?
paper: '"No prompt left behind" (RL-ZVP, arXiv 2509.21880)'

relevant:
  steady_score: {difference: 0.01, because: one of the 96 held-out problems of scale tiny}
  pass_at_k: {difference: 0.01, because: as for steady_score}
  score_at_common_tokens: {difference: 0.01, because: as for steady_score}

roles:
  RL-ZVP: zvp
  GRPO: grpo
  GRPO with dynamic sampling: grpo_resampled
  Reinforce-Rej: reinforce_rej

questions:
  uniform_groups: Do groups that are all right or all wrong carry a signal?

claims:
  - id: 1
    statement: Learning from zero-variance groups beats GRPO, which ignores them.
    where: table 1
    question: uniform_groups
    sweeps: [uniform_groups]
    may_differ: [algorithm.zero_variance_weight]
    tests:
      - {endpoint: steady_score, of: RL-ZVP, against: GRPO, test: superiority, direction: greater}
    beside:
      - {endpoint: pass_at_k, of: RL-ZVP, against: GRPO, test: superiority, direction: greater}

  - id: 2
    statement: RL-ZVP also beats dynamic sampling, at equal responses and at equal updates.
    where: table 1
    question: uniform_groups
    sweeps: [uniform_groups]
    may_differ:
      - algorithm.zero_variance_weight
      - algorithm.keep_all_correct
      - algorithm.keep_all_wrong
      - algorithm.rejected
      - algorithm.resample_rounds
      - algorithm.baseline
      - algorithm.normalize
    tests:
      - {endpoint: score_at_common_tokens, of: RL-ZVP, against: GRPO with dynamic sampling, test: superiority, direction: greater}
      - {endpoint: steady_score, of: RL-ZVP, against: GRPO with dynamic sampling, test: superiority, direction: greater}
    beside:
      - {endpoint: steady_score, of: RL-ZVP, against: Reinforce-Rej, test: superiority, direction: greater}
