# Which part of DAPO does the work (arXiv 2503.14476)?
# GRPO, GRPO with each of the four parts, and DAPO with all of them. Planned on seeds 0 to 3.
name: dapo_parts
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
  clip_higher: [algorithm=grpo, algorithm.clip_ratio_high=0.28]
  token_mean: [algorithm=grpo, algorithm.loss_agg_mode=token_mean]
  no_kl: [algorithm=grpo, algorithm.kl_loss_coef=0]
  dapo: [algorithm=dapo]
seeds: [4, 5, 6, 7, 8]
