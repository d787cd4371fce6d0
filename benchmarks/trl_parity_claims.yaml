# Does GRPO learn the same in minrl and in TRL? The margins were set before any of these runs. The second claim was
# added after three of TRL's trials, and before the trials of trl_parity_shuffled.yaml. studies/generated_problems.md has
# the command.
title: GRPO in minrl and in TRL

relevant:
  score_auc: {difference: 0.05, because: about an eighth of what training gains on the tuning problems}
  accuracy_auc: {difference: 0.05, because: as for score_auc}
  end_score: {difference: 0.05, because: as for score_auc}

roles:
  minrl: grpo
  shuffled: grpo_shuffled
  TRL: trl

questions:
  planned: Do both trainers learn the same?
  follow_up: Do they learn the same with the same kind of mini-batches?

claims:
  - statement: Both trainers have the same learning curve.
    question: planned
    tests:
      - {endpoint: score_auc, of: minrl, against: TRL, test: equivalence}
      - {endpoint: accuracy_auc, of: minrl, against: TRL, test: equivalence}
    beside:
      - {endpoint: end_score, of: minrl, against: TRL, test: equivalence}

  - statement: With shuffled responses, minrl has TRL's learning curve.
    question: follow_up
    tests:
      - {endpoint: score_auc, of: shuffled, against: TRL, test: equivalence}
      - {endpoint: accuracy_auc, of: shuffled, against: TRL, test: equivalence}
    beside:
      - {endpoint: end_score, of: shuffled, against: TRL, test: equivalence}
