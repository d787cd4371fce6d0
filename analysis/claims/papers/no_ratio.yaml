# "Are complicated loss functions necessary for teaching LLMs to reason?" (RGRA, arXiv 2603.18756 v1).
# The paper's positive-only variant trains on samples above the group's mean. RAFT trains on correct samples. With a
# binary reward these are the same samples, but with weight 1 instead of their advantage.
title: Does GRPO need the importance ratio and its clip?
paper: '"Are complicated loss functions necessary for teaching LLMs to reason?" (RGRA, arXiv 2603.18756)'

relevant:
  steady_score: {difference: 0.01, because: one of the 96 held-out problems of scale tiny}

roles:
  GRPO: grpo
  RGRA: rgra
  RAFT: raft

questions:
  no_ratio: Are the importance ratio and its clip needed, or only negative samples?

claims:
  - id: 1
    statement: GRPO works as well without ratio and clip.
    where: abstract, finding 2
    question: no_ratio
    sweeps: [no_ratio]
    may_differ: [algorithm.ratio, algorithm.clip_ratio_low, algorithm.clip_ratio_high]
    tests:
      - {endpoint: steady_score, of: RGRA, against: GRPO, test: equivalence}
    beside:
      - {endpoint: steady_score, of: RGRA, against: GRPO, test: superiority, direction: greater}

  - id: 2
    statement: Training only on samples above the baseline limits learning.
    where: abstract, finding 1
    question: no_ratio
    sweeps: [no_ratio]
    may_differ: [algorithm.sign, algorithm.baseline, algorithm.normalize]
    tests:
      - {endpoint: steady_score, of: RAFT, against: RGRA, test: superiority, direction: less}
