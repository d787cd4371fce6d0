name: lockers
scale: tiny_tools
overrides: [task=own, task.name=lockers:Lockers, task.max_turns=3, trainer.steps=10, rollout.max_response_length=48]
variants:
  grpo: [algorithm=grpo]
  by_turn: [algorithm=grpo, algorithm.step=credit:by_turn]
seeds: [0, 1, 2]
