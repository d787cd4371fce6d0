"""The settings of TRL and verl, with their equivalents and units.

The hints for unknown keys and the tables in docs/reference/trl_and_verl.md both come from these rows.
"""

from typing import NamedTuple

PAGE = "docs/reference/trl_and_verl.md"


class PortedSetting(NamedTuple):
    """Another trainer's setting, and minrl's. `conversion` is empty if the value can be copied."""

    name: str
    key: str
    conversion: str = ""


_FROM_UPDATES = "divide by `trainer.updates_per_step`, because TRL counts optimizer updates"
_LOSS_TYPES = "`grpo` is `seq_mean_token_mean`, `dapo` and `bnpo` are `token_mean`, and `dr_grpo` is `constant`"
_TRL_BATCH = "`per_device_train_batch_size` x GPUs x `steps_per_generation` / `num_generations`"

TRL_SETTINGS = (
    PortedSetting("num_generations", "rollout.n"),
    PortedSetting("per_device_train_batch_size", "rollout.prompts_per_step", f"set it to {_TRL_BATCH}"),
    PortedSetting(
        "steps_per_generation",
        "trainer.updates_per_step",
        "divide by `gradient_accumulation_steps`, because TRL counts micro-batches",
    ),
    PortedSetting("max_completion_length", "rollout.max_response_length"),
    PortedSetting("temperature", "rollout.temperature"),
    PortedSetting("max_steps", "trainer.steps", _FROM_UPDATES),
    PortedSetting("eval_steps", "evaluation.every", _FROM_UPDATES),
    PortedSetting(
        "save_steps", "trainer.keep_policy_every", f"{_FROM_UPDATES}. To resume, set `trainer.checkpoint_every`"
    ),
    PortedSetting("learning_rate", "optim.lr"),
    PortedSetting("max_grad_norm", "optim.grad_clip"),
    PortedSetting("weight_decay", "optim.weight_decay"),
    PortedSetting("lr_scheduler_type", "optim.schedule", "TRL's default is `linear`, and minrl's is `constant`"),
    PortedSetting("warmup_steps", "optim.warmup_updates"),
    PortedSetting(
        "beta",
        "algorithm.kl_loss_coef",
        "also set `algorithm.kl_loss_type=k3_ratio`, unless TRL has `use_bias_correction_kl=False`",
    ),
    PortedSetting("epsilon", "algorithm.clip_ratio_low", "without `epsilon_high`, set both bounds to it"),
    PortedSetting("epsilon_high", "algorithm.clip_ratio_high", "with `loss_type=cispo`, subtract 1"),
    PortedSetting("delta", "algorithm.clip_ratio_c"),
    PortedSetting("entropy_coef", "algorithm.entropy_coeff"),
    PortedSetting("importance_sampling_level", "algorithm.ratio"),
    PortedSetting(
        "scale_rewards",
        "algorithm.normalize",
        "with `algorithm=grpo`, `group` is `group_std`, `batch` is `reward_std`, and `none` stays `none`",
    ),
    PortedSetting("loss_type", "algorithm.loss_agg_mode", _LOSS_TYPES),
    PortedSetting("use_vllm", "rollout", "write `rollout=vllm`"),
    PortedSetting("vllm_gpu_memory_utilization", "rollout.gpu_memory_utilization"),
    PortedSetting("vllm_importance_sampling_mode", "algorithm.tis_clip", "for `token_truncate`, give the cap"),
    PortedSetting("reward_funcs", "task.reward", "write `file.py:function`, and leave out `algorithm.reward`"),
    PortedSetting("reward_weights", "task.reward_weights"),
    PortedSetting("model_name_or_path", "model.path"),
    PortedSetting("lora_r", "model.lora_rank", 'minrl adapts the layers of `target_modules="all-linear"`'),
    PortedSetting("lora_alpha", "model.lora_alpha"),
)

