name: lockers
scale: tiny_tools
overrides:
  - task=own
  - task.name=lockers:Lockers
  - task.max_turns=3
  - rollout.max_response_length=64
  - trainer.steps=10
variants:
  grpo: [algorithm=grpo]
  by_turn: [algorithm=grpo, algorithm.step=credit:penalize]
  by_episode:
    - algorithm=grpo
    - algorithm.step=credit:penalize
    - algorithm.step_params.by_turn=false
seeds: [0, 1, 2, 3, 4]
