# The plan of a confirmation of hard_word_problems, written after its 48 trials and before any trial with these seeds:
# seeds 16 to 23, two variants, one test after all 16 trials. Seeds 10 to 15 are not part of the test.
#
# On those seeds, the differences were +0.025 in accuracy (standard deviation 0.036) and +0.16 in KL (0.14). If they
# are real, eight seeds show the first in fewer than half of all studies, and the second in most.
title: Do all-wrong groups harm Reinforce on SmolLM2?
paper: '"A Minimalist Approach to LLM Reasoning: from Rejection Sampling to Reinforce" (arXiv 2504.11343)'

relevant:
  steady_score: {difference: 0.025, because: as in the plan of hard_word_problems}
  end_score: {difference: 0.025, because: as for steady_score}
  accuracy_late: {difference: 0.025, because: as for steady_score}
  entropy_late: {difference: 0.02, because: as in the plan of hard_word_problems}
  kl_late: {difference: 0.02, because: as for entropy_late}

roles:
  Reinforce: reinforce
  Remove all wrong: reinforce_remove_all_wrong

questions:
  accuracy: Do all-wrong groups cost accuracy?
  drift: Do all-wrong groups move the policy?

claims:
  - id: 1
    statement: Removing all-wrong groups raises the accuracy of Reinforce.
    where: figure 4
    question: accuracy
    sweeps: &sweep [hard_word_problems]
    tests:
      - {endpoint: steady_score, of: Remove all wrong, against: Reinforce, test: superiority, direction: greater}
    beside:
      - {endpoint: end_score, of: Remove all wrong, against: Reinforce, test: superiority, direction: greater}
      - {endpoint: accuracy_late, of: Remove all wrong, against: Reinforce, test: superiority, direction: greater}

  - id: 2
    statement: Removing all-wrong groups keeps Reinforce closer to the base model.
    where: figure 4
    question: drift
    sweeps: *sweep
    tests:
      - {endpoint: kl_late, of: Remove all wrong, against: Reinforce, test: superiority, direction: less}
    beside:
      - {endpoint: entropy_late, of: Remove all wrong, against: Reinforce, test: superiority, direction: less}
