# @package _global_
# Multi-turn sums with a calculator, 0.2 M parameters, two CPU cores, minutes.
defaults:
  - override /task: calculator
  - override /model: tiny_qwen2
  - override /rollout: native
  - override /engine: torch

scale: tiny_tools
task: {max_turns: 5}
model:
  base: {skill_steps: 800, skill_loss: 0.05, habit_steps: 60, direct_share: 0.5}
rollout: {n: 4, prompts_per_step: 24, max_response_length: 80}
optim: {lr: 1.0e-4, warmup_updates: 8}
trainer: {steps: 20, updates_per_step: 4, checkpoint_every: 10}
evaluation: {every: 10, k: 4, problems: 48, record_problems: 8, final_k: 4, average_power: 4}
