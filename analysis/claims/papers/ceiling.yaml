# "The art of scaling reinforcement learning compute for LLMs" (ScaleRL, arXiv 2510.13786). Its two endpoints come from
# a sigmoid that is fitted to a run's training accuracy over its steps: the ceiling, and the steps to half of the rise.
# Late scores and areas, which need no fit, are only reported. arXiv 2505.22617 claims that the first steps predict the
# late score. It compares no variants, so it is not tested here.
title: Do details change the speed, or the final accuracy?
paper: '"The art of scaling reinforcement learning compute for LLMs" (ScaleRL, arXiv 2510.13786)'

relevant:
  accuracy_ceiling: {difference: 0.01, because: one of the 96 held-out problems of scale tiny}
  accuracy_middle: {difference: 1, because: a step is the least that can be saved}
  steady_score: {difference: 0.01, because: as for accuracy_ceiling}
  score_auc: {difference: 0.01, because: as for accuracy_ceiling}
  score_at_common_tokens: {difference: 0.01, because: as for accuracy_ceiling}

roles:
  GRPO: grpo
  Mean Zero: reinforce_mean_zero
  Dr. GRPO: dr_grpo
  Lite PPO: lite_ppo
  DAPO: dapo
  RGRA: rgra

questions:
  ceiling: Do a method's details move its speed, or where it ends?

claims:
  - id: 1
    statement: Details of normalisation, aggregation and loss hardly change the final accuracy.
    where: abstract, observation 2
    question: ceiling
    sweeps: [ceiling]
    may_differ: [algorithm.*]
    tests:
      - {endpoint: accuracy_ceiling, of: Mean Zero, against: GRPO, test: equivalence}
      - {endpoint: accuracy_ceiling, of: Dr. GRPO, against: GRPO, test: equivalence}
      - {endpoint: accuracy_ceiling, of: Lite PPO, against: GRPO, test: equivalence}
      - {endpoint: accuracy_ceiling, of: RGRA, against: GRPO, test: equivalence}
    beside:
      - {endpoint: accuracy_ceiling, of: DAPO, against: GRPO, test: equivalence}
      - {endpoint: steady_score, of: Mean Zero, against: GRPO, test: equivalence}
      - {endpoint: steady_score, of: Dr. GRPO, against: GRPO, test: equivalence}
      - {endpoint: steady_score, of: Lite PPO, against: GRPO, test: equivalence}
      - {endpoint: steady_score, of: RGRA, against: GRPO, test: equivalence}
      - {endpoint: steady_score, of: DAPO, against: GRPO, test: equivalence}

  - id: 2
    statement: They change how fast a method learns.
    where: abstract, observation 2
    question: ceiling
    sweeps: [ceiling]
    may_differ: [algorithm.*]
    tests:
      - {endpoint: accuracy_middle, of: DAPO, against: GRPO, test: superiority, direction: less}
    beside:
      - {endpoint: score_auc, of: DAPO, against: GRPO, test: superiority, direction: greater}
      - {endpoint: score_at_common_tokens, of: DAPO, against: GRPO, test: superiority, direction: greater}
      - {endpoint: score_auc, of: Lite PPO, against: GRPO, test: superiority, direction: greater}
      - {endpoint: score_auc, of: Dr. GRPO, against: GRPO, test: superiority, direction: greater}
