# OpenReview eK3yDPtwIK, a later version of "A minimalist approach". Its first finding is that online data collection
# drives performance. arXiv 2605.17570 studies how stale GRPO's samples may be.
title: How much do fresh samples matter?
paper: '"A minimalist approach to LLM reasoning" (arXiv 2504.11343, its later version, OpenReview eK3yDPtwIK)'

relevant:
  steady_score: {difference: 0.01, because: one of the 96 held-out problems of scale tiny}

roles:
  GRPO: grpo
  GRPO, refreshed every 5 steps: grpo_every_5
  GRPO, refreshed every 25 steps: grpo_every_25
  GRPO offline: grpo_offline
  RAFT++: raftpp
  RAFT++, refreshed every 5 steps: raftpp_every_5
  RAFT++, refreshed every 25 steps: raftpp_every_25
  RAFT++ offline: raftpp_offline

questions:
  staleness: How much do fresh samples matter?

claims:
  - id: 1
    statement: Online data matter more than the method, so either method online beats the other offline.
    where: abstract
    question: staleness
    sweeps: [staleness]
    may_differ: [algorithm.*, rollout.refresh_every]
    tests:
      - {endpoint: steady_score, of: GRPO, against: RAFT++ offline, test: superiority, direction: greater}
      - {endpoint: steady_score, of: RAFT++, against: GRPO offline, test: superiority, direction: greater}
    beside:
      - {endpoint: steady_score, of: GRPO, against: GRPO offline, test: superiority, direction: greater}
      - {endpoint: steady_score, of: RAFT++, against: RAFT++ offline, test: superiority, direction: greater}

  - id: 2
    statement: GRPO tolerates samples that are several steps old.
    paper: arXiv 2605.17570
    where: abstract
    question: staleness
    sweeps: [staleness]
    may_differ: [rollout.refresh_every]
    tests:
      - {endpoint: steady_score, of: GRPO, against: "GRPO, refreshed every 5 steps", test: non_superiority}
    beside:
      - {endpoint: steady_score, of: GRPO, against: "GRPO, refreshed every 25 steps", test: non_superiority}
      - {endpoint: steady_score, of: RAFT++, against: "RAFT++, refreshed every 5 steps", test: non_superiority}
