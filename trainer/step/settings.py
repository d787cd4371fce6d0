"""What one call of a step function may change of the algorithm's settings, and the learning rate of each update."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import replace
from enum import StrEnum
from typing import Any

from minrl.config import AlgorithmConfig, TrialConfig
from minrl.config.algorithm_rules import find_algorithm_errors
from minrl.config.choices import Schedule
from minrl.core.errors import ConfigError, did_you_mean
from minrl.trainer.step.response import require_finite_float

ASSIGN_SETTINGS = (
    "baseline",
    "normalize",
    "std_epsilon",
    "sign",
    "keep_all_correct",
    "keep_all_wrong",
    "random_removal",
    "kl_reward_coef",
    "zero_variance_weight",
    "gamma",
    "gae_lambda",
    "advantage_params",
)
UPDATE_SETTINGS = (
    "ratio",
    "clip_ratio_low",
    "clip_ratio_high",
    "clip_ratio_c",
    "loss_agg_mode",
    "denominator",
    "kl_loss_type",
    "kl_loss_coef",
    "entropy_coeff",
    "tis_clip",
    "dpo_beta",
    "value_clip",
    "loss_params",
)


def override_algorithm(config: TrialConfig, settings: Mapping[str, Any], allowed: Sequence[str]) -> AlgorithmConfig:
    """Returns `config.algorithm` with `settings` applied.

    Raises `ConfigError` for a setting that is not `allowed`, and for an invalid combination.
    """
    if not settings:
        return config.algorithm
    for name in settings:
        if name not in allowed:
            is_known = hasattr(config.algorithm, name)
            fault = (
                f"{name} cannot be set here" if is_known else f"unknown setting {name!r}{did_you_mean(name, allowed)}"
            )
            raise ConfigError(f"{fault}; this call takes {', '.join(allowed)}")
    values = {
        name: _convert_setting_value(name, value, getattr(config.algorithm, name)) for name, value in settings.items()
    }
    algorithm = replace(config.algorithm, **values)
    error = next(find_algorithm_errors(replace(config, algorithm=algorithm)), None)
    if error is not None:
        raise ConfigError(error)
    return algorithm


def _convert_setting_value(name: str, value: Any, configured: Any) -> Any:
    if isinstance(configured, StrEnum):
        if value not in (choices := list(map(str, type(configured)))):
            raise ConfigError(f"{name}={value!r} must be one of {', '.join(choices)}")
        return type(configured)(value)
    if isinstance(configured, dict):
        return {**configured, **value}
    if isinstance(configured, bool):
        if isinstance(value, str):
            raise ConfigError(f"{name}={value!r} must be True or False")
        return bool(value)
    return None if value is None and not name.endswith(("coef", "coeff")) else require_finite_float(value, name)


def scheduled_learning_rate(config: TrialConfig, update: int) -> float:
    """The learning rate of update 0, 1, ...: linear warm-up, then `optim.schedule`.

    It depends only on the update's number. The decays are those of transformers.
    """
    optim = config.optim
    if update < optim.warmup_updates:
        return optim.lr * optim.lr_scale * min(1.0, (update + 1) / optim.warmup_updates)
    if optim.schedule is Schedule.constant:
        return optim.lr * optim.lr_scale
    total_updates = config.trainer.steps * config.trainer.updates_per_step
    progress = min(1.0, (update - optim.warmup_updates) / max(1, total_updates - optim.warmup_updates))
    decay = 1 - progress if optim.schedule is Schedule.linear else (1 + math.cos(math.pi * progress)) / 2
    return optim.lr * optim.lr_scale * (optim.min_lr_ratio + (1 - optim.min_lr_ratio) * decay)
