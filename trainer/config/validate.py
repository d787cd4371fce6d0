"""Checks a trial's configuration where more than one field matters.

A combination is rejected if it has no meaning, not if it is unwise: ablations need unwise combinations.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from dataclasses import fields, is_dataclass
from typing import Any

from minrl.core.errors import ConfigError
from minrl.trainer.config.accelerators import ACCELERATORS
from minrl.trainer.config.choices import (
    Attention,
    Baseline,
    Denominator,
    Dtype,
    EngineBackend,
    GeneratorBackend,
    KlLossType,
    LossAggMode,
    Normalize,
    Objective,
    Offload,
    Ratio,
    Rejected,
    Reward,
    Sign,
)
from minrl.trainer.config.method import find_method_setting_errors
from minrl.trainer.config.metrics import describe_unknown_metric
from minrl.trainer.config.pretrained import resolve_hub_name
from minrl.trainer.config.schema import (
    EXACT_CLEANING,
    LOOSE_CLEANING,
    AlgorithmConfig,
    EvaluationConfig,
    ModelConfig,
    TrialConfig,
    is_pretrained,
)

MAX_VALUE = 2**31 - 1  # of counts; some parts of torch accept no more
MAX_VALUE_BY_NAME = {  # by the last part of a key
    **{"threads": 1024, "seed": 2**63 - 1, "base_seed": 2**63 - 1},
    **{"lr": 1e30, "grad_clip": 1e30},  # float32 still holds them; sweep files of the first release may have them
}


def validate_config(config: TrialConfig) -> None:
    """Raises `ConfigError` for values and combinations without a meaning. The message says what to set instead."""
    errors = (
        *_overflow_errors(config),
        *find_algorithm_errors(config),
        *_size_errors(config),
        *_stop_rule_errors(config),
        *_cleaning_errors(config),
        *_rollout_errors(config),
        *_model_errors(config.model),
        *_machine_errors(config),
        *_engine_errors(config),
        *find_method_setting_errors(config),
    )
    if errors:
        raise ConfigError(errors[0])


def _overflow_errors(section: Any, prefix: str = "") -> Iterator[str]:
    """Numbers that are valid in YAML but too large for any machine."""
    for item in fields(section):
        value, name = getattr(section, item.name), f"{prefix}{item.name}"
        if is_dataclass(value):
            yield from _overflow_errors(value, f"{name}.")
        elif isinstance(value, float) and not math.isfinite(value):
            yield f"{name}={value} is not a finite number"
        elif isinstance(value, int | float) and value > (limit := MAX_VALUE_BY_NAME.get(item.name, MAX_VALUE)):
            yield f"{name}={value} is too large: it must be at most {limit:,}"


def _cleaning_errors(config: TrialConfig) -> Iterator[str]:
    if config.task.clean_version not in (LOOSE_CLEANING, EXACT_CLEANING):
        yield f"task.clean_version={config.task.clean_version} must be 1 or 2. For no cleaning, set task.clean=false"


def _rollout_errors(config: TrialConfig) -> Iterator[str]:
    """Settings for vLLM without vLLM, and invalid shares of memory."""
    if config.rollout.backend is GeneratorBackend.transformers and config.algorithm.tis_clip is not None:
        yield (
            "algorithm.tis_clip needs a sampler that returns log-probabilities: set rollout=vllm or native, or "
            "tis_clip=null (transformers samples from the very weights that are trained)"
        )
    if config.rollout.backend is not GeneratorBackend.vllm and config.rollout.sleep:
        yield "rollout.sleep is for vLLM, whose weights are a copy: set rollout=vllm, or rollout.sleep=false"
    max_k = max(config.evaluation.k, config.evaluation.final_k or 1)
    k1_advice = "evaluation.k=1 and evaluation.final_k=1"
    yield from find_sampling_errors(config.evaluation, max_k, "evaluation.temperature", "evaluation.top_p", k1_advice)
    limit = config.evaluation.max_response_length
    if limit is not None and not 0 < limit <= config.rollout.max_response_length:
        yield (
            f"evaluation.max_response_length={limit} must be from 1 to rollout.max_response_length, which is "
            f"{config.rollout.max_response_length}"
        )
    if not 0 < config.rollout.gpu_memory_utilization < 1:
        yield (
            f"rollout.gpu_memory_utilization={config.rollout.gpu_memory_utilization} must be between 0 and 1: it is "
            "the share of the GPU's memory that vLLM takes"
        )


def find_sampling_errors(
    evaluation: EvaluationConfig, k: int, temperature_name: str, top_p_name: str, k1_advice: str
) -> Iterator[str]:
    """Yields errors in the settings for sampling k responses.

    The last three arguments appear in the messages: how the user writes the temperature, top-p and k=1.
    """
    if evaluation.temperature is not None and evaluation.temperature < 0:
        yield f"{temperature_name} {evaluation.temperature} must not be negative: 0 takes the most likely token"
    if not 0 < evaluation.top_p <= 1:
        yield f"{top_p_name} {evaluation.top_p} must be above 0 and at most 1: 1 samples from all tokens"
    if evaluation.temperature == 0 and k > 1:
        yield f"{temperature_name} 0 gives the same response each time: set {k1_advice}"


def _engine_errors(config: TrialConfig) -> Sequence[str]:
    """Settings that distribute the engine's work. They all need DeepSpeed."""
    engine = config.engine
    errors: list[str] = []
    if engine.ranks < 1:
        errors.append(f"engine.ranks={engine.ranks} must be 1 or more")
    if engine.zero_stage not in range(4):
        errors.append(f"engine.zero_stage={engine.zero_stage} must be 0, 1, 2 or 3")
    distributed_settings = {
        "ranks": engine.ranks != 1,
        "zero_stage": engine.zero_stage != 0,
        "offload": engine.offload.value != "none",
    }
    if engine.backend is not EngineBackend.deepspeed:
        errors += [
            f"engine.{name}={getattr(engine, name)} is DeepSpeed's: set engine.backend=deepspeed, or leave it out"
            for name, differs in distributed_settings.items()
            if differs
        ]
    elif config.algorithm.objective is Objective.dpo:
        errors.append(
            f"engine.backend=deepspeed does not support the pairs of algorithm.objective=dpo: {TORCH_ENGINE_ADVICE}"
        )
    bf16 = engine.dtype is Dtype.bfloat16 or (engine.dtype is Dtype.auto and config.resources.gpus > 0)
    if engine.backend is EngineBackend.deepspeed and engine.zero_stage == 0 and bf16:
        errors.append(
            "engine.zero_stage=0 needs float32, and a GPU trains in bfloat16: set engine.zero_stage to 1, 2 or 3, or "
            "engine.dtype=float32"
        )
    if engine.offload is Offload.optimizer and engine.zero_stage == 0:
        errors.append("engine.offload=optimizer needs ZeRO: set engine.zero_stage to 1, 2 or 3")
    if engine.offload is Offload.all and engine.zero_stage < 3:
        errors.append("engine.offload=all keeps shards of the weights on the host: set engine.zero_stage=3")
    return errors


