# @package _global_
# Maths, Qwen2.5-Math-1.5B, 4 GPUs, settings of the code released with arXiv 2504.11343.
#
# RLHFlow/Minimal-RL: prompts of up to 1024 and responses of up to 3072 tokens, 1024 prompts x 4 per step in
# mini-batches of 256 prompts, AdamW at 1e-6 with weight decay 0.01, constant, clip 1.0. They train for one
# epoch; the paper's figures end at 300 steps. They evaluate greedily on the whole MATH test split every 5 steps. Here
# the curves get cheap evaluations with 4 responses, because one would not measure exploration, and the final one gets
# 16 responses to each problem of that split. Hardware and memory settings are this project's.
defaults:
  - override /task: authors_code
  - override /model: qwen2_5_math_1_5b
  - override /rollout: vllm
  - override /engine: deepspeed

scale: paper_qwen_1_5b
model: {lora_merge: false}
rollout:
  n: 4
  prompts_per_step: 1024
  score_problems: 64
  resample_ahead: true
  max_prompt_length: 1024
  max_response_length: 3072
engine:
  ranks: 4
  zero_stage: 2
  threads: 4
  fit_to_gpu: true
  micro_batch_tokens: 16384
  logit_chunk_tokens: 1024
  gradient_checkpointing: true
optim: {lr: 1.0e-6, weight_decay: 0.01, beta1: 0.9, beta2: 0.999, warmup_updates: 0, grad_clip: 1.0}
trainer: {steps: 300, updates_per_step: 4, checkpoint_every: 5, keep_state: false}
evaluation: {every: 10, k: 4, problems: 500, record_problems: 16, score_problems: 512, final_k: 16, last_weights_k: 2, average_power: 4, mean_of_sets: true}
resources: {cpus: 8, gpus: 1, accelerator: h100-80gb}
