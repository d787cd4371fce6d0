# The paper's four statements: the planned tests of the sweeps paper_small and paper_asdiv.
#
# Accuracy is held-out accuracy at the end. In small batches, it is more precise than the training accuracy of figure 4.
# The paper names no shares: 0.75, 0.5 and 0.9 are minrl's thresholds.
title: The four statements of "A Minimalist Approach to LLM Reasoning"
paper: '"A Minimalist Approach to LLM Reasoning: from Rejection Sampling to Reinforce" (arXiv 2504.11343)'

relevant:
  steady_score: {difference: 0.01, because: one point of accuracy}
  entropy_ratio: {difference: 0.095, because: a factor of 1.1; the level depends on the model}
  kl_ratio: {difference: 0.095, because: as for entropy_ratio}

roles:
  RAFT++: raftpp
  GRPO: grpo
  Reinforce: reinforce
  Remove all wrong: reinforce_remove_all_wrong
  Reinforce-Rej: reinforce_rej
  shuffled rewards: shuffled_rewards

# No claim is tested unless GRPO beats the base model, and the control if the study has it.
gain: {endpoint: steady_score, of: GRPO, control: shuffled rewards}

reference:
  rollout.n: 4

questions:
  positive_only: Is learning from correct samples alone enough?
  filtering: Is it the filtering of prompts, or the normalization of rewards?

claims:
  - id: 1
    statement: "Correct responses are nearly enough: RAFT++ reaches at least 75% of GRPO's gain."
    where: table 1
    question: positive_only
    sweeps: [paper_small]
    may_differ: [algorithm.sign, algorithm.baseline, algorithm.normalize, algorithm.advantage]
    tests:
      - {endpoint: steady_score, of: RAFT++, leader: GRPO, against: base, test: share, above: 0.75}
      - {endpoint: steady_score, of: RAFT++, against: shuffled rewards, test: superiority, direction: greater}

  - id: 2
    statement: "Without wrong responses, entropy falls: RAFT++ ends with less than GRPO."
    where: figure 3
    question: positive_only
    sweeps: [paper_small]
    may_differ: [algorithm.sign, algorithm.baseline, algorithm.normalize]
    tests:
      - {endpoint: entropy_ratio, of: RAFT++, against: GRPO, test: superiority, direction: less}

  - id: 3
    statement: "GRPO gains by dropping all-wrong groups: this gives over 50% of its lead over Reinforce."
    where: table 1, figure 4
    question: filtering
    sweeps: [paper_small]
    may_differ: [algorithm.keep_all_wrong, algorithm.baseline, algorithm.normalize]
    tests:
      - {endpoint: steady_score, of: GRPO, against: Reinforce, test: superiority, direction: greater}
      - {endpoint: steady_score, of: Remove all wrong, leader: GRPO, against: Reinforce, test: share, above: 0.5}

  - id: 4
    statement: "Reinforce-Rej matches GRPO with less KL: it reaches at least 90% of GRPO's gain."
    where: table 1, figure 4
    question: filtering
    sweeps: [paper_small]
    may_differ: [algorithm.keep_all_wrong, algorithm.keep_all_correct, algorithm.baseline, algorithm.normalize]
    tests:
      - {endpoint: steady_score, of: Reinforce-Rej, leader: GRPO, against: base, test: share, above: 0.9}
      - {endpoint: kl_ratio, of: Reinforce-Rej, against: GRPO, test: superiority, direction: less}
