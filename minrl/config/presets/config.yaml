# The default preset of each group. A scale also chooses task, model, rollout and engine.
defaults:
  - trial_config
  - task: arithmetic
  - model: tiny_qwen2
  - rollout: native
  - engine: torch
  - algorithm: reinforce
  - scale: tiny
  - _self_
