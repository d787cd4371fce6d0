# The claims that the sweep `paper` tests, with the paper's own variants.
#
# They have the numbers, statements and tests of ../claims.yaml, without the controls that the paper did not run: an
# entropy bonus (claim 8), random removal (10), groups of 8 and 16 (14), and a batch mean (16). Claim 1 needs PPO and DPO
# (the sweep table1), and claim 17 a second model (the sweep families).
# Unlike there, all claims rest on a gain, and claims 3, 15 and 16 test the shares of paper_small.yaml.
title: The ablations of "A Minimalist Approach to LLM Reasoning"
paper: '"A Minimalist Approach to LLM Reasoning: from Rejection Sampling to Reinforce" (arXiv 2504.11343)'

relevant:
  steady_score: {difference: 0.01, because: one point of accuracy}
  score_early: {difference: 0.01, because: as for steady_score}
  score_auc: {difference: 0.01, because: as for steady_score}
  pass_at_k: {difference: 0.01, because: as for steady_score}
  accuracy_late: {difference: 0.01, because: as for steady_score}
  accuracy_early: {difference: 0.01, because: as for steady_score}
  accuracy_auc: {difference: 0.01, because: as for steady_score}
  accuracy_at_common_kl: {difference: 0.01, because: as for steady_score}
  entropy_ratio: {difference: 0.095, because: a factor of 1.1; the level depends on the model}
  entropy_auc_ratio: {difference: 0.095, because: as for entropy_ratio}
  kl_early_ratio: {difference: 0.095, because: as for entropy_ratio}
  kl_ratio: {difference: 0.095, because: as for entropy_ratio}
  entropy_half_step: {difference: 1, because: a curve is logged once a step}

roles:
  RAFT: raft
  RAFT++: raftpp
  RAFT++ without clip: raftpp_no_clip
  RAFT++ clip-higher: raftpp_clip_higher
  GRPO: grpo
  Reinforce: reinforce
  Mean Zero: reinforce_mean_zero
  Remove all wrong: reinforce_remove_all_wrong
  Remove all correct: reinforce_remove_all_correct
  Reinforce-Rej: reinforce_rej
  Reinforce-Rej + std: reinforce_rej_std
  shuffled rewards: shuffled_rewards

# No claim is tested unless GRPO beats the base model, and the control if the study has it.
gain: {endpoint: steady_score, of: GRPO, control: shuffled rewards}

reference:
  rollout.n: 4

questions:
  positive_only: Is learning from correct samples alone enough?
  filtering: Is it the filtering of prompts?
  normalization: Is it the normalisation of rewards?