def _size_errors(config: TrialConfig) -> Sequence[str]:
    """Numbers out of range, and sizes that do not fit each other."""
    positive = {
        "task.concurrency": config.task.concurrency,
        "task.timeout_s": config.task.timeout_s,
        "task.hang_timeout_s": config.task.hang_timeout_s,
        "task.max_turns": config.task.max_turns,
        "task.tool_timeout_s": 1 if config.task.tool_timeout_s is None else config.task.tool_timeout_s,
        "rollout.n": config.rollout.n,
        "rollout.temperature": config.rollout.temperature,
        "rollout.prompts_per_step": config.rollout.prompts_per_step,
        "rollout.refresh_every": 1 if config.rollout.refresh_every is None else config.rollout.refresh_every,
        "rollout.max_response_length": config.rollout.max_response_length,
        "rollout.score_problems": 1 if config.rollout.score_problems is None else config.rollout.score_problems,
        "engine.threads": config.engine.threads,
        "engine.micro_batch_tokens": config.engine.micro_batch_tokens,
        "engine.logit_chunk_tokens": config.engine.logit_chunk_tokens,
        "optim.lr_scale": config.optim.lr_scale,
        "optim.grad_clip": config.optim.grad_clip,
        "trainer.steps": config.trainer.steps,
        "trainer.updates_per_step": config.trainer.updates_per_step,
        "trainer.checkpoint_every": config.trainer.checkpoint_every,
        "evaluation.every": config.evaluation.every,
        "evaluation.max_turns": 1 if config.evaluation.max_turns is None else config.evaluation.max_turns,
        "evaluation.k": config.evaluation.k,
        "evaluation.problems": config.evaluation.problems,
        "model.base.batch_size": config.model.base.batch_size,
        "model.base.warmup_steps": config.model.base.warmup_steps,
        "model.base.threads": config.model.base.threads,
        "model.sft.batch_size": config.model.sft.batch_size,
        "model.sft.lr": config.model.sft.lr,
        "model.sft.warmup_steps": config.model.sft.warmup_steps,
        "model.sft.micro_batch_tokens": config.model.sft.micro_batch_tokens,
        "model.sft.threads": config.model.sft.threads,
        "model.base.lr": config.model.base.lr,
        "model.hidden_size": config.model.hidden_size,
        "model.intermediate_size": config.model.intermediate_size,
        "model.max_positions": config.model.max_positions,
        "model.initializer_range": config.model.initializer_range,
        "model.rope_theta": config.model.rope_theta,
        "model.num_layers": config.model.num_layers,
        "model.num_heads": config.model.num_heads,
        "rollout.max_prompt_length": config.rollout.max_prompt_length,
        "rollout.max_tokens_in_flight": config.rollout.max_tokens_in_flight,
    }
    not_negative = {
        "engine.stored_layers": config.engine.stored_layers,
        "task.retries": config.task.retries,
        "seed": config.seed,
        "model.base_seed": config.model.base_seed,
        "resources.cpus": config.resources.cpus,
        "resources.gpus": config.resources.gpus,
        "optim.warmup_updates": config.optim.warmup_updates,
        "trainer.keep_policy_every": config.trainer.keep_policy_every,
        "optim.weight_decay": config.optim.weight_decay,
        "evaluation.record_problems": config.evaluation.record_problems,
        "model.base.skill_steps": config.model.base.skill_steps,
        "model.base.skill_loss": config.model.base.skill_loss,
        "model.sft.steps": config.model.sft.steps,
        "model.base.habit_steps": config.model.base.habit_steps,
    }
    errors = [f"{name}={value} must be above 0" for name, value in positive.items() if value <= 0]
    errors += [f"{name}={value} must not be negative" for name, value in not_negative.items() if value < 0]
    if not 0 <= config.model.base.direct_share <= 1:
        errors.append(
            f"model.base.direct_share={config.model.base.direct_share} must be between 0 and 1: it is a share"
        )
    power = config.evaluation.average_power
    if power is not None and power < 1:
        errors.append(f"evaluation.average_power={power:g} must be at least 1, or null for no average")
    for name, meaning in (
        ("score_problems", "all"),
        ("final_problems", "all"),
        ("final_k", "no final evaluation"),
        ("last_weights_k", "all"),
    ):
        value = getattr(config.evaluation, name)
        if value is not None and value <= 0:
            errors.append(f"evaluation.{name}={value} must be above 0, or null for {meaning}")
    if config.optim.lr < 0:
        errors.append(f"optim.lr={config.optim.lr} must not be negative: 0 trains nothing and is allowed")
    prompts = config.rollout.prompts_per_step
    updates = config.trainer.updates_per_step
    if updates > 0 and prompts % updates:
        errors.append(
            f"rollout.prompts_per_step={prompts} is not a multiple of trainer.updates_per_step={updates}: "
            "mini-batches are cut by prompt and must be of equal size"
        )
    if config.model.num_heads > 0 and config.model.hidden_size % config.model.num_heads:
        errors.append(
            f"model.hidden_size={config.model.hidden_size} is not a multiple of num_heads={config.model.num_heads}"
        )
    if not 0 <= config.optim.min_lr_ratio <= 1:
        errors.append(f"optim.min_lr_ratio={config.optim.min_lr_ratio} must be between 0 and 1: it is a share of lr")
    for name, beta in (("beta1", config.optim.beta1), ("beta2", config.optim.beta2)):
        if not 0 <= beta < 1:
            errors.append(f"optim.{name}={beta} must be at least 0 and below 1: 0.9 and 0.999 are usual")
    grouped = config.algorithm.baseline in GROUP_BASELINES or config.algorithm.normalize is Normalize.group_std
    if grouped and config.rollout.n < 2:
        errors.append(
            "rollout.n=1 has no group to compare with: set rollout.n to 2 or more, or baseline and normalize to none"
        )
    return errors


