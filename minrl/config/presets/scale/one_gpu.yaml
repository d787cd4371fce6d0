# @package _global_
# Your data and any pretrained model on one GPU; default: Qwen2.5-0.5B-Instruct.
#
# Add task.params.train=FILE, and model.path=MODEL for another model. The learning rate is the usual one for pretrained
# models, and responses have room for a few steps of reasoning.
defaults:
  - override /task: math
  - override /model: qwen2_5_0_5b_instruct
  - override /rollout: vllm
  - override /engine: torch

scale: one_gpu
model: {lora_merge: false}
rollout:
  n: 8
  prompts_per_step: 64
  score_problems: 8
  resample_ahead: true
  max_prompt_length: 1024
  max_response_length: 1024
engine: {threads: 4, fit_to_gpu: true, micro_batch_tokens: 16384, logit_chunk_tokens: 1024, gradient_checkpointing: true}
optim: {lr: 1.0e-6, warmup_updates: 0}
trainer: {steps: 100, updates_per_step: 2, checkpoint_every: 20, keep_state: false}
evaluation: {every: 20, k: 4, problems: 200, record_problems: 16, score_problems: 50, final_k: 16, last_weights_k: 2, average_power: 4}
resources: {cpus: 4, gpus: 1, accelerator: l4-24gb}
