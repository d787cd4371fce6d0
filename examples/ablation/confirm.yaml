# Tests the largest effect of the sweep dapo_parts alone, on new seeds.
name: dapo_confirm
scale: tiny
overrides:
  - trainer.steps=24
  - rollout.prompts_per_step=16
  - optim.lr=2e-4
  - evaluation.every=2  # a test at equal tokens needs early evaluations
  - evaluation.final_k=16
  # These only save time.
  - rollout.resample_ahead=true
  - evaluation.score_problems=8
variants:
  grpo: [algorithm=grpo]
  dynamic_sampling:
    - algorithm=grpo
    - algorithm.keep_all_correct=false
    - algorithm.keep_all_wrong=false
    - algorithm.rejected=resample
    - algorithm.resample_rounds=10
seeds: [9, 10, 11, 12, 13, 14]