def _stop_rule_errors(config: TrialConfig) -> Iterator[str]:
    """Stop rules with a metric that no trial logs, or with a value that is never reached."""
    rules = [("stop_at", config.trainer.stop_at), ("stop_below", config.trainer.stop_below)]
    for name, metric, bound in ((name, *rule) for name, bounds in rules for rule in bounds.items()):
        if metric.startswith(_custom_metric_prefixes(config)):
            continue
        if (unknown := describe_unknown_metric(metric, config.evaluation.k)) is not None:
            yield f"trainer.{name}: {unknown}, so it would never stop there"
        if not math.isfinite(bound):
            yield f"trainer.{name}: {metric} never reaches {bound}: write a number, e.g. 0.95"


def _custom_metric_prefixes(config: TrialConfig) -> tuple[str, ...]:
    """The prefixes of metrics that custom functions may log."""
    custom = {"batch/": config.algorithm.advantage, "actor/": config.algorithm.loss, "method/": config.algorithm.step}
    return tuple(prefix for prefix, name in custom.items() if name is not None)


def _model_errors(model: ModelConfig) -> Iterator[str]:
    """Shapes that cannot be built."""
    for name, value in (("num_kv_heads", model.num_kv_heads), ("vocab_size", model.vocab_size)):
        if value is not None and value <= 0:
            yield f"model.{name}={value} must be above 0, or null"
    if model.num_kv_heads and model.num_heads % model.num_kv_heads:
        yield f"model.num_heads={model.num_heads} is not a multiple of model.num_kv_heads={model.num_kv_heads}"
    if not is_pretrained(model) and model.vocab_size is not None:
        yield "model.vocab_size belongs to a model.path: the toy base has its characters, so leave it null"
    if model.path is not None and model.fetched is not None:
        yield f"model.path={model.path} and model.fetched={model.fetched} name two models: set one of them to null"
    if model.fetched is not None:
        resolve_hub_name(model.fetched, "model.fetched")  # rejects an unknown one
    if not 0 <= model.lora_rank <= 1024:
        yield f"model.lora_rank={model.lora_rank} must be between 0 and 1024: 32 is usual, 0 trains all weights"
    if model.lora_alpha <= 0:
        yield f"model.lora_alpha={model.lora_alpha} must be above 0: 32 is usual"
    if model.sft.steps and not is_pretrained(model):
        yield (
            "model.sft fine-tunes a given model: name it by model.path, or set model.sft.steps=0 "
            "(the toy base is trained by model.base)"
        )