VERL_SETTINGS = (
    PortedSetting("data.train_batch_size", "rollout.prompts_per_step"),
    PortedSetting(
        "actor.ppo_mini_batch_size",
        "trainer.updates_per_step",
        "set it to `data.train_batch_size` / `actor.ppo_mini_batch_size`",
    ),
    PortedSetting("data.max_prompt_length", "rollout.max_prompt_length"),
    PortedSetting("data.max_response_length", "rollout.max_response_length"),
    PortedSetting("actor.ppo_max_token_len_per_gpu", "engine.micro_batch_tokens"),
    PortedSetting("rollout.n", "rollout.n"),
    PortedSetting("rollout.temperature", "rollout.temperature"),
    PortedSetting("rollout.gpu_memory_utilization", "rollout.gpu_memory_utilization"),
    PortedSetting("rollout.val_kwargs.n", "evaluation.k"),
    PortedSetting("rollout.val_kwargs.temperature", "evaluation.temperature"),
    PortedSetting("rollout.val_kwargs.top_k", "evaluation.top_k", "0 for all tokens, and not -1"),
    PortedSetting("rollout.val_kwargs.top_p", "evaluation.top_p", "training always samples with top-p 1"),
    PortedSetting("trainer.total_training_steps", "trainer.steps"),
    PortedSetting("trainer.test_freq", "evaluation.every"),
    PortedSetting(
        "trainer.save_freq",
        "trainer.keep_policy_every",
        "this keeps the models. To resume, set `trainer.checkpoint_every`",
    ),
    PortedSetting("actor.optim.lr", "optim.lr"),
    PortedSetting("critic.optim.lr", "algorithm.critic_lr_scale", "divide by `actor.optim.lr`"),
    PortedSetting("actor.grad_clip", "optim.grad_clip"),
    PortedSetting("actor.optim.lr_scheduler_type", "optim.schedule"),
    PortedSetting(
        "actor.optim.lr_warmup_steps",
        "optim.warmup_updates",
        "multiply by `trainer.updates_per_step`, because verl counts rounds of sampling",
    ),
    PortedSetting(
        "actor.optim.lr_warmup_steps_ratio",
        "optim.warmup_updates",
        "multiply by `trainer.steps` and by `trainer.updates_per_step`",
    ),
    PortedSetting("actor.optim.min_lr_ratio", "optim.min_lr_ratio"),
    PortedSetting("actor.clip_ratio_low", "algorithm.clip_ratio_low"),
    PortedSetting("actor.clip_ratio_high", "algorithm.clip_ratio_high"),
    PortedSetting("actor.clip_ratio_c", "algorithm.clip_ratio_c"),
    PortedSetting("actor.entropy_coeff", "algorithm.entropy_coeff"),
    PortedSetting("actor.loss_agg_mode", "algorithm.loss_agg_mode", "write `token_mean` for `token-mean`, and so on"),
    PortedSetting("actor.use_kl_loss", "algorithm.kl_loss_coef", "`False` is a weight of 0"),
    PortedSetting("actor.kl_loss_coef", "algorithm.kl_loss_coef", "set 0 unless verl has `actor.use_kl_loss=True`"),
    PortedSetting(
        "actor.kl_loss_type", "algorithm.kl_loss_type", "`low_var_kl` and `k3` are `k3_bounded`, and `mse` is `k2`"
    ),
    PortedSetting("algorithm.use_kl_in_reward", "algorithm.kl_reward_coef", "`False` is a weight of 0"),
    PortedSetting(
        "algorithm.kl_ctrl.kl_coef",
        "algorithm.kl_reward_coef",
        "set 0 unless verl has `algorithm.use_kl_in_reward=True`. It matches `kl_penalty=kl` with a fixed coefficient",
    ),
    PortedSetting("rollout_is", "algorithm.tis_clip", "for `token`, give the threshold"),
    PortedSetting("custom_reward_function.path", "task.reward", "write `PATH:NAME`, and leave out `algorithm.reward`"),
    PortedSetting("custom_reward_function.reward_kwargs", "task.reward_params"),
    PortedSetting("reward.max_concurrent", "task.concurrency"),
    PortedSetting("reward.timeout", "task.timeout_s"),
    PortedSetting("actor_rollout_ref.model.path", "model.path"),
    PortedSetting("actor_rollout_ref.model.lora_rank", "model.lora_rank", "minrl adapts all linear layers"),
    PortedSetting("actor_rollout_ref.model.lora_alpha", "model.lora_alpha", "verl's default is 16"),
)

