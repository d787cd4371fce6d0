"""Ends a trial before its last step if a metric reaches its target or falls below its bound, or the user stops it."""

import math
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from minrl.config import TrainerConfig
from minrl.core.errors import ConfigError
from minrl.records.directory import LifecycleState
from minrl.records.stop_request import format_stop_rule, read_stop_request

# In steps 0 and 1, these metrics are those of the base model, because step 1 samples before its first update.
BASE_METRIC_PREFIXES = ("val/", "rollout/", "reward/", "group/", "verify/", "response_length/")


@dataclass(frozen=True)
class EarlyStop:
    """The state in which a trial ends, and the reason in one line."""

    state: LifecycleState
    reason: str


def find_early_stop(metrics: Mapping[str, float], config: TrainerConfig, trial: Path) -> EarlyStop | None:
    """The end of a trial after a step with these metrics; None if it continues.

    Targets are checked first, then bounds, then the user's request.
    """
    for key, bound in config.stop_at.items():
        if metrics.get(key, -math.inf) >= bound:
            return EarlyStop(LifecycleState.done, f"stop_at: {key} reached {bound}")
    for key, bound in config.stop_below.items():
        if metrics.get(key, math.inf) < bound:
            return EarlyStop(LifecycleState.stopped, format_stop_rule(key, bound))
    reason = read_stop_request(trial)
    return None if reason is None else EarlyStop(LifecycleState.stopped, reason)


def check_stop_rules_not_yet_met(step: int, metrics: Mapping[str, float], config: TrainerConfig) -> None:
    """Raises `ConfigError` for a rule that the base model already fulfils, because it would end the trial at once.

    `metrics` are those of the evaluation at step 0, or only those of the training step.
    """
    if step > 1:
        return
    untrained = {key: value for key, value in metrics.items() if key.startswith(BASE_METRIC_PREFIXES)}
    for key, bound in config.stop_at.items():
        if untrained.get(key, -math.inf) >= bound:
            raise ConfigError(
                f"stop: {key} is {untrained[key]:.4g} before training, so it already reaches {bound:g}: write a larger "
                f"number, or `{key}: < {bound:g}` to stop when it falls below"
            )
    for key, bound in config.stop_below.items():
        if untrained.get(key, math.inf) < bound:
            raise ConfigError(
                f"stop: {key} is {untrained[key]:.4g} before training, so it is already below {bound:g}: write a "
                "smaller number"
            )
