name: my_model
scale: smollm2_135m               # settings for a small pretrained model on a CPU
overrides:
  - model.path=HuggingFaceTB/SmolLM2-135M-Instruct
  - task=math
  - task.params.train=questions.csv
  - task.params.take=last_number  # this model does not write \boxed{}
  - task.params.instruction=" Answer in one sentence."
  - rollout.max_response_length=64
  - trainer.steps=8
  - evaluation.final_k=4
variants:
  grpo: [algorithm=grpo]
  raftpp: [algorithm=raftpp]
seeds: [0]
