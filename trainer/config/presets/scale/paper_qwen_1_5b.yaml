# @package _global_
# Maths, Qwen2.5-Math-1.5B, 4 GPUs, settings of the code released with arXiv 2504.11343. Not tested on a GPU yet.
#
# RLHFlow/Minimal-RL: prompts of up to 1024 and responses of up to 3072 tokens, 1024 prompts x 4 per step in
# mini-batches of 256 prompts, AdamW at 1e-6 with weight decay 0.01, constant, clip 1.0; evaluated and saved every 5
# steps on the whole MATH test split with one sample per problem: greedy there, at temperature 1 here. They train for
# one epoch; the paper's figures end at 300 steps. Hardware and memory settings are this project's.
defaults:
  - override /task: released_math
  - override /model: qwen2_5_math_1_5b
  - override /rollout: vllm
  - override /engine: deepspeed

scale: paper_qwen_1_5b
rollout:
  n: 4
  prompts_per_step: 1024
  max_prompt_length: 1024
  max_response_length: 3072
  gpu_memory_utilization: 0.6
  sleep: true
engine:
  ranks: 4
  zero_stage: 2
  threads: 4
  micro_batch_tokens: 16384
  logit_chunk_tokens: 1024
  gradient_checkpointing: true
optim: {lr: 1.0e-6, weight_decay: 0.01, beta1: 0.9, beta2: 0.999, warmup_updates: 0, grad_clip: 1.0}
trainer: {steps: 300, updates_per_step: 4, checkpoint_every: 5, keep_state: false}
evaluation: {every: 5, k: 1, problems: 5000, record_problems: 16, score_problems: 512, final_k: 4, average_power: 4}
resources: {cpus: 8, gpus: 1, accelerator: h100-80gb}
