# The plan of the sweep remedies, written before its tuning: eight seeds, one test after all 40 trials.
#
# Each variant gets its best learning rate from `minrl tune remedies --over optim.lr=1e-4,3e-4,1e-3`, with two other seeds.
# No other setting is tuned. Two short pilots chose the hint and the numbers of steps, and measured no held-out accuracy.
#
# In tuned.zip, DAPO minus GRPO at equal generated tokens has a standard deviation of 2 points over seeds. At the
# corrected level, eight seeds then detect about 3 points with 80% probability. pass@8 is only reported: it comes from
# the last step, where the generated tokens are only about equal.
#
# `minrl explain` predicts nothing here. It leaves out methods that sample or train on other responses.
title: Is there a better use of all-wrong groups than dropping them?

relevant:
  score_at_common_tokens: {difference: 0.01, because: as in the plan of out_of_reach}

questions:
  better: Does it beat dropping the groups, at equal generated tokens?

claims:
  - id: 1
    statement: Sampling more responses gives more held-out accuracy than dropping all-wrong groups.
    question: better
    tests:
      - {endpoint: score_at_common_tokens, of: sample_more, against: drop, test: superiority, direction: greater}
    beside:
      - {endpoint: final/all/pass_at_8, of: sample_more, against: drop, test: description}

  - id: 2
    statement: A hint gives more held-out accuracy than dropping all-wrong groups.
    question: better
    tests:
      - {endpoint: score_at_common_tokens, of: hint, against: drop, test: superiority, direction: greater}
    beside:
      - {endpoint: final/all/pass_at_8, of: hint, against: drop, test: description}

  - id: 3
    statement: Replay of earlier solutions gives more held-out accuracy than dropping all-wrong groups.
    question: better
    tests:
      - {endpoint: score_at_common_tokens, of: replay, against: drop, test: superiority, direction: greater}
    beside:
      - {endpoint: final/all/pass_at_8, of: replay, against: drop, test: description}

  - id: 4
    statement: A curriculum gives more held-out accuracy than dropping all-wrong groups.
    question: better
    tests:
      - {endpoint: score_at_common_tokens, of: curriculum, against: drop, test: superiority, direction: greater}
    beside:
      - {endpoint: final/all/pass_at_8, of: curriculum, against: drop, test: description}
