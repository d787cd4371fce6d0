# @package _global_
# Generated sums, 34 M parameters, one GPU.
defaults:
  - override /task: arithmetic_small
  - override /model: small_qwen2
  - override /rollout: native
  - override /engine: torch

scale: small
rollout: {n: 4, prompts_per_step: 256, max_response_length: 64, max_tokens_in_flight: 262144}
engine: {threads: 4, micro_batch_tokens: 32768, logit_chunk_tokens: 32768}
optim: {lr: 2.0e-5, warmup_updates: 8}
trainer: {steps: 200, updates_per_step: 4, checkpoint_every: 20}
evaluation: {every: 10, k: 8, problems: 512, record_problems: 8, final_k: 16, average_power: 4}
resources: {cpus: 4, gpus: 1, accelerator: l4-24gb}