def _machine_errors(config: TrialConfig) -> Iterator[str]:
    """Unknown or contradictory settings for the machine."""
    if config.trainer.deterministic and config.engine.backend is EngineBackend.deepspeed:
        yield (
            "trainer.deterministic=true needs the torch engine, which takes a step twice and compares: "
            "set engine=torch, or trainer.deterministic=false"
        )
    if config.trainer.deterministic and config.engine.fused:
        yield (
            "trainer.deterministic=true does not work with engine.fused=true, whose kernels are chosen anew in each "
            "process: turn one of them off"
        )
    name = config.resources.accelerator
    if name is not None and name not in ACCELERATORS:
        yield f"resources.accelerator={name!r} is not known: use null or one of {', '.join(ACCELERATORS)}"
    if config.engine.attention is Attention.flash and config.engine.dtype is Dtype.float32:
        yield "engine.attention=flash computes in bfloat16 only: set engine.dtype=auto, or engine.attention=sdpa"


# --- validate algorithm -----------------------------------------------------------------------------------------------
# Finds algorithm settings without a meaning, and says what to set instead.


GROUP_BASELINES = frozenset({Baseline.group_mean, Baseline.leave_one_out})


def find_algorithm_errors(config: TrialConfig) -> Iterator[str]:
    """One line per error, the most important first."""
    yield from _dpo_errors(config)
    yield from _custom_function_errors(config.algorithm)
    yield from _critic_errors(config)
    yield from _combination_errors(config.algorithm)
    yield from _zero_variance_errors(config.algorithm)


