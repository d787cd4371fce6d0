name: team
overrides: [trainer.steps=20]
variants:
  grpo: [algorithm=grpo]
  raftpp: [algorithm=raftpp]
seeds: [0, 1, 2]
