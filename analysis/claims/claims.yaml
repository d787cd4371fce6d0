# Claims of "A Minimalist Approach to LLM Reasoning: from Rejection Sampling to Reinforce" (arXiv 2504.11343 v2), which
# `minrl claims` tests. docs/reference/claims.md explains how to write your own file.
#
# A claim holds if all of its `tests` hold. Tests in `beside` are reported, but do not affect the verdict.
#   endpoint      what is measured (analysis/measures/endpoints.py); early and late: first and last quarter of the steps
#   of, against   the compared roles: of - against, for each pair of runs. Several roles on one side are averaged.
#   test          superiority      the difference is above or below 0, depending on `direction`
#                 equivalence      there is no relevant difference in either direction
#                 non_superiority  the difference is smaller than a relevant one
#                 share            `of` reaches more than the share `above` of the lead of `leader` over `against`
#                 description      no test: only the mean is reported
#   at            settings at which both sides are compared
# `sweeps` lists the sweeps that create the runs. Roles are the paper's names for the variants of these sweeps.
# `may_differ` lists the settings in which the variants may differ. With any other difference, the claim is not tested.

title: The claims of "A Minimalist Approach to LLM Reasoning"
paper: '"A Minimalist Approach to LLM Reasoning: from Rejection Sampling to Reinforce" (arXiv 2504.11343)'

# The smallest difference that matters, in the endpoint's unit, for all tests of this endpoint. Smaller ones are "no
# relevant difference".
relevant:
  steady_score: {difference: 0.01, because: one of the 96 held-out problems of scale tiny}
  end_score: {difference: 0.01, because: as for steady_score}
  score: {difference: 0.01, because: as for steady_score}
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
  RAFT++ with entropy bonus: raftpp_entropy_bonus
  GRPO: grpo
  PPO: ppo
  iterative DPO: dpo
  Reinforce: reinforce
  Mean Zero: reinforce_mean_zero
  Remove all wrong: reinforce_remove_all_wrong
  Remove all correct: reinforce_remove_all_correct
  Reinforce-Rej: reinforce_rej
  Reinforce-Rej + std: reinforce_rej_std
  Random removal: reinforce_random_removal
  Batch mean: reinforce_batch_mean
  Reinforce-Rej + batch mean: reinforce_rej_batch_mean

# Tests use only runs at these values, if there are any, unless a test asks for other values.
reference:
  rollout.n: 4
  model.architecture: qwen2

# Claims are corrected for the number of claims in their question.
questions:
  positive_only: Is learning from correct samples alone enough?
  filtering: Is it the filtering of prompts?
  normalization: Is it the normalisation of rewards?
  families: Does it hold in another family of models?

