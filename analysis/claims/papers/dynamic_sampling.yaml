# DAPO (arXiv 2503.14476), and the opposite (claim 2) from arXiv 2512.07611. Equal updates and equal tokens are two
# questions: a batch with only mixed groups costs two to five times as many samples.
title: Does it help to replace zero-variance groups?
paper: '"DAPO: an open-source LLM reinforcement learning system at scale" (arXiv 2503.14476)'

relevant:
  steady_score: {difference: 0.01, because: one of the 96 held-out problems of scale tiny}
  score_at_common_tokens: {difference: 0.01, because: as for steady_score}

roles:
  GRPO: grpo
  GRPO, filtered: grpo_filtered
  GRPO with dynamic sampling: grpo_resampled
  Reinforce-Rej: reinforce_rej
  Reinforce-Rej with dynamic sampling: reinforce_rej_resampled

questions:
  dynamic_sampling: Does it help to replace uniform groups by other problems?

claims:
  - id: 1
    statement: Replacing zero-variance groups helps, at equal updates and at equal generated tokens.
    where: section 3.2, figure 6
    question: dynamic_sampling
    sweeps: [dynamic_sampling]
    may_differ: [algorithm.keep_all_correct, algorithm.keep_all_wrong, algorithm.rejected, algorithm.resample_rounds]
    tests:
      - {endpoint: steady_score, of: GRPO with dynamic sampling, against: GRPO, test: superiority, direction: greater}
      - {endpoint: score_at_common_tokens, of: GRPO with dynamic sampling, against: GRPO, test: superiority, direction: greater}
    beside:
      - {endpoint: steady_score, of: GRPO with dynamic sampling, against: "GRPO, filtered", test: superiority, direction: greater}
      - {endpoint: steady_score, of: Reinforce-Rej with dynamic sampling, against: Reinforce-Rej, test: superiority, direction: greater}
      - {endpoint: score_at_common_tokens, of: Reinforce-Rej with dynamic sampling, against: Reinforce-Rej, test: superiority, direction: greater}

  - id: 2
    statement: Dynamic sampling does not improve performance.
    where: abstract
    paper: arXiv 2512.07611
    question: dynamic_sampling
    sweeps: [dynamic_sampling]
    may_differ: [algorithm.keep_all_correct, algorithm.keep_all_wrong, algorithm.rejected, algorithm.resample_rounds]
    tests:
      - {endpoint: steady_score, of: GRPO with dynamic sampling, against: GRPO, test: non_superiority}
