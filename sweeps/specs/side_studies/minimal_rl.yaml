# The released code of arXiv 2504.11343 with its own settings: RAFT, RAFT++, GRPO, Reinforce-Rej and PPO on 8 GPUs.
# An example of a custom trainer. Needs a clone of github.com/RLHFlow/Minimal-RL with its data in data/ and its packages
# in the environment .venv, also tensorboard and math-verify: set MINIMAL_RL to the clone.
# The seed changes only the order of the data. That code seeds sampling by rank, and PPO's value head not at all.
# It deletes a checkpoint before it writes the next, so two are kept. Hydra needs the inner quotes around paths.
name: minimal_rl
command: &train >-
  python minimal_rl_check.py && cd "$MINIMAL_RL" &&
  VLLM_ATTENTION_BACKEND=XFORMERS .venv/bin/python -m verl.trainer.main_ppo
  algorithm.adv_estimator={estimator}
  algorithm.kl_ctrl.kl_coef=0.001
  data.train_files=data/numina_math/train.parquet
  data.val_files=data/math500/test.parquet
  +data.seed={seed}
  data.train_batch_size=1024
  data.max_prompt_length=1024
  data.max_response_length=3072
  data.filter_overlong_prompts=True
  actor_rollout_ref.model.path=Qwen/Qwen2.5-Math-1.5B
  actor_rollout_ref.model.use_remove_padding=True
  actor_rollout_ref.model.enable_gradient_checkpointing=True
  actor_rollout_ref.actor.policy_loss={loss}
  actor_rollout_ref.actor.use_kl_loss={kl_loss}
  actor_rollout_ref.actor.kl_loss_coef=0.001
  actor_rollout_ref.actor.kl_loss_type=low_var_kl
  actor_rollout_ref.actor.optim.lr=1e-6
  actor_rollout_ref.actor.ppo_mini_batch_size=256
  actor_rollout_ref.actor.ppo_micro_batch_size_per_gpu=4
  actor_rollout_ref.actor.use_dynamic_bsz={dynamic}
  actor_rollout_ref.actor.fsdp_config.param_offload={offload}
  actor_rollout_ref.actor.fsdp_config.optimizer_offload={offload}
  actor_rollout_ref.ref.log_prob_micro_batch_size_per_gpu=32
  actor_rollout_ref.ref.fsdp_config.param_offload=True
  actor_rollout_ref.rollout.name=vllm
  actor_rollout_ref.rollout.n={responses}
  actor_rollout_ref.rollout.tensor_model_parallel_size=1
  actor_rollout_ref.rollout.gpu_memory_utilization=0.6
  actor_rollout_ref.rollout.log_prob_micro_batch_size_per_gpu=32
  critic.model.path=Qwen/Qwen2.5-Math-1.5B
  critic.model.use_remove_padding=True
  critic.model.enable_gradient_checkpointing=True
  critic.model.fsdp_config.param_offload=True
  critic.model.fsdp_config.optimizer_offload=True
  critic.optim.lr=1e-5
  critic.ppo_micro_batch_size_per_gpu=4
  trainer.logger=[console,tensorboard]
  trainer.nnodes=1
  trainer.n_gpus_per_node=8
  trainer.total_epochs=1
  trainer.test_freq=5
  trainer.save_freq=5
  trainer.max_actor_ckpt_to_keep=2
  trainer.max_critic_ckpt_to_keep=2
  trainer.default_local_dir="'{dir}/checkpoints'"
  hydra.run.dir="'{dir}/hydra'"
resume: *train # it continues from its last checkpoint by itself
metrics: tensorboard
variants:
  raft: {estimator: raft, loss: vanilla, responses: 4, kl_loss: true, dynamic: true, offload: false}
  raftpp: {estimator: raft, loss: plusplus, responses: 4, kl_loss: true, dynamic: true, offload: false}
  grpo: {estimator: grpo, loss: plusplus, responses: 4, kl_loss: true, dynamic: false, offload: false}
  # As released, with rewards of 1 and 0, it penalises no wrong response. Delete it if you need only the paper's method.
  reinforce_rej: {estimator: reinforce_rej, loss: plusplus, responses: 4, kl_loss: true, dynamic: true, offload: false}
  ppo: {estimator: gae, loss: plusplus, responses: 1, kl_loss: false, dynamic: false, offload: true}
  # Reinforce-Rej as the authors ran it, with rewards of 1 and -1 (github.com/RLHFlow/Minimal-RL/issues/6).
  # Its training reward is 2 * accuracy - 1, so compare it with the others by held-out accuracy.
  reinforce_rej_pm1:
    estimator: reinforce_rej
    loss: # each further entry becomes an argument; after `cd`, OLDPWD is the folder of this file
      - plusplus
      - +reward_file=minimal_rl_reward.py
      - custom_reward_function.path=${oc.env:OLDPWD}/${reward_file}
    responses: 4
    kl_loss: true
    dynamic: true
    offload: false
seeds: [0, 1, 2]
resources: {gpus: 8}