claims:
  - id: 1
    statement: RAFT is competitive with PPO and above iterative DPO.
    where: table 1, figure 1
    question: positive_only
    sweeps: [table1]
    may_differ: [algorithm.*]
    tests:
      - {endpoint: steady_score, of: RAFT, against: PPO, test: equivalence}
      - {endpoint: steady_score, of: RAFT, against: iterative DPO, test: superiority, direction: greater}

  - id: 2
    statement: RAFT++ beats RAFT, in final score and in speed.
    where: table 1, figure 1
    question: positive_only
    sweeps: [positive_only]
    may_differ: [algorithm.ratio, algorithm.clip_ratio_low, algorithm.clip_ratio_high]
    tests:
      - {endpoint: steady_score, of: RAFT++, against: RAFT, test: superiority, direction: greater}
      - {endpoint: score_auc, of: RAFT++, against: RAFT, test: superiority, direction: greater}

  - id: 3
    statement: RAFT++ ends close to GRPO.
    where: table 1
    question: positive_only
    sweeps: [positive_only]
    may_differ: [algorithm.sign, algorithm.baseline, algorithm.normalize]
    tests:
      - {endpoint: steady_score, of: RAFT++, against: GRPO, test: equivalence}
    beside:
      - {endpoint: steady_score, of: RAFT++, against: GRPO, test: superiority, direction: greater}

  - id: 4
    statement: Reinforce ends below RAFT++.
    where: table 1
    question: positive_only
    sweeps: [clipping]
    may_differ: [algorithm.sign]
    tests:
      - {endpoint: steady_score, of: Reinforce, against: RAFT++, test: superiority, direction: less}

  - id: 5
    statement: Importance sampling without the clip is worse than plain RAFT.
    where: figure 2, left
    question: positive_only
    sweeps: [positive_only]
    may_differ: [algorithm.ratio]
    tests:
      - {endpoint: accuracy_auc, of: RAFT++ without clip, against: RAFT, test: superiority, direction: less}

  - id: 6
    statement: RAFT++ is ahead early; GRPO passes it later.
    where: figures 2 and 3
    notes:
      does not fully hold: "The paper's own figure 3 does not meet the margin: RAFT++ leads early by 0.1 points (Llama), and trails late by 0.8 (Qwen)."
    question: positive_only
    sweeps: [positive_only]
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
    sweeps: [positive_only]
    may_differ: [algorithm.sign, algorithm.baseline, algorithm.normalize]
    tests:
      - {endpoint: entropy_auc_ratio, of: RAFT++, against: GRPO, test: superiority, direction: less}
      - {endpoint: entropy_half_step, of: RAFT++, against: GRPO, test: superiority, direction: less}
      - {endpoint: kl_early_ratio, of: RAFT++, against: GRPO, test: superiority, direction: greater}
    beside:
      - {endpoint: entropy_ratio, of: RAFT++, against: GRPO, test: superiority, direction: less}

  # The paper infers this from figure 3. The tests intervene instead: settings that raise the entropy must raise the
  # late reward. Adding negative samples is the only difference between RAFT++ and Reinforce. It must keep entropy and
  # pass@k up.
  - id: 8
    statement: Low entropy causes RAFT++'s plateau, and negative samples keep exploration alive.
    where: figure 3 (an inference)
    question: positive_only
    sweeps: [exploration]
    may_differ:
      - algorithm.sign
      - algorithm.clip_ratio_high
      - algorithm.entropy_coeff
      - algorithm.baseline
      - algorithm.normalize
    tests:
      - {endpoint: entropy_ratio, of: RAFT++ with entropy bonus, against: RAFT++, test: superiority, direction: greater}
      - {endpoint: accuracy_late, of: RAFT++ with entropy bonus, against: RAFT++, test: superiority, direction: greater}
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
    sweeps: [positive_only]
    may_differ: [algorithm.clip_ratio_high]
    tests:
      - {endpoint: entropy_ratio, of: RAFT++ clip-higher, against: RAFT++, test: superiority, direction: greater}
      - {endpoint: accuracy_late, of: RAFT++ clip-higher, against: RAFT++, test: superiority, direction: greater}

  # According to the text, removing all-wrong prompts gives the largest gain. In the figure, Mean Zero's curve ends
  # higher. The verdict follows the text; the figure's statement is only reported.
  - id: 10
    statement: Removing all-wrong prompts gives the largest gain over Reinforce of any single switch.
    where: figure 4, text
    notes:
      contradicted: "The paper's own figure 4 contradicts this: Mean Zero ends a point above the removal of all-wrong prompts."
    question: filtering
    sweeps: [paper_ablation, factorial]
    may_differ:
      - algorithm.keep_all_wrong
      - algorithm.keep_all_correct
      - algorithm.random_removal
      - algorithm.baseline
    tests:
      - {endpoint: accuracy_late, of: Remove all wrong, against: Reinforce, test: superiority, direction: greater}
      - {endpoint: accuracy_late, of: Remove all wrong, against: Remove all correct, test: superiority, direction: greater}
      - {endpoint: accuracy_late, of: Remove all wrong, against: Mean Zero, test: superiority, direction: greater}
      - {endpoint: accuracy_late, of: Remove all wrong, against: Random removal, test: superiority, direction: greater}
    beside:
      - {endpoint: accuracy_late, of: Mean Zero, against: Remove all wrong, test: superiority, direction: greater, picture: true}
      - {endpoint: accuracy_late, of: Random removal, against: Reinforce, test: superiority, direction: greater}

  - id: 11
    statement: Removing all-correct prompts does not help.
    where: figure 4
    question: filtering
    sweeps: [paper_ablation]
    may_differ: [algorithm.keep_all_correct]
    tests:
      - {endpoint: accuracy_late, of: Remove all correct, against: Reinforce, test: non_superiority}
    beside:
      - {endpoint: kl_ratio, of: Remove all correct, against: Reinforce, test: superiority, direction: less}

  # "Better" refers to figure 4: entropy stays high when both are removed, and falls when only all-wrong prompts are.
  - id: 12
    statement: Removing both keeps entropy better than removing all-wrong prompts alone, with slightly better reward.
    where: figure 4
    notes:
      does not fully hold: "The paper's own figure 4 does not meet the margin: the reward is better by half a point."
    question: filtering
    sweeps: [paper_ablation]
    may_differ: [algorithm.keep_all_correct]
    tests:
      - {endpoint: entropy_ratio, of: Reinforce-Rej, against: Remove all wrong, test: superiority, direction: greater}
      - {endpoint: accuracy_late, of: Reinforce-Rej, against: Remove all wrong, test: superiority, direction: greater}

  # The text does not say what Mean Zero is compared with. The verdict uses the comparison with removing both. Compared
  # with Reinforce, the figure contradicts the text: Mean Zero ends with less KL and more reward. Both statements are
  # reported.
  - id: 13
    statement: Mean Zero raises KL and gives no reward gain.
    where: figure 4, text
    question: normalization
    sweeps: [paper_ablation]
    may_differ: [algorithm.baseline, algorithm.keep_all_wrong, algorithm.keep_all_correct]
    tests:
      - {endpoint: kl_ratio, of: Mean Zero, against: Reinforce-Rej, test: superiority, direction: greater}
      - {endpoint: accuracy_late, of: Mean Zero, against: Reinforce-Rej, test: equivalence}
    beside:
      - {endpoint: kl_ratio, of: Mean Zero, against: Reinforce, test: superiority, direction: greater}
      - {endpoint: accuracy_late, of: Mean Zero, against: Reinforce, test: equivalence}
      - {endpoint: kl_ratio, of: Mean Zero, against: Reinforce, test: superiority, direction: less, picture: true}
      - {endpoint: accuracy_late, of: Mean Zero, against: Reinforce, test: superiority, direction: greater, picture: true}

  # With n = 4, dividing by the group's standard deviation hardly changes the advantages, so the groups are larger here.
  - id: 14
    statement: Dividing by the standard deviation adds little.
    where: figure 4
    question: normalization
    sweeps: [normalization]
    may_differ: [algorithm.normalize]
    tests:
      - {endpoint: accuracy_late, of: Reinforce-Rej + std, against: Reinforce-Rej, test: equivalence, at: {rollout.n: 4}}
      - {endpoint: accuracy_late, of: Reinforce-Rej + std, against: Reinforce-Rej, test: equivalence, at: {rollout.n: 8}}
      - {endpoint: accuracy_late, of: Reinforce-Rej + std, against: Reinforce-Rej, test: equivalence, at: {rollout.n: 16}}
    beside:
      - {endpoint: accuracy_late, of: GRPO, against: Mean Zero, test: equivalence, at: {rollout.n: 4}}
      - {endpoint: accuracy_late, of: GRPO, against: Mean Zero, test: equivalence, at: {rollout.n: 8}}
      - {endpoint: accuracy_late, of: GRPO, against: Mean Zero, test: equivalence, at: {rollout.n: 16}}

  - id: 15
    statement: Reinforce-Rej is comparable to GRPO, with better KL efficiency.
    where: table 1, figure 4
    question: filtering
    sweeps: [paper_ablation]
    may_differ:
      - algorithm.keep_all_wrong
      - algorithm.keep_all_correct
      - algorithm.baseline
      - algorithm.normalize
    tests:
      - {endpoint: steady_score, of: Reinforce-Rej, against: GRPO, test: equivalence}
      - {endpoint: accuracy_at_common_kl, of: Reinforce-Rej, against: GRPO, test: superiority, direction: greater}
    beside:
      - {endpoint: kl_ratio, of: Reinforce-Rej, against: GRPO, test: superiority, direction: less}

  # The tests: GRPO has an edge. The filter gives one too, without a baseline and on average over both baselines,
  # including the batch mean, which silences no group. Within the filter, the standard deviation adds nothing. The
  # effects of the two factorials are only reported.
  - id: 16
    statement: GRPO's edge over Reinforce is its implicit filtering, not its normalisation.
    notes:
      supported: "These tests do not show how much of GRPO's lead the filter gives. --claims paper tests that share."
    where: figure 4
    question: filtering
    sweeps: [factorial]
    may_differ:
      - algorithm.keep_all_wrong
      - algorithm.keep_all_correct
      - algorithm.baseline
      - algorithm.normalize
    tests:
      - {endpoint: accuracy_late, of: GRPO, against: Reinforce, test: superiority, direction: greater}
      - {endpoint: accuracy_late, of: Reinforce-Rej, against: Reinforce, test: superiority, direction: greater}
      - endpoint: accuracy_late
        of: [Reinforce-Rej, Reinforce-Rej + batch mean]
        against: [Reinforce, Batch mean]
        test: superiority
        direction: greater
      - {endpoint: accuracy_late, of: Reinforce-Rej + std, against: Reinforce-Rej, test: equivalence}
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
      - name: effect of the batch-mean baseline, over no filter and both
        endpoint: accuracy_late
        of: [Batch mean, Reinforce-Rej + batch mean]
        against: [Reinforce, Reinforce-Rej]
        test: superiority
        direction: greater
      - name: interaction of filter and baseline
        endpoint: accuracy_late
        of: [Reinforce, Reinforce-Rej + batch mean]
        against: [Batch mean, Reinforce-Rej]
        test: superiority
        direction: greater

  - id: 17
    statement: The trends hold across model families.
    where: table 1
    question: families
    sweeps: [families]
    may_differ: [algorithm.*]
    tests:
      - {endpoint: steady_score, of: RAFT++, against: RAFT, test: superiority, direction: greater, at: {model.architecture: qwen2}}
      - {endpoint: steady_score, of: RAFT++, against: RAFT, test: superiority, direction: greater, at: {model.architecture: llama}}
      - {endpoint: steady_score, of: Reinforce, against: RAFT++, test: superiority, direction: less, at: {model.architecture: qwen2}}
      - {endpoint: steady_score, of: Reinforce, against: RAFT++, test: superiority, direction: less, at: {model.architecture: llama}}
      - {endpoint: steady_score, of: Reinforce, against: GRPO, test: superiority, direction: less, at: {model.architecture: qwen2}}
      - {endpoint: steady_score, of: Reinforce, against: GRPO, test: superiority, direction: less, at: {model.architecture: llama}}
