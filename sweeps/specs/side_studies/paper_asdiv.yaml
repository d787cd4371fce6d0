# The four statements of arXiv 2504.11343 on a CPU, with SmolLM2-135M-Instruct and public word problems.
# It has the variants and planned tests of paper_small, and needs the dataset ASDiv as asdiv.jsonl.
# The settings were chosen on seed 100, where about half of the groups were all wrong.
name: paper_asdiv
scale: smollm2_135m
overrides:
  - task=asdiv
  - model.sft.steps=6  # 96 solutions teach the format
  - model.sft.warmup_steps=2
  - model.sft.lr=1e-4
  - model.lora_rank=32
  - model.lora_merge=false  # merged models would take 75 GB
  - engine.dtype=float32
  - engine.micro_batch_tokens=4096
  - algorithm.loss_agg_mode=token_mean  # as in the authors' code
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
variants:
  grpo: [algorithm=grpo]
  raftpp: [algorithm=raftpp]
  reinforce: [algorithm=reinforce]
  reinforce_remove_all_wrong: [algorithm=reinforce_remove_all_wrong]
  reinforce_rej: [algorithm=reinforce_rej]
  shuffled_rewards: [algorithm=shuffled_rewards]
seeds: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11]
