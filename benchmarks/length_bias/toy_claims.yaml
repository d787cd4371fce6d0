# The plan of toy.yaml, written before its first trial: ten seeds, one test after all 90 trials.
#
# In out_of_reach.zip, at the same share, Reinforce minus its variant without all-wrong groups had these standard
# deviations over seeds: 0.09 in the log ratio of length, 0.43 in that of KL, 0.028 in accuracy and 0.09 in pass@8.
# At the corrected levels, ten seeds then detect with 80% probability: 11% in length, a factor of 1.6 in KL, 3 points
# of accuracy and 10 points of pass@8. Two pilots suggest factors of 2 in length and of 2 to 4 in KL, and 5 to 12
# points of accuracy. So pass@8 is only reported.
#
# An interaction is written as a contrast of two variants against two. Its value is half of the difference of differences.
title: Why do all-wrong groups harm Reinforce on the toy task?

relevant:
  length_ratio: {difference: 0.05, because: 5% are less than one token}
  kl_ratio: {difference: 0.2, because: about half of the spread between seeds}
  steady_score: {difference: 0.01, because: as in the plan of out_of_reach}

questions:
  length: Is the harm a hidden reward for length?
  rest: What remains without that reward?

claims:
  - id: 1
    statement: All-wrong groups lengthen responses and raise KL more if each response's loss is divided by its length.
    question: length
    tests:
      - {endpoint: length_ratio, of: &both [keep_per_response, drop_token_mean], against: &one [keep_token_mean, drop_per_response], test: superiority, direction: greater}
      - {endpoint: kl_ratio, of: *both, against: *one, test: superiority, direction: greater}
    beside:
      - {endpoint: length_ratio, of: keep_per_response, against: keep_constant, test: description}
      - {endpoint: length_ratio, of: keep_token_mean, against: keep_constant, test: description}

  - id: 2
    statement: All-wrong groups cost more accuracy if each response's loss is divided by its length.
    question: length
    tests:
      - {endpoint: steady_score, of: *both, against: *one, test: superiority, direction: less}
    beside:
      - {endpoint: final/all/pass_at_8, of: *both, against: *one, test: description}

  - id: 3
    statement: Without that division, all-wrong groups still raise KL and cost accuracy.
    question: rest
    tests:
      - {endpoint: kl_ratio, of: &keep [keep_token_mean, keep_constant], against: &drop [drop_token_mean, drop_constant], test: superiority, direction: greater}
      - {endpoint: steady_score, of: *keep, against: *drop, test: superiority, direction: less}
    beside:
      - {endpoint: length_ratio, of: *keep, against: *drop, test: description}
      - {endpoint: final/all/pass_at_8, of: *keep, against: *drop, test: description}

  - id: 4
    statement: Without that division, removing all-wrong groups gives more accuracy than removing as many random groups.
    question: rest
    tests:
      - {endpoint: steady_score, of: *drop, against: &random [random_token_mean, random_constant], test: superiority, direction: greater}
    beside:
      - {endpoint: steady_score, of: *random, against: *keep, test: description}
      - {endpoint: steady_score, of: drop_per_response, against: random_per_response, test: description}
