name: week
overrides: [trainer.steps=10]
variants:
  grpo: [algorithm=grpo]
  raft: [algorithm=raft]
  wide: [algorithm=grpo, algorithm.step=ideas:wide]
seeds: [0, 1]