def _combination_errors(a: AlgorithmConfig) -> Sequence[str]:
    """Why this combination of settings has no meaning, the most important reason first."""
    errors: list[str] = []

    def reject_if(condition: bool, message: str) -> None:
        if condition:
            errors.append(message)

    clipped = a.clip_ratio_low is not None or a.clip_ratio_high is not None
    filtering = not (a.keep_all_correct and a.keep_all_wrong)
    reject_if(
        a.ratio is Ratio.none and clipped,
        "algorithm.clip_ratio_low/high bound a ratio, but algorithm.ratio is none: "
        "set algorithm.ratio=token, or both bounds to null",
    )
    reject_if(
        a.loss is None and (a.clip_ratio_low is None) != (a.clip_ratio_high is None),
        "algorithm.clip_ratio_low and clip_ratio_high go together: set both or neither (null)",
    )
    reject_if(
        a.clip_ratio_low is not None and not 0 < a.clip_ratio_low < 1,
        "algorithm.clip_ratio_low must be between 0 and 1: 0.2 is usual",
    )
    reject_if(
        a.clip_ratio_high is not None and a.clip_ratio_high <= 0,
        "algorithm.clip_ratio_high must be above 0: 0.2 is usual, 0.28 is clip-higher",
    )
    reject_if(
        a.loss is None and a.clip_ratio_c is not None and not clipped,
        "algorithm.clip_ratio_c (dual clip) needs clip bounds: set algorithm.clip_ratio_low and clip_ratio_high, "
        "or clip_ratio_c=null",
    )
    reject_if(
        a.clip_ratio_c is not None and a.clip_ratio_c <= 1,
        "algorithm.clip_ratio_c must be above 1: 3.0 is usual",
    )
    reject_if(
        a.normalize is Normalize.group_std and a.baseline not in GROUP_BASELINES and not _drops_zero_variance(a),
        "algorithm.normalize=group_std divides by zero on groups of equal rewards: set algorithm.baseline=group_mean, "
        "or drop those groups with keep_all_correct=false keep_all_wrong=false",
    )
    reject_if(
        a.normalize in (Normalize.batch_std, Normalize.reward_std) and a.baseline is Baseline.none,
        f"algorithm.normalize={a.normalize} needs a baseline (a step of equal rewards would divide by zero): "
        "set algorithm.baseline=group_mean or batch_mean",
    )
    reject_if(
        a.normalize is Normalize.group_mean and a.reward is not Reward.zero_one,
        f"algorithm.normalize=group_mean divides by the share of correct responses, which the mean of "
        f"algorithm.reward={a.reward} is not: set algorithm.reward=zero_one",
    )
    reject_if(
        a.normalize is Normalize.group_mean and a.baseline is Baseline.batch_mean,
        "algorithm.normalize=group_mean divides by zero on groups without a correct response: "
        "set algorithm.baseline=group_mean or none",
    )
    reject_if(
        a.random_removal and filtering,
        "algorithm.random_removal is the control for filtering and removes as many groups itself: "
        "set keep_all_correct=true keep_all_wrong=true",
    )
    reject_if(
        a.rejected is Rejected.zero_advantage and a.denominator is Denominator.kept,
        "algorithm.rejected=zero_advantage keeps rejected samples in the loss: set algorithm.denominator=all",
    )
    reject_if(
        a.sign is not Sign.both and a.baseline is not Baseline.none,
        f"algorithm.sign={a.sign} trains on {'correct' if a.sign is Sign.positive else 'wrong'} samples only, "
        "for which a baseline has no contrast: set algorithm.baseline=none",
    )
    reject_if(
        a.sign is Sign.negative and a.reward is not Reward.pm1,
        "algorithm.sign=negative trains on wrong samples only, each of which is worth -1: set algorithm.reward=pm1",
    )
    reject_if(
        (a.reward is Reward.weighted) != (a.positive_weight is not None),
        "algorithm.positive_weight (lambda) belongs to algorithm.reward=weighted: set both or neither. "
        "With task.reward, set algorithm.reward yourself: it is score by default",
    )
    reject_if(
        a.random_reward is not None and not 0 <= a.random_reward <= 1,
        "algorithm.random_reward must be a probability from 0 to 1: 0.5 is usual, null gives the true rewards",
    )
    reject_if(
        a.positive_weight is not None and a.positive_weight <= 0,
        "algorithm.positive_weight must be above 0",
    )
    reject_if(
        a.tis_clip is not None and a.tis_clip <= 0,
        "algorithm.tis_clip must be above 0: 2.0 is usual, null switches it off",
    )
    reject_if(
        a.sign is Sign.positive and a.normalize is Normalize.whiten,
        "algorithm.normalize=whiten subtracts a mean, and algorithm.sign=positive trains on correct samples only, for "
        "which that has no contrast: set algorithm.normalize=none",
    )
    reject_if(
        a.kl_loss_type is KlLossType.k1 and a.kl_loss_coef > 0,
        "algorithm.kl_loss_type=k1 has no effect, because its mean gradient is zero: set it to k2, whose "
        "gradient is that of the KL, or to k3, the default",
    )
    reject_if(a.std_epsilon <= 0, "algorithm.std_epsilon must be above 0: 1e-6 is usual")
    reject_if(
        a.std_epsilon != AlgorithmConfig.std_epsilon and a.normalize in (Normalize.none, Normalize.whiten),
        f"algorithm.std_epsilon has no effect with algorithm.normalize={a.normalize}: leave it out",
    )
    reject_if(a.kl_loss_coef < 0, "algorithm.kl_loss_coef must not be negative: 0 switches the KL loss off")
    reject_if(a.kl_reward_coef < 0, "algorithm.kl_reward_coef must not be negative: 0 switches the KL penalty off")
    reject_if(
        a.kl_reward_coef > 0 and a.normalize is Normalize.group_mean,
        "algorithm.normalize=group_mean divides by the share of correct responses, which a reward less a KL penalty is "
        "not: set algorithm.kl_reward_coef=0",
    )
    reject_if(
        a.kl_reward_coef > 0 and a.zero_variance_weight is not None,
        "algorithm.zero_variance_weight is for groups of equal rewards, and the KL penalty leaves none: set "
        "algorithm.kl_reward_coef=0, or zero_variance_weight=null",
    )
    reject_if(a.entropy_coeff < 0, "algorithm.entropy_coeff must not be negative: 0 switches the bonus off")
    return errors


