# Three advantages in verl: GRPO, Dr. GRPO and RLOO with Qwen2.5-0.5B-Instruct on GSM8K, one GPU a trial.
# An example of a custom trainer. Needs verl 0.9 and its GSM8K files: set GSM8K to their folder.
# Copy it with verl_main.py. Hydra needs the inner quotes for paths with `=` or letters such as ö.
name: verl_advantages
command: &verl >-
  test -n "$GSM8K" || {{ echo "GSM8K is not set: set it to the folder of verl's train.parquet and test.parquet"; exit 1; }};
  python verl_main.py
  algorithm.adv_estimator={estimator}
  algorithm.norm_adv_by_std_in_grpo={normalize}
  actor_rollout_ref.actor.loss_agg_mode={average}
  actor_rollout_ref.actor.loss_scale_factor={divisor}
  data.train_files="'$GSM8K/train.parquet'"
  data.val_files="'$GSM8K/test.parquet'"
  data.seed={seed}
  data.train_batch_size=256
  data.max_prompt_length=512
  data.max_response_length=512
  actor_rollout_ref.model.path=Qwen/Qwen2.5-0.5B-Instruct
  actor_rollout_ref.actor.data_loader_seed={seed}
  actor_rollout_ref.actor.optim.lr=1e-6
  actor_rollout_ref.actor.ppo_mini_batch_size=64
  actor_rollout_ref.actor.use_dynamic_bsz=true
  actor_rollout_ref.rollout.name=vllm
  actor_rollout_ref.rollout.seed={seed}
  actor_rollout_ref.rollout.n=8
  actor_rollout_ref.rollout.tensor_model_parallel_size=1
  actor_rollout_ref.rollout.gpu_memory_utilization=0.4
  trainer.logger=[console,file]
  trainer.nnodes=1
  trainer.n_gpus_per_node=1
  trainer.total_training_steps=100
  trainer.test_freq=10
  trainer.save_freq=10
  trainer.max_actor_ckpt_to_keep=1
  trainer.default_local_dir="'{dir}/checkpoints'"
  hydra.run.dir="'{dir}/hydra'"
resume: *verl # verl continues from its last checkpoint by itself
metrics: verl
variants:
  grpo: {estimator: grpo, normalize: true, average: token-mean, divisor: null}
  dr_grpo: {estimator: grpo, normalize: false, average: seq-mean-token-sum-norm, divisor: 512} # max_response_length
  rloo: {estimator: rloo, normalize: false, average: token-mean, divisor: null}
seeds: [0, 1, 2, 3, 4]
resources: {gpus: 1}