claims:
  - id: 2
    statement: RAFT++ beats RAFT, in final score and in speed.
    where: table 1, figure 1
    question: positive_only
    sweeps: [paper]
    may_differ: [algorithm.ratio, algorithm.clip_ratio_low, algorithm.clip_ratio_high]
    tests:
      - {endpoint: steady_score, of: RAFT++, against: RAFT, test: superiority, direction: greater}
      - {endpoint: score_auc, of: RAFT++, against: RAFT, test: superiority, direction: greater}

  - id: 3
    statement: RAFT++ reaches at least 75% of GRPO's gain.
    where: table 1
    question: positive_only
    sweeps: [paper]
    may_differ: [algorithm.sign, algorithm.baseline, algorithm.normalize, algorithm.advantage]
    tests:
      - {endpoint: steady_score, of: RAFT++, leader: GRPO, against: base, test: share, above: 0.75}
      - {endpoint: steady_score, of: RAFT++, against: shuffled rewards, test: superiority, direction: greater}
    beside:
      - {endpoint: steady_score, of: RAFT++, against: GRPO, test: superiority, direction: greater}

  - id: 4
    statement: Reinforce ends below RAFT++.
    where: table 1
    question: positive_only
    sweeps: [paper]
    may_differ: [algorithm.sign]
    tests:
      - {endpoint: steady_score, of: Reinforce, against: RAFT++, test: superiority, direction: less}

  - id: 5
    statement: Importance sampling without the clip is worse than plain RAFT.
    where: figure 2, left
    question: positive_only
    sweeps: [paper]
    may_differ: [algorithm.ratio]
    tests:
      - {endpoint: accuracy_auc, of: RAFT++ without clip, against: RAFT, test: superiority, direction: less}

  - id: 6
    statement: RAFT++ is ahead early; GRPO passes it later.
    where: figures 2 and 3
    notes:
      does not fully hold: "The paper's own figure 3 does not meet the margin: RAFT++ leads early by 0.1 points (Llama), and trails late by 0.8 (Qwen)."
    question: positive_only
    sweeps: [paper]
    may_differ: [algorithm.sign, algorithm.baseline, algorithm.normalize]
    tests:
      - {endpoint: accuracy_early, of: RAFT++, against: GRPO, test: superiority, direction: greater}
      - {endpoint: accuracy_late, of: RAFT++, against: GRPO, test: superiority, direction: less}
    beside:
      - {endpoint: score_early, of: RAFT++, against: GRPO, test: superiority, direction: greater}
      - {endpoint: steady_score, of: RAFT++, against: GRPO, test: superiority, direction: less}
      - {endpoint: crossover_step, of: RAFT++, against: GRPO, test: description}

  - id: 7
    statement: RAFT++'s entropy falls faster than GRPO's, and its KL rises faster early.
    where: figure 3
    question: positive_only
    sweeps: [paper]
    may_differ: [algorithm.sign, algorithm.baseline, algorithm.normalize]
    tests:
      - {endpoint: entropy_auc_ratio, of: RAFT++, against: GRPO, test: superiority, direction: less}
      - {endpoint: entropy_half_step, of: RAFT++, against: GRPO, test: superiority, direction: less}
      - {endpoint: kl_early_ratio, of: RAFT++, against: GRPO, test: superiority, direction: greater}
    beside:
      - {endpoint: entropy_ratio, of: RAFT++, against: GRPO, test: superiority, direction: less}

  - id: 8
    statement: Low entropy causes RAFT++'s plateau, and negative samples keep exploration alive.
    where: figure 3 (an inference)
    question: positive_only
    sweeps: [paper]
    may_differ: [algorithm.sign, algorithm.clip_ratio_high, algorithm.baseline, algorithm.normalize]
    tests:
      - {endpoint: entropy_ratio, of: RAFT++ clip-higher, against: RAFT++, test: superiority, direction: greater}
      - {endpoint: accuracy_late, of: RAFT++ clip-higher, against: RAFT++, test: superiority, direction: greater}
      - {endpoint: entropy_ratio, of: Reinforce, against: RAFT++, test: superiority, direction: greater}
      - {endpoint: pass_at_k, of: Reinforce, against: RAFT++, test: superiority, direction: greater}
    beside:
      - {endpoint: entropy_ratio, of: GRPO, against: RAFT++, test: superiority, direction: greater}
      - {endpoint: pass_at_k, of: GRPO, against: RAFT++, test: superiority, direction: greater}

  - id: 9
    statement: Clip-higher steadies RAFT++'s entropy and helps its late reward.
    where: figure 2, right
    question: positive_only
    sweeps: [paper]
    may_differ: [algorithm.clip_ratio_high]
    tests:
      - {endpoint: entropy_ratio, of: RAFT++ clip-higher, against: RAFT++, test: superiority, direction: greater}
      - {endpoint: accuracy_late, of: RAFT++ clip-higher, against: RAFT++, test: superiority, direction: greater}

  - id: 10
    statement: Removing all-wrong prompts gives the largest gain over Reinforce of any single switch.
    where: figure 4, text
    notes:
      contradicted: "The paper's own figure 4 contradicts this: Mean Zero ends a point above the removal of all-wrong prompts."
    question: filtering
    sweeps: [paper]
    may_differ: [algorithm.keep_all_wrong, algorithm.keep_all_correct, algorithm.baseline]
    tests:
      - {endpoint: accuracy_late, of: Remove all wrong, against: Reinforce, test: superiority, direction: greater}
      - {endpoint: accuracy_late, of: Remove all wrong, against: Remove all correct, test: superiority, direction: greater}
      - {endpoint: accuracy_late, of: Remove all wrong, against: Mean Zero, test: superiority, direction: greater}
    beside:
      - {endpoint: accuracy_late, of: Mean Zero, against: Remove all wrong, test: superiority, direction: greater, picture: true}

  - id: 11
    statement: Removing all-correct prompts does not help.
    where: figure 4
    question: filtering
    sweeps: [paper]
    may_differ: [algorithm.keep_all_correct]
    tests:
      - {endpoint: accuracy_late, of: Remove all correct, against: Reinforce, test: non_superiority}
    beside:
      - {endpoint: kl_ratio, of: Remove all correct, against: Reinforce, test: superiority, direction: less}

  - id: 12
    statement: Removing both keeps entropy better than removing all-wrong prompts alone, with slightly better reward.
    where: figure 4
    notes:
      does not fully hold: "The paper's own figure 4 does not meet the margin: the reward is better by half a point."
    question: filtering
    sweeps: [paper]
    may_differ: [algorithm.keep_all_correct]
    tests:
      - {endpoint: entropy_ratio, of: Reinforce-Rej, against: Remove all wrong, test: superiority, direction: greater}
      - {endpoint: accuracy_late, of: Reinforce-Rej, against: Remove all wrong, test: superiority, direction: greater}

  - id: 13
    statement: Mean Zero raises KL and gives no reward gain.
    where: figure 4, text
    question: normalization
    sweeps: [paper]
    may_differ: [algorithm.baseline, algorithm.keep_all_wrong, algorithm.keep_all_correct]
    tests:
      - {endpoint: kl_ratio, of: Mean Zero, against: Reinforce-Rej, test: superiority, direction: greater}
      - {endpoint: accuracy_late, of: Mean Zero, against: Reinforce-Rej, test: equivalence}
    beside:
      - {endpoint: kl_ratio, of: Mean Zero, against: Reinforce, test: superiority, direction: greater}
      - {endpoint: accuracy_late, of: Mean Zero, against: Reinforce, test: equivalence}
      - {endpoint: kl_ratio, of: Mean Zero, against: Reinforce, test: superiority, direction: less, picture: true}
      - {endpoint: accuracy_late, of: Mean Zero, against: Reinforce, test: superiority, direction: greater, picture: true}

  - id: 14
    statement: Dividing by the standard deviation adds little.
    where: figure 4
    question: normalization
    sweeps: [paper]
    may_differ: [algorithm.normalize]
    tests:
      - {endpoint: accuracy_late, of: Reinforce-Rej + std, against: Reinforce-Rej, test: equivalence}
    beside:
      - {endpoint: accuracy_late, of: GRPO, against: Mean Zero, test: equivalence}

  - id: 15
    statement: Reinforce-Rej reaches at least 90% of GRPO's gain, with better KL efficiency.
    where: table 1, figure 4
    question: filtering
    sweeps: [paper]
    may_differ: [algorithm.keep_all_wrong, algorithm.keep_all_correct, algorithm.baseline, algorithm.normalize]
    tests:
      - {endpoint: steady_score, of: Reinforce-Rej, leader: GRPO, against: base, test: share, above: 0.9}
      - {endpoint: accuracy_at_common_kl, of: Reinforce-Rej, against: GRPO, test: superiority, direction: greater}
    beside:
      - {endpoint: kl_ratio, of: Reinforce-Rej, against: GRPO, test: superiority, direction: less}

  - id: 16
    statement: GRPO leads Reinforce, and its implicit filtering gives over 50% of that lead.
    where: figure 4
    question: filtering
    sweeps: [paper]
    may_differ: [algorithm.keep_all_wrong, algorithm.keep_all_correct, algorithm.baseline, algorithm.normalize]
    tests:
      - {endpoint: accuracy_late, of: GRPO, against: Reinforce, test: superiority, direction: greater}
      - {endpoint: accuracy_late, of: Reinforce-Rej, leader: GRPO, against: Reinforce, test: share, above: 0.5}
    beside:
      - name: effect of removing all-wrong groups, over both states of the other filter
        endpoint: accuracy_late
        of: [Remove all wrong, Reinforce-Rej]
        against: [Reinforce, Remove all correct]
        test: superiority
        direction: greater
      - name: effect of removing all-correct groups, over both states of the other filter
        endpoint: accuracy_late
        of: [Remove all correct, Reinforce-Rej]
        against: [Reinforce, Remove all wrong]
        test: superiority
        direction: greater
      - name: interaction of the two filters
        endpoint: accuracy_late
        of: [Reinforce-Rej, Reinforce]
        against: [Remove all wrong, Remove all correct]
        test: superiority
        direction: greater