def _custom_function_errors(a: AlgorithmConfig) -> Iterator[str]:
    """Settings without effect next to a custom advantage or loss.

    Its own parameters are checked when it is imported.
    """
    for name, params in {"advantage": a.advantage_params, "loss": a.loss_params, "step": a.step_params}.items():
        if params and getattr(a, name) is None:
            yield f"algorithm.{name}_params has no effect: set algorithm.{name}=module:function, too"
    if a.loss is not None and a.ratio is not Ratio.token:
        yield f"algorithm.ratio={a.ratio} has no effect with algorithm.loss={a.loss}: set algorithm.ratio=token"
    replaced = {
        f"baseline={a.baseline}": a.baseline is not Baseline.none,
        f"normalize={a.normalize}": a.normalize not in (Normalize.none, Normalize.whiten),
    }
    for override, differs in replaced.items():
        if a.advantage is not None and differs:
            yield (
                f"algorithm.advantage={a.advantage} takes the place of algorithm.{override}: "
                "set algorithm.baseline=none algorithm.normalize=none (algorithm=reinforce has both)"
            )


def _zero_variance_errors(a: AlgorithmConfig) -> Iterator[str]:
    """Errors in settings for dynamic sampling, and for training on zero-variance groups."""
    filtering = not (a.keep_all_correct and a.keep_all_wrong)
    if (a.rejected is Rejected.resample) != (a.resample_rounds is not None):
        yield (
            "algorithm.resample_rounds belongs to algorithm.rejected=resample: "
            "set both (algorithm=dapo does), or rejected=drop and resample_rounds=null. To switch dynamic sampling "
            "off, also set keep_all_correct=true and keep_all_wrong=true"
        )
    if a.resample_rounds is not None and a.resample_rounds <= 0:
        yield "algorithm.resample_rounds must be above 0: 10 is usual"
    if a.rejected is Rejected.resample and not filtering:
        yield (
            "algorithm.rejected=resample replaces groups that the filter rejects, but it rejects none: "
            "set keep_all_correct=false, keep_all_wrong=false or both"
        )
    if a.rejected is Rejected.resample and a.denominator is Denominator.all:
        yield (
            "algorithm.rejected=resample replaces rejected samples, and algorithm.denominator=all would count both: "
            "set algorithm.denominator=kept"
        )
    if a.zero_variance_weight is None:
        return
    if a.zero_variance_weight <= 0:
        yield "algorithm.zero_variance_weight must be above 0: 0.1 is usual, null switches it off"
    if a.baseline not in GROUP_BASELINES:
        yield (
            "algorithm.zero_variance_weight is for groups to which a group's baseline gives no gradient: "
            "set algorithm.baseline=group_mean, or zero_variance_weight=null"
        )
    if _drops_zero_variance(a) or a.rejected is Rejected.zero_advantage:
        yield (
            "algorithm.zero_variance_weight trains on zero-variance groups, which the filter rejects: "
            "set keep_all_correct=true or keep_all_wrong=true, with algorithm.rejected=drop"
        )
    if a.reward is Reward.score:
        yield "algorithm.zero_variance_weight needs groups that are right or wrong: set algorithm.reward=pm1"


