name: sql
scale: smollm2_135m
overrides:
  - task=own
  - task.name=text_to_sql:TextToSQL
  - task.max_turns=3
  - rollout.max_response_length=128
  # A short run that checks the setup. A study needs more steps, problems and seeds.
  - trainer.steps=2
  - rollout.prompts_per_step=4
  - evaluation.problems=4
  - evaluation.record_problems=4
  - evaluation.score_problems=1
  - evaluation.k=2
  - evaluation.final_k=2
  - evaluation.average_power=null
variants:
  grpo: [algorithm=grpo]
  raftpp: [algorithm=raftpp]
seeds: [0]
