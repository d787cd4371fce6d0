# "The surprising effectiveness of negative reinforcement in LLM reasoning" (arXiv 2506.01347; lambda 0.1). `base` is
# the model before training. The sweep evaluates up to k = 16, the paper up to 256.
title: What do wrong responses teach?
paper: '"The surprising effectiveness of negative reinforcement in LLM reasoning" (arXiv 2506.01347)'

relevant:
  steady_score: {difference: 0.01, because: one of the 96 held-out problems of scale tiny}
  pass_at_k: {difference: 0.01, because: as for steady_score}
  val/all/pass_at_4: {difference: 0.01, because: as for steady_score}
  entropy_ratio: {difference: 0.095, because: a factor of 1.1; the level depends on the model}

roles:
  NSR: nsr
  PSR: psr
  W-REINFORCE: w_reinforce
  Reinforce: reinforce
  GRPO: grpo
  PPO: ppo
  Base: base

questions:
  negative_samples: What do wrong samples teach alone?

claims:
  - id: 1
    statement: Wrong samples alone match GRPO and PPO.
    where: abstract
    question: negative_samples
    sweeps: [negative_samples]
    may_differ: [algorithm.*]
    tests:
      - {endpoint: steady_score, of: GRPO, against: NSR, test: non_superiority}
      - {endpoint: steady_score, of: PPO, against: NSR, test: non_superiority}
      - {endpoint: pass_at_k, of: GRPO, against: NSR, test: non_superiority}
      - {endpoint: pass_at_k, of: PPO, against: NSR, test: non_superiority}

  - id: 2
    statement: Correct samples alone help pass@1 more than pass@k, where wrong ones alone are better.
    where: abstract, figure on pass@k
    question: negative_samples
    sweeps: [negative_samples]
    may_differ: [algorithm.sign]
    tests:
      - {endpoint: pass_at_k, of: PSR, against: NSR, test: superiority, direction: less}
    beside:
      - {endpoint: steady_score, of: PSR, against: NSR, test: superiority, direction: greater}

  - id: 3
    statement: Wrong samples alone keep the entropy high, correct ones alone lower it.
    where: section on training dynamics
    question: negative_samples
    sweeps: [negative_samples]
    may_differ: [algorithm.sign, algorithm.denominator]
    tests:
      - {endpoint: entropy_ratio, of: NSR, against: PSR, test: superiority, direction: greater}
    beside:
      - {endpoint: entropy_ratio, of: NSR, against: Reinforce, test: superiority, direction: greater}

  - id: 4
    statement: Reinforce does better if correct samples have a tenth of the weight.
    where: abstract
    question: negative_samples
    sweeps: [negative_samples]
    may_differ: [algorithm.reward, algorithm.positive_weight]
    tests:
      - {endpoint: pass_at_k, of: W-REINFORCE, against: Reinforce, test: superiority, direction: greater}
    beside:
      - {endpoint: steady_score, of: W-REINFORCE, against: Reinforce, test: superiority, direction: greater}

  - id: 5
    statement: Wrong samples alone raise pass@k above the base model's, for every k.
    where: abstract
    question: negative_samples
    sweeps: [negative_samples]
    may_differ: [algorithm.*]
    tests:
      - {endpoint: steady_score, of: NSR, against: Base, test: superiority, direction: greater}
      - {endpoint: val/all/pass_at_4, of: NSR, against: Base, test: superiority, direction: greater}
      - {endpoint: pass_at_k, of: NSR, against: Base, test: superiority, direction: greater}

  - id: 6
    statement: Correct samples alone raise pass@1 and lower pass@k below the base model's.
    where: abstract, figure on pass@k
    question: negative_samples
    sweeps: [negative_samples]
    may_differ: [algorithm.*]
    tests:
      - {endpoint: steady_score, of: PSR, against: Base, test: superiority, direction: greater}
      - {endpoint: pass_at_k, of: PSR, against: Base, test: superiority, direction: less}
