# @package _global_
# Maths, Llama-3.2-3B-Instruct, 4 GPUs, settings of arXiv 2504.11343.
#
# 1024 prompts x 4 per step, AdamW at 1e-6, up to 4096 tokens; mini-batches of 512, taken to be prompts (the paper does
# not state the unit); average@16 at temperature 1 on MATH-500, Minerva Math and OlympiadBench; 300 steps, as in its
# figures. Prompt length, weight decay, constant learning rate and clip are those of the released scripts. Hardware
# and memory settings are this project's.
# The training set and prompt are the released code's. Curves get cheap evaluations, and the final one has 32 responses
# to each problem.
defaults:
  - override /task: authors_math
  - override /model: llama_3_2_3b_instruct
  - override /rollout: vllm
  - override /engine: deepspeed

scale: paper_llama_3b
model: {lora_merge: false}
rollout:
  n: 4
  prompts_per_step: 1024
  score_problems: 64
  resample_ahead: true
  max_prompt_length: 1024
  max_response_length: 4096
engine:
  ranks: 4
  zero_stage: 2
  threads: 4
  fit_to_gpu: true
  micro_batch_tokens: 16384
  logit_chunk_tokens: 1024
  gradient_checkpointing: true
optim: {lr: 1.0e-6, weight_decay: 0.01, beta1: 0.9, beta2: 0.999, warmup_updates: 0, grad_clip: 1.0}
trainer: {steps: 300, updates_per_step: 2, checkpoint_every: 5, keep_state: false}
evaluation: {every: 10, k: 4, problems: 1446, record_problems: 16, score_problems: 192, final_k: 32, last_weights_k: 2, average_power: 4, mean_of_sets: true}
resources: {cpus: 8, gpus: 1, accelerator: h100-80gb}
