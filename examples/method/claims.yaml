relevant:
  steady_score: {difference: 0.01, because: one of a hundred held-out problems}
claims:
  - statement: A second try raises held-out accuracy.
    tests:
      - {endpoint: steady_score, of: second_try, against: grpo, test: superiority, direction: greater}
