name: asdiv
scale: paper_24gb                  # LoRA of rank 32, four updates in a step
overrides:
  - model=smollm2_135m
  - task=asdiv                     # reads asdiv.jsonl
  # First, fine-tuning on 96 solutions teaches the format.
  - model.sft.steps=6
  - model.sft.warmup_steps=2
  - model.sft.lr=1e-4
  - model.sft.dtype=bfloat16
  # A short run, with a high learning rate.
  - trainer.steps=20
  - optim.lr=2e-4
  - algorithm.kl_loss_coef=0
  - rollout.prompts_per_step=8
  - rollout.n=8
  - rollout.max_prompt_length=128
  - rollout.max_response_length=16
  - evaluation.every=20
  - evaluation.problems=16
  - evaluation.record_problems=8
  - evaluation.score_problems=8
  - evaluation.final_k=2
  - evaluation.average_power=null
  - engine.gradient_checkpointing=false
  - engine.micro_batch_tokens=3072
  # On a GPU, delete these lines and `resources`.
  - engine.dtype=bfloat16
  - engine.threads=1
  - rollout=native
resources: {gpus: 0, cpus: 1}
variants:
  grpo: [algorithm=grpo]
  shuffled: [algorithm=shuffled_rewards]
seeds: [0, 1, 2]
