# The two variants and eight seeds of the confirmation of hard_word_problems, with the loss averaged over all tokens, as
# in the paper's released code. All other settings are those of that sweep. The plan is smollm2_claims.yaml.
name: all_wrong_smollm2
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
variants:
  keep_token_mean: [algorithm=reinforce, algorithm.loss_agg_mode=token_mean]
  drop_token_mean: [algorithm=reinforce_remove_all_wrong, algorithm.loss_agg_mode=token_mean]
seeds: [16, 17, 18, 19, 20, 21, 22, 23]
