# @package _global_
# One-digit sums, SmolLM2-135M-Instruct, two CPU cores (15 minutes for two trials) or one GPU.
#
# With engine.dtype=bfloat16, a step takes 20% less time on a processor with instructions for it, and more on
# others. For a GPU, add `resources: {gpus: 1}` to the sweep file.
defaults:
  - override /task: single_digit_sums
  - override /model: smollm2_135m
  - override /rollout: native
  - override /engine: torch

scale: smollm2_135m
rollout: {n: 4, prompts_per_step: 8, max_prompt_length: 256, max_response_length: 32}
engine: {threads: 1, micro_batch_tokens: 2048, logit_chunk_tokens: 1024}
optim: {lr: 1.5e-5, warmup_updates: 4}
trainer: {steps: 30, updates_per_step: 2, checkpoint_every: 10}
evaluation: {every: 10, k: 4, problems: 48, record_problems: 8, score_problems: 16, final_k: 16, average_power: 4}
resources: {cpus: 1}
