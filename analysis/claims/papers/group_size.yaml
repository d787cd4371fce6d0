# "It takes two: your GRPO is secretly DPO" (2-GRPO, arXiv 2510.00977): 97.6% of 16-GRPO's performance with 12.5% of the
# rollouts (98.1% in v2). Claim 3 is the opposite, from arXiv 2512.07611: larger groups are more accurate.
# "p" in a label is the number of problems per step. The other variants use that of the scale (48).
title: Are two responses per problem enough?
paper: '"It takes two: your GRPO is secretly DPO" (2-GRPO, arXiv 2510.00977)'

relevant:
  steady_score: {difference: 0.01, because: one of the 96 held-out problems of scale tiny}
  score_at_common_tokens: {difference: 0.01, because: as for steady_score}

roles:
  2-GRPO: grpo_n2
  4-GRPO: grpo_n4
  8-GRPO: grpo_n8
  16-GRPO: grpo_n16
  2-GRPO at equal samples: grpo_n2_p96
  16-GRPO at equal samples: grpo_n16_p12

questions:
  group_size: Are two responses a problem enough?

claims:
  - id: 1
    statement: Two responses per problem do as well as sixteen, with an eighth of the samples.
    where: abstract
    question: group_size
    sweeps: [group_size]
    may_differ: [rollout.n]
    tests:
      - {endpoint: steady_score, of: 2-GRPO, against: 16-GRPO, test: equivalence}
    beside:
      - {endpoint: steady_score, of: 2-GRPO, against: 4-GRPO, test: equivalence}
      - {endpoint: steady_score, of: 2-GRPO, against: 8-GRPO, test: equivalence}

  - id: 2
    statement: At equal samples, groups of two do no worse than groups of sixteen.
    where: section on variance (an inference)
    question: group_size
    sweeps: [group_size]
    may_differ: [rollout.n, rollout.prompts_per_step]
    tests:
      - {endpoint: steady_score, of: 16-GRPO at equal samples, against: 2-GRPO at equal samples, test: non_superiority}
    beside:
      - {endpoint: score_at_common_tokens, of: 2-GRPO, against: 16-GRPO, test: superiority, direction: greater}

  - id: 3
    statement: Larger groups give higher accuracy.
    where: abstract
    paper: arXiv 2512.07611
    question: group_size
    sweeps: [group_size]
    may_differ: [rollout.n]
    tests:
      - {endpoint: steady_score, of: 16-GRPO, against: 2-GRPO, test: superiority, direction: greater}
      - {endpoint: steady_score, of: 16-GRPO, against: 4-GRPO, test: superiority, direction: greater}
