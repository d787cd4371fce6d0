# The plan of the sweep hard_word_problems, written before its first trial: six seeds, one test after all 48 trials.
#
# Claims 3 to 16 have the numbers and statements of ../claims.yaml. Their tests differ from that file in three ways:
# - Accuracy is that of the averaged weights on held-out problems. Late training accuracy would rest on 96 problems.
# - Claim 10 has no random removal, which is not in the paper's figure. Claim 16 has no batch mean.
# - All groups have eight responses.
# The report also gives the accuracy on problems with one and with two operations, which decides no claim.
title: The paper's ablation on SmolLM2, with many all-wrong groups
paper: '"A Minimalist Approach to LLM Reasoning: from Rejection Sampling to Reinforce" (arXiv 2504.11343)'

# Differences in accuracy were expected to have a standard deviation of 0.010 to 0.015 between seeds. If two methods
# are equal, six seeds then show that they are within 0.025 more often than not. They could not do so for 0.01.
relevant:
  steady_score: {difference: 0.025, because: about a third of what GRPO gained with seed 100}
  accuracy_late: {difference: 0.025, because: as for steady_score}
  accuracy_at_common_kl: {difference: 0.025, because: as for steady_score}
  entropy_late: {difference: 0.02, because: the probability of a sampled token changes by two per cent}
  kl_late: {difference: 0.02, because: as for entropy_late}

roles:
  RAFT++: raftpp
  GRPO: grpo
  Reinforce: reinforce
  Mean Zero: reinforce_mean_zero
  Remove all wrong: reinforce_remove_all_wrong
  Remove all correct: reinforce_remove_all_correct
  Reinforce-Rej: reinforce_rej
  Reinforce-Rej + std: reinforce_rej_std

questions:
  positive_only: Is learning from correct samples alone enough?
  filtering: Is it the filtering of prompts?
  normalization: Is it the normalisation of rewards?
  drift: Do all-wrong groups move the policy?

claims:
  - id: 3
    statement: RAFT++ ends close to GRPO.
    where: table 1
    question: positive_only
    sweeps: &sweep [hard_word_problems]
    tests:
      - {endpoint: steady_score, of: RAFT++, against: GRPO, test: equivalence}
    beside:
      - {endpoint: entropy_late, of: RAFT++, against: GRPO, test: superiority, direction: less}

  - id: 4
    statement: Reinforce ends below RAFT++.
    where: table 1
    question: positive_only
    sweeps: *sweep
    tests:
      - {endpoint: steady_score, of: Reinforce, against: RAFT++, test: superiority, direction: less}

  - id: 10
    statement: Removing all-wrong prompts gives the largest gain over Reinforce of any single switch.
    where: figure 4, text
    question: filtering
    sweeps: *sweep
    tests:
      - {endpoint: steady_score, of: Remove all wrong, against: Reinforce, test: superiority, direction: greater}
      - {endpoint: steady_score, of: Remove all wrong, against: Remove all correct, test: superiority, direction: greater}
      - {endpoint: steady_score, of: Remove all wrong, against: Mean Zero, test: superiority, direction: greater}
    beside:
      - {endpoint: accuracy_late, of: Remove all wrong, against: Reinforce, test: superiority, direction: greater}

  - id: 11
    statement: Removing all-correct prompts does not help.
    where: figure 4
    question: filtering
    sweeps: *sweep
    tests:
      - {endpoint: steady_score, of: Remove all correct, against: Reinforce, test: non_superiority}

  - id: 12
    statement: Removing both keeps entropy better than removing all-wrong prompts alone, with slightly better reward.
    where: figure 4
    question: filtering
    sweeps: *sweep
    tests:
      - {endpoint: entropy_late, of: Reinforce-Rej, against: Remove all wrong, test: superiority, direction: greater}
      - {endpoint: steady_score, of: Reinforce-Rej, against: Remove all wrong, test: superiority, direction: greater}

  - id: 13
    statement: Mean Zero raises KL and gives no reward gain.
    where: figure 4, text
    question: normalization
    sweeps: *sweep
    tests:
      - {endpoint: kl_late, of: Mean Zero, against: Reinforce-Rej, test: superiority, direction: greater}
      - {endpoint: steady_score, of: Mean Zero, against: Reinforce-Rej, test: equivalence}
    beside:
      - {endpoint: kl_late, of: Mean Zero, against: Reinforce, test: superiority, direction: greater}
      - {endpoint: steady_score, of: Mean Zero, against: Reinforce, test: equivalence}

  - id: 14
    statement: Dividing by the standard deviation adds little.
    where: figure 4
    question: normalization
    sweeps: *sweep
    tests:
      - {endpoint: steady_score, of: Reinforce-Rej + std, against: Reinforce-Rej, test: equivalence}
    beside:
      - {endpoint: steady_score, of: GRPO, against: Mean Zero, test: equivalence}

  - id: 15
    statement: Reinforce-Rej is comparable to GRPO, with better KL efficiency.
    where: table 1, figure 4
    question: filtering
    sweeps: *sweep
    tests:
      - {endpoint: steady_score, of: Reinforce-Rej, against: GRPO, test: equivalence}
      - {endpoint: accuracy_at_common_kl, of: Reinforce-Rej, against: GRPO, test: superiority, direction: greater}
    beside:
      - {endpoint: kl_late, of: Reinforce-Rej, against: GRPO, test: superiority, direction: less}

  - id: 16
    statement: GRPO's edge over Reinforce is its implicit filtering, not its normalisation.
    where: figure 4
    question: filtering
    sweeps: *sweep
    tests:
      - {endpoint: steady_score, of: GRPO, against: Reinforce, test: superiority, direction: greater}
      - {endpoint: steady_score, of: Reinforce-Rej, against: Reinforce, test: superiority, direction: greater}
      - {endpoint: steady_score, of: Reinforce-Rej + std, against: Reinforce-Rej, test: equivalence}

  - id: 18
    statement: Training on all-wrong groups moves Reinforce away from the base model.
    where: figure 4
    question: drift
    sweeps: *sweep
    tests:
      - {endpoint: kl_late, of: Reinforce, against: Remove all wrong, test: superiority, direction: greater}
      - {endpoint: kl_late, of: Remove all correct, against: Reinforce-Rej, test: superiority, direction: greater}
