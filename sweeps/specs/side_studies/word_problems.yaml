# Five methods with ten seeds each on SmolLM2-135M-Instruct, after a short fine-tuning on solutions of word problems.
# Fastest on a processor with bfloat16 instructions, or a GPU. `minrl tune word_problems` finds each method's learning rate.
name: word_problems
scale: smollm2_135m
overrides:
  - task=word_problems
  - task.params.largest=20
  - ++task.params.most_steps=1
  - ++task.params.final_sentence=false
  # After 160 solutions, the model solves about 45% of the problems.
  - model.sft.steps=10
  - model.sft.warmup_steps=3
  - model.sft.lr=1e-4
  - model.sft.dtype=bfloat16
  - engine.dtype=bfloat16
  - engine.micro_batch_tokens=4096
  - rollout.prompts_per_step=16
  - rollout.max_response_length=16  # a solution has at most 13 tokens
  - optim.lr=1e-5
  - trainer.steps=50
  - trainer.checkpoint_every=25
  - trainer.keep_state=false  # 1.6 GB for each trial
  - evaluation.problems=96
  - evaluation.score_problems=8
  - evaluation.final_k=8
  - algorithm.loss_agg_mode=seq_mean_token_mean  # divides by length, as in the measured runs of this study
variants:
  raftpp: [algorithm=raftpp]
  grpo: [algorithm=grpo]
  reinforce: [algorithm=reinforce]
  reinforce_rej: [algorithm=reinforce_rej]
  reinforce_remove_all_wrong: [algorithm=reinforce_remove_all_wrong]
seeds: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]
