# For each setting that was added after the first release: the value with which trials trained before it existed.
# Stored settings get these values, whatever the defaults are today. Operational settings need no entry.
algorithm:
  std_epsilon: 1.0e-6
  kl_reward_coef: 0.0
  zero_variance_weight: null
  resample_rounds: null
  advantage: null
  loss: null
  random_reward: null
  step: null
task:
  reward: null
  reward_weights: null
  prompt_in_solution_str: null
  correct_by: null
  correct_from: 1.0
  tools: null
  environment: null
  stops: null
  max_turns: 10
  tool_errors: stop
  tool_timeout_s: null
  clean: false
model:
  base:
    skill_loss: 0.0
  sft:
    steps: 0
    batch_size: 16
    lr: 2.0e-5
    warmup_steps: 10
    micro_batch_tokens: 2048
    dtype: float32
    threads: 2
  lora_rank: 0
  lora_alpha: 32.0
  chat_template: null
  response_template: null
rollout:
  temperature: 1.0
  refresh_every: 1
  score_problems: null
  resample_ahead: false
engine:
  fused: false
optim:
  schedule: constant
  min_lr_ratio: 0.0
  optimizer: adamw
trainer:
  deterministic: false
  shuffle_responses: false
  start_from: null
  trunks: null
evaluation:
  temperature: null
  top_p: 1.0
  top_k: 0
  tuning: false
  mean_of_sets: false
  max_response_length: null
  max_turns: null