def _dpo_errors(config: TrialConfig) -> Iterator[str]:
    """Errors with DPO, which compares two responses of a group.

    It has no advantage, no ratio to the old policy and no KL term.
    """
    a = config.algorithm
    if (a.objective is Objective.dpo) != (a.dpo_beta is not None):
        yield "algorithm.dpo_beta belongs to algorithm.objective=dpo: set both (algorithm=dpo does) or neither"
    if a.objective is not Objective.dpo:
        return
    if a.dpo_beta is not None and a.dpo_beta <= 0:
        yield "algorithm.dpo_beta must be above 0: 0.1 is usual"
    if config.trainer.shuffle_responses:
        yield "trainer.shuffle_responses=true would separate the two responses that DPO compares: set it to false"
    required = {
        "keep_all_correct": True,  # a zero-variance group never has a pair
        "keep_all_wrong": True,
        "random_removal": False,
        "rejected": Rejected.drop,
        "baseline": Baseline.none,
        "normalize": Normalize.none,
        "sign": Sign.both,
        "ratio": Ratio.none,
        "clip_ratio_low": None,
        "clip_ratio_high": None,
        "clip_ratio_c": None,
        "loss_agg_mode": LossAggMode.seq_mean_token_sum,
        "denominator": Denominator.kept,
        "kl_loss_coef": 0.0,
        "kl_reward_coef": 0.0,
        "entropy_coeff": 0.0,
        "tis_clip": None,
        "zero_variance_weight": None,
        "advantage": None,
        "loss": None,
    }
    for name, value in required.items():
        if (actual := getattr(a, name)) != value:
            yield (
                f"algorithm.{name}={_format_override_value(actual)} means nothing with algorithm.objective=dpo: "
                f"set algorithm.{name}={_format_override_value(value)}, as algorithm=dpo does"
            )
    if config.rollout.n < 2:
        yield "rollout.n=1 leaves algorithm.objective=dpo no two responses to compare: set rollout.n to 2 or more"


