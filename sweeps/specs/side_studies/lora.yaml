# Does LoRA learn as well as full training? GRPO on SmolLM2-135M-Instruct, on a CPU.
name: lora
scale: smollm2_135m
overrides: [algorithm=grpo, trainer.steps=20, evaluation.every=20, evaluation.final_k=8]
variants:
  full: []
  lora: [model.lora_rank=32, optim.lr=1.5e-4]  # ten times the learning rate, as by default
seeds: [0, 1, 2]
