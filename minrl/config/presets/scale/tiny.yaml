# @package _global_
# Generated sums, 0.2 M parameters, two CPU cores, minutes.
defaults:
  - override /task: arithmetic
  - override /model: tiny_qwen2
  - override /rollout: native
  - override /engine: torch

scale: tiny
rollout: {n: 4, prompts_per_step: 48, max_response_length: 36}
optim: {lr: 1.0e-4, warmup_updates: 8}
trainer: {steps: 50, updates_per_step: 4, checkpoint_every: 10}
evaluation: {every: 10, k: 4, problems: 96, record_problems: 8, final_k: 32, average_power: 4}