# Includes the other settings that are rejected without DeepSpeed.
TORCH_ENGINE_ADVICE = (
    "set engine=torch, engine.ranks=1, engine.zero_stage=0 and engine.offload=none, or leave the variant out"
)


def _critic_errors(config: TrialConfig) -> Iterator[str]:
    """What PPO's critic needs, and settings without a meaning with or without it."""
    a = config.algorithm
    needed = {"gamma": a.gamma, "gae_lambda": a.gae_lambda, "critic_lr_scale": a.critic_lr_scale}
    if a.baseline is not Baseline.critic:
        for name, value in {**needed, "value_clip": a.value_clip}.items():
            if value is not None:
                yield f"algorithm.{name} belongs to algorithm.baseline=critic: set algorithm.{name}=null"
        return
    for name, value in needed.items():
        if value is None:
            yield f"algorithm.{name}=null, but algorithm.baseline=critic needs it: algorithm=ppo sets it"
    for name, value in {"gamma": a.gamma, "gae_lambda": a.gae_lambda}.items():
        if value is not None and not 0 <= value <= 1:
            yield f"algorithm.{name} must be between 0 and 1: 1 is the paper's"
    for name, value in {"critic_lr_scale": a.critic_lr_scale, "value_clip": a.value_clip}.items():
        if value is not None and value <= 0:
            yield f"algorithm.{name} must be above 0"
    if a.normalize not in (Normalize.whiten, Normalize.none):
        yield (
            f"algorithm.normalize={a.normalize} is over responses, but a critic gives each token its own advantage: "
            "set algorithm.normalize=whiten or none"
        )
    if a.rejected is Rejected.zero_advantage:
        yield (
            "algorithm.rejected=zero_advantage leaves open what a critic learns from rejected samples: "
            "set algorithm.rejected=drop"
        )
    if config.engine.backend is not EngineBackend.torch:
        yield f"engine.backend={config.engine.backend} trains no critic (algorithm.baseline): {TORCH_ENGINE_ADVICE}"


def _format_override_value(value: Any) -> str:
    """The value as an override writes it."""
    if value is None or isinstance(value, bool):
        return {None: "null", True: "true", False: "false"}[value]
    return str(value)


def _drops_zero_variance(a: AlgorithmConfig) -> bool:
    return not a.keep_all_correct and not a.keep_all_wrong
