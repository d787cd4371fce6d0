# Five methods in minutes: RAFT++, GRPO, Reinforce, Reinforce-Rej and DAPO.
# Five seeds on one base model give intervals, but show only large differences.
name: quickstart
scale: tiny
overrides: [trainer.steps=20]
variants:
  raftpp: [algorithm=raftpp]
  grpo: [algorithm=grpo]
  reinforce: [algorithm=reinforce]
  reinforce_rej: [algorithm=reinforce_rej]
  dapo: [algorithm=dapo]
seeds: [0, 1, 2, 3, 4]
