# The plan of smollm2.yaml, written before its first trial: eight seeds, one test after all 16 trials. Claim 1 also uses
# the 16 trials of hard_word_problems_confirm.zip, whose results were known.
#
# There, Reinforce minus its variant without all-wrong groups had these standard deviations over seeds: 0.15 in the log
# ratio of length (mean 0.22), 0.43 in that of KL (mean 0.68), 0.021 in accuracy and 0.04 in pass@8. Eight seeds can
# show effects of that size on length and KL, but not on accuracy. So accuracy and pass@8 are only reported.
#
# The base model is fine-tuned for ten steps, and its weights depend on the processor. If they differ from those of the
# confirmation, each sweep is subtracted within itself, and claim 1 compares these differences seed by seed.
#
# What `minrl explain` predicts, also written before the first trial. It ran on 768 responses of the base model, with the
# two variants of the confirmation added to the sweep file. These are its pushes, in % per step, with 95% intervals:
#
#                              length      entropy
#   reinforce                  +1.4 ± 2.5  +0.5 ± 3.6
#   others minus reinforce:
#   reinforce_remove_all_wrong -1.3 ± 2.1  -3.4 ± 3.6
#   keep_token_mean            -1.4 ± 0.9  -1.8 ± 1.4
#   drop_token_mean            -1.6 ± 2.1  -3.9 ± 4.1
#
# A prediction holds if the mean difference in the last quarter of the steps has its sign. Only 1 and 2 are confident.
#   1. keep_token_mean has shorter responses than reinforce.
#   2. keep_token_mean has less entropy than reinforce.
#   3. All-wrong groups add less length under the token mean (push +0.2) than with the division (+1.3). This is claim 1.
#   4. They still add entropy under the token mean (push +2.1).
# It predicts neither KL nor accuracy.
title: Do all-wrong groups harm Reinforce on SmolLM2 without the division by length?

relevant:
  length_ratio: {difference: 0.05, because: 5% are less than one token}
  kl_ratio: {difference: 0.2, because: about half of the spread between seeds}

questions:
  length: Is the harm a hidden reward for length?
  rest: What remains without that reward?

claims:
  - id: 1
    statement: All-wrong groups lengthen responses more if each response's loss is divided by its length.
    question: length
    tests:
      - {endpoint: length_ratio, of: &both [reinforce, drop_token_mean], against: &one [keep_token_mean, reinforce_remove_all_wrong], test: superiority, direction: greater}
    beside:
      - {endpoint: kl_ratio, of: *both, against: *one, test: description}
      - {endpoint: steady_score, of: *both, against: *one, test: description}

  - id: 2
    statement: Without that division, all-wrong groups still raise KL at equal steps.
    question: rest
    tests:
      - {endpoint: kl_ratio, of: keep_token_mean, against: drop_token_mean, test: superiority, direction: greater}
    beside:
      - {endpoint: kl_ratio, of: keep_token_mean, against: drop_token_mean, test: description, budget: trained_tokens}
      - {endpoint: accuracy_late, of: keep_token_mean, against: drop_token_mean, test: description, budget: trained_tokens}
      - {endpoint: length_ratio, of: keep_token_mean, against: drop_token_mean, test: description}
      - {endpoint: steady_score, of: keep_token_mean, against: drop_token_mean, test: description}
      - {endpoint: final/all/pass_at_8, of: keep_token_mean, against: drop_token_mean, test: description}
