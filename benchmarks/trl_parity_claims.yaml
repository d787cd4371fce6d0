# Does GRPO learn the same in minrl and in TRL? The margins were set before any of these runs.
#
#   minrl claims word_problems_tuned trl_parity --claims benchmarks/trl_parity_claims.yaml --accept-differences
title: GRPO in minrl and in TRL

relevant:
  score_auc: {difference: 0.05, because: about an eighth of what training gains on the tuning problems}
  accuracy_auc: {difference: 0.05, because: as for score_auc}
  end_score: {difference: 0.05, because: as for score_auc}

roles:
  minrl: grpo
  TRL: trl

claims:
  - statement: Both trainers have the same learning curve.
    tests:
      - {endpoint: score_auc, of: minrl, against: TRL, test: equivalence}
      - {endpoint: accuracy_auc, of: minrl, against: TRL, test: equivalence}
    beside:
      - {endpoint: end_score, of: minrl, against: TRL, test: equivalence}