# Common names that belong to no trainer in particular, and need no conversion.
SYNONYMS_BY_KEY = {
    "optim.lr": "lr actor_lr actor_learning_rate step_size",
    "optim.optimizer": "optim optimizer optimizer_name",
    "model.others.teacher": "teacher teacher_model teacher_model_name_or_path",
    "optim.grad_clip": "max_norm clip_grad gradient_clipping grad_norm_clip",
    "model.path": "model_name pretrain pretrained model_path",
    "rollout.n": "n group_size n_samples_per_prompt rollout_n num_samples",
    "rollout.prompts_per_step": "rollout_batch_size prompts_per_batch",
    "rollout.max_response_length": "max_new_tokens max_tokens generate_max_len response_length",
    "algorithm.clip_ratio_low": "eps_clip clip_range clip_ratio clip_eps epsilon_low",
    "algorithm.clip_ratio_high": "eps_clip_high",
    "algorithm.entropy_coeff": "ent_coef entropy_bonus",
}
_KEY_BY_SYNONYM = {name: key for key, names in SYNONYMS_BY_KEY.items() for name in names.split()}
_KL_CHOICES = "set algorithm.kl_loss_coef for a KL loss, or algorithm.kl_reward_coef for KL in the reward"
_STEP_UNITS = "optim.warmup_updates counts optimizer updates, and other settings, such as trainer.steps, count rounds"
# Names whose meaning or unit depends on the trainer.
_ADVICE_BY_AMBIGUOUS_NAME = {
    **dict.fromkeys(("kl_coef", "init_kl_coef", "kl_penalty"), _KL_CHOICES),
    **dict.fromkeys(("num_steps", "total_steps", "train_steps", "num_warmup_steps"), _STEP_UNITS),
    "batch_size": "rollout.prompts_per_step counts the problems of a step, and trainer.updates_per_step splits them",
}
_CONFIG_SIZES = ("vocab_size", "head_dim", "sliding_window")  # keys of config.json that are no settings
_SECTIONS = ("algorithm", "task", "model", "rollout", "engine", "optim", "trainer", "evaluation")


def describe_ported_key(key: str) -> str:
    """The end of the error for an unknown key that other trainers have, such as ``learning_rate``; otherwise empty."""
    section, _, rest = key.lower().partition(".")
    name = rest if rest and section in _SECTIONS else key.lower()
    if name in _CONFIG_SIZES:
        return ": a pretrained model has its sizes in its config.json, and a toy model has a fixed vocabulary"
    if name in _KEY_BY_SYNONYM:
        return f" (did you mean {_KEY_BY_SYNONYM[name]!r}?)"
    if name in _ADVICE_BY_AMBIGUOUS_NAME:
        return f": {_ADVICE_BY_AMBIGUOUS_NAME[name]} ({PAGE})"
    for trainer, settings in (("TRL", TRL_SETTINGS), ("verl", VERL_SETTINGS)):
        for setting in settings:
            is_full_key = "." in setting.name and f".{key}".endswith(f".{setting.name}")
            if is_full_key or f".{setting.name}".endswith(f".{name}"):
                conversion = setting.conversion and f". From {trainer}'s {setting.name}: {setting.conversion}"
                return f" (did you mean {setting.key!r}?){conversion.replace('`', '')}"
    return ""
