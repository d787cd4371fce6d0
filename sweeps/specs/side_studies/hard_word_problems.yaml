# Figure 4 of arXiv 2504.11343 and RAFT++ on SmolLM2-135M-Instruct, where about half of the groups are all wrong.
# The base model has the recipe of word_problems, so it has seen only solutions with one operation. Here, 65% of the
# problems need two. The learning rate is the one that won the tuning of word_problems for all five methods. The other
# settings come from two trials with seed 100. A trial takes about 15 minutes on one core.
name: hard_word_problems
scale: smollm2_135m
overrides:
  - task=word_problems
  - task.params.largest=20
  - task.params.heldout_problems=200
  - task.params.most_steps=1
  - task.params.final_sentence=false
  - task.params.out_of_reach=0.65
  - task.params.heldout_out_of_reach=0.65
  - model.sft.steps=10
  - model.sft.warmup_steps=3
  - model.sft.lr=1e-4
  - engine.dtype=float32
  - engine.micro_batch_tokens=4096
  - rollout.n=8
  - rollout.prompts_per_step=12
  - rollout.max_response_length=26  # fits every solution with two operations
  - optim.lr=1e-5
  - trainer.steps=30
  - trainer.checkpoint_every=30
  - trainer.keep_state=false  # 1.6 GB for each trial
  - evaluation.problems=40
  - evaluation.score_problems=8
  - evaluation.final_k=8
  - algorithm.loss_agg_mode=seq_mean_token_mean  # divides by length, as in the measured runs of this study
variants:
  reinforce: [algorithm=reinforce]
  grpo: [algorithm=grpo]
  reinforce_remove_all_correct: [algorithm=reinforce_remove_all_correct]
  reinforce_mean_zero: [algorithm=reinforce_mean_zero]
  reinforce_remove_all_wrong: [algorithm=reinforce_remove_all_wrong]
  raftpp: [algorithm=raftpp]
  reinforce_rej: [algorithm=reinforce_rej]
  reinforce_rej_std: [algorithm=reinforce_rej_std]
seeds: [10, 11, 12, 13, 14, 15]
