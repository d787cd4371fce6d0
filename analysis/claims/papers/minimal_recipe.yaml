# "Part I: Tricks or traps? A deep dive into RL for LLM reasoning" (Lite PPO, arXiv 2508.08221). Their DAPO includes a
# penalty for overlong responses, which the preset does not.
title: Do group mean, step deviation and token mean beat GRPO and DAPO?
paper: '"Part I: Tricks or traps? A deep dive into RL for LLM reasoning" (Lite PPO, arXiv 2508.08221)'

relevant:
  steady_score: {difference: 0.01, because: one of the 96 held-out problems of scale tiny}
  score_at_common_tokens: {difference: 0.01, because: as for steady_score}

roles:
  GRPO: grpo
  DAPO: dapo
  Lite PPO: lite_ppo

questions:
  minimal_recipe: Do group mean, the step's standard deviation and a token mean do more than all further parts?

claims:
  - id: 1
    statement: Lite PPO beats GRPO.
    where: abstract
    question: minimal_recipe
    sweeps: [minimal_recipe]
    may_differ: [algorithm.normalize, algorithm.loss_agg_mode]
    tests:
      - {endpoint: steady_score, of: Lite PPO, against: GRPO, test: superiority, direction: greater}

  - id: 2
    statement: Lite PPO beats DAPO.
    where: abstract
    question: minimal_recipe
    sweeps: [minimal_recipe]
    may_differ: [algorithm.*]
    tests:
      - {endpoint: steady_score, of: Lite PPO, against: DAPO, test: superiority, direction: greater}
    beside:
      - {endpoint: score_at_common_tokens, of: Lite PPO, against: DAPO, test: superiority, direction: greater}
