"""Checks a trial's configuration where more than one field matters.

A combination is rejected if it has no meaning, not if it is unwise: ablations need unwise combinations.
"""

import math
from collections.abc import Iterator, Sequence
from dataclasses import fields, is_dataclass
from typing import Any

from minrl.config.accelerators import ACCELERATORS
from minrl.config.algorithm_rules import GROUP_BASELINES, find_algorithm_errors
from minrl.config.choices import (
    OPTIMIZERS,
    Attention,
    Dtype,
    EngineBackend,
    GeneratorBackend,
    Normalize,
    Offload,
)
from minrl.config.metrics import describe_unknown_metric
from minrl.config.model import RESERVED_MODEL_NAMES, parse_variant_at_step
from minrl.config.schema import (
    EvaluationConfig,
    ModelConfig,
    TrialConfig,
    is_pretrained,
)
from minrl.core.errors import ConfigError, did_you_mean

MAX_VALUE = 2**31 - 1  # of counts; some parts of torch accept no more
MAX_VALUE_BY_NAME = {  # by the last part of a key
    **{"threads": 1024, "seed": 2**63 - 1, "base_seed": 2**63 - 1},
    **{"lr": 1e30, "grad_clip": 1e30},  # float32 still holds them
}


def validate_config(config: TrialConfig) -> None:
    """Raises `ConfigError` for values and combinations without a meaning. The message says what to set instead."""
    errors = (
        *_overflow_errors(config),
        *find_algorithm_errors(config),
        *_size_errors(config),
        *_stop_rule_errors(config),
        *_rollout_errors(config),
        *_model_errors(config.model),
        *_machine_errors(config),
        *_engine_errors(config),
        *_method_errors(config),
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


def _rollout_errors(config: TrialConfig) -> Iterator[str]:
    """Settings for vLLM without vLLM, and invalid shares of memory."""
    if config.rollout.backend is not GeneratorBackend.vllm and config.rollout.sleep:
        yield "rollout.sleep is for vLLM, whose weights are a copy: set rollout=vllm, or rollout.sleep=false"
    max_k = max(config.evaluation.k, config.evaluation.final_k or 1)
    k1_advice = "evaluation.k=1 and evaluation.final_k=1"
    yield from find_sampling_errors(config.evaluation, max_k, "evaluation.temperature", "evaluation.top_p", k1_advice)
    limit = config.evaluation.max_response_length
    if limit is not None and limit < 1:
        yield f"evaluation.max_response_length={limit} must be 1 or more, or null for the limit of training"
    expected = config.rollout.expected_response_length
    if expected is not None and expected < 1:
        yield f"rollout.expected_response_length={expected} must be 1 or more, or null"
    share = config.rollout.gpu_memory_utilization
    if share is not None and not 0 < share < 1:
        yield (
            f"rollout.gpu_memory_utilization={share} must be between 0 and 1, or null: it is the share of the GPU's "
            "memory that vLLM takes"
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
    if evaluation.top_k < 0:
        yield f"evaluation.top_k={evaluation.top_k} must not be negative: 0 samples from all tokens"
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
        "trainer.record_groups": config.trainer.record_groups,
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
    scored = config.rollout.score_problems
    if isinstance(scored, float) and not scored < 1:
        errors.append(f"rollout.score_problems={scored} must be a whole number, a share below 1, or null for all")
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
    if model.num_kv_heads is not None and model.num_kv_heads <= 0:
        yield f"model.num_kv_heads={model.num_kv_heads} must be above 0, or null"
    if model.num_kv_heads and model.num_heads % model.num_kv_heads:
        yield f"model.num_heads={model.num_heads} is not a multiple of model.num_kv_heads={model.num_kv_heads}"
    if not 0 <= model.lora_rank <= 1024:
        yield f"model.lora_rank={model.lora_rank} must be between 0 and 1024: 32 is usual, 0 trains all weights"
    if model.lora_alpha <= 0:
        yield f"model.lora_alpha={model.lora_alpha} must be above 0: 32 is usual"
    if model.sft.steps and not is_pretrained(model):
        yield (
            "model.sft fine-tunes a given model: name it by model.path, or set model.sft.steps=0 "
            "(the toy base is trained by model.base)"
        )


def _method_errors(config: TrialConfig) -> Iterator[str]:
    """Yields one message for each error in the optimizer, `trainer.start_from` and `model.others`."""
    optimizer, start = config.optim.optimizer, config.trainer.start_from
    if optimizer not in OPTIMIZERS and ":" not in optimizer:
        yield (
            f"unknown optim.optimizer={optimizer}{did_you_mean(optimizer.lower(), OPTIMIZERS)}: write one of "
            f"{', '.join(OPTIMIZERS)}, or module:function"
        )
    if optimizer != "adamw" and config.engine.backend is EngineBackend.deepspeed:
        yield (
            f"optim.optimizer={optimizer} is not supported with DeepSpeed, whose shards and checkpoints are AdamW's: "
            "set engine=torch, or optim.optimizer=adamw"
        )
    for name in config.optim.optimizer_params.keys() & {"lr", "weight_decay", "beta1", "beta2"}:
        yield f"optim.optimizer_params.{name} would hide a setting: write optim.{name}"
    if start is not None and parse_variant_at_step(start) is None:
        yield f"trainer.start_from={start} must name a variant and one of its steps, as in grpo@20"
    for name, path in config.model.others.items():
        if name in RESERVED_MODEL_NAMES:
            yield f"model.others.{name}: a step function has a model of this name already, so choose another"
        if not isinstance(path, str) or not path:
            yield f"model.others.{name}={path} must be a folder, a name on the Hugging Face Hub, or VARIANT@STEP"
        if config.algorithm.step is None:
            yield f"model.others.{name} has no effect: only a function in algorithm.step can use it, so set that, too"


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
