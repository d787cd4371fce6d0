# @package _global_
# Maths, Qwen2.5-Math-1.5B with LoRA, one GPU of 24 GB, for the sweep paper_small.
#
# The authors' data and prompt, and the benchmarks and group size of arXiv 2504.11343. A limit of 1024 tokens would cut
# off a fifth of this model's responses. Verdicts rest on the final evaluation, so it is precise, and the curves are cheap.
# The learning rate is that of a public LoRA run with verl, and is not tuned.
defaults:
  - override /task: authors_math
  - override /model: qwen2_5_math_1_5b
  - override /rollout: vllm
  - override /engine: torch

scale: paper_small
model: {lora_rank: 32, lora_merge: false}
rollout:
  n: 4
  prompts_per_step: 64
  score_problems: 16
  resample_ahead: true
  max_prompt_length: 1024
  max_response_length: 2048
engine: {threads: 4, fit_to_gpu: true, micro_batch_tokens: 16384, logit_chunk_tokens: 1024, gradient_checkpointing: true}
optim: {lr: 3.0e-5, warmup_updates: 0}
trainer: {steps: 120, updates_per_step: 4, checkpoint_every: 10, keep_state: false, record_groups: 2}
evaluation: {every: 30, k: 2, problems: 300, record_problems: 16, score_problems: 64, final_k: 8, last_weights_k: 2, average_power: 4, mean_of_sets: true}
resources: {cpus: 4, gpus: 1, accelerator: rtx4090-24gb}
