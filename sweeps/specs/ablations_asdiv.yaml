# The three ablations of arXiv 2504.11343 on a CPU, with SmolLM2-135M-Instruct and public word problems.
# It needs the dataset ASDiv as asdiv.jsonl. The model and the sizes are those of paper_asdiv, and the seeds are new.
name: ablations_asdiv
scale: smollm2_135m
overrides:
  - task=asdiv
  - task.params.by_operation=true
  - model.sft.steps=6  # 96 solutions teach the format
  - model.sft.warmup_steps=2
  - model.sft.lr=1e-4
  - model.lora_rank=32
  - model.lora_merge=false  # merged models would take 75 GB
  - engine.dtype=float32
  - engine.micro_batch_tokens=4096
  - algorithm.kl_loss_coef=0  # responses without an advantage then need no backward pass
  - rollout.prompts_per_step=12
  - rollout.max_prompt_length=128
  - rollout.max_response_length=16
  - optim.lr=1.5e-4
  - trainer.steps=24
  - trainer.checkpoint_every=4
  - trainer.keep_state=false
  - evaluation.every=8
  - evaluation.k=2
  - evaluation.problems=32
  - evaluation.score_problems=4
  - evaluation.final_k=4
  - evaluation.last_weights_k=1  # the claims test the averaged weights
  # As in the authors' code, all responses count in the loss's denominator. So a filter changes only the advantages.
  - algorithm.loss_agg_mode=token_mean
  - algorithm.rejected=zero_advantage
  - algorithm.denominator=all
variants:
  grpo: [algorithm=grpo]
  reinforce: [algorithm=reinforce]
  # Positive-only: train on correct responses (figures 1 to 3).
  raftpp: [algorithm=raftpp]
  raft: [algorithm=raft]
  # Filtering: remove groups that are all wrong, all correct, or both (figure 4).
  reinforce_remove_all_wrong: [algorithm=reinforce_remove_all_wrong]
  reinforce_remove_all_correct: [algorithm=reinforce_remove_all_correct]
  reinforce_rej: [algorithm=reinforce_rej]
  # Normalization: subtract the group's mean, or divide by its standard deviation (figure 4).
  reinforce_mean_zero: [algorithm=reinforce_mean_zero]
  reinforce_rej_std: [algorithm=reinforce_rej_std]
  # Is RAFT++ only faster than GRPO?
  grpo_higher_lr: [algorithm=grpo, optim.lr_scale=1.4]
  grpo_long: [algorithm=grpo, trainer.steps=72]
  raftpp_long: [algorithm=raftpp, trainer.steps=72]
seeds: [12, 13, 14, 15, 16, 17, 18, 19]
