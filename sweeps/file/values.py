"""Checks the values of a sweep file's keys, and converts numbers, times, prices and addresses."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from minrl.core import keys
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.values import parse_scalar

MAX_MAGNITUDE = 1e12
DEFAULT_RETRIES = 3
MAX_RETRIES = 100
MAX_TRIALS = 10_000
SECONDS_PER_UNIT = {"hours": 3600.0, "minutes": 60.0, "seconds": 1.0}
TIME_UNITS = {"h": "hours", "min": "minutes", "s": "seconds"}
MAX_TAGS_LENGTH = 4000  # characters; one tag in MLflow records them all
VALID_VALUE_HINTS = {  # key: description of valid values, with an example
    "scale": "the name of a preset, e.g. scale: tiny",
    "variants": "a mapping of labels to overrides, e.g. variants: {grpo: [algorithm=grpo]}",
    "overrides": "a list of overrides, e.g. [algorithm=grpo, optim.lr=1e-4]",
    "seeds": "a list of whole numbers from 0 on, e.g. seeds: [0, 1, 2]",
    "axes": "a mapping of settings to lists of values, e.g. axes: {rollout.n: [4, 8]}",
    "resources": "a mapping, e.g. resources: {cpus: 2}",
    "concurrency": f"a whole number from 1 on, {MAX_TRIALS:,} at most",
    "stop": "a mapping of metrics to limits, e.g. stop: {reward/accuracy: 0.95, rollout/entropy: < 0.01}",
    "budget": "a time, e.g. budget: 2 h",
    "grace": "a time, e.g. grace: 90 s",
    "retries": f"a whole number from 0 to {MAX_RETRIES}, e.g. {DEFAULT_RETRIES}",
    "tags": "a mapping of names to texts, e.g. tags: {project: rlvr}",
    "upload": "a list with logs, code or both, e.g. upload: [logs, code]",
    "priority": "a list of variants, e.g. priority: [grpo]",
    "price": "an amount for a GPU and an hour, e.g. price: 2.50 EUR",
    "notify": "the address of a webhook, https://... (commands are for `minrl sweep --notify`)",
    "tuned": "what `minrl tune` writes, e.g. tuned: {over: {optim.lr_scale: [0.333, 1, 3]}, seeds: [1000, 1001]}",
}


def require_valid_value(is_valid: bool, key: str, value: Any, label: str | None = None) -> None:
    """Raises `ConfigError` unless the value of `key` is valid. `label` is a more precise name for the error message."""
    if not is_valid:
        raise ConfigError(f"{label or key} must be {VALID_VALUE_HINTS[key]}, not {value!r}")


@dataclass(frozen=True)
class GpuPrice:
    """The price of a GPU hour."""

    amount: float
    currency: str

    def format_cost(self, hours: float) -> str:
        """Formats the cost of these GPU-hours, as in ``1,040 EUR``. Amounts below 100 have cents."""
        cost = self.amount * hours
        return f"{cost:,.{0 if cost >= 100 else 2}f} {self.currency}"


def parse_number_mapping(value: Any, key: str, known: tuple[str, ...]) -> dict[str, float]:
    require_valid_value(value is None or isinstance(value, dict), key, value)
    for name, number in (value or {}).items():
        if name not in known:
            raise ConfigError(f"{key}: unknown key {name!r}{did_you_mean(name, known)}; known: {', '.join(known)}")
        if not is_bounded_number(number) or number < 0:
            raise ConfigError(f"{key}.{name} must be a number from 0 on, e.g. 1.5, not {number!r}")
    return {name: float(number) for name, number in (value or {}).items()}


def parse_tags(value: Any) -> dict[str, str]:
    require_valid_value(value is None or isinstance(value, dict), "tags", value)
    tags = {}
    for name, text in (value or {}).items():
        if not isinstance(name, str) or keys.mlflow_safe_name(name) != name or name.startswith("."):
            raise ConfigError(f"tags: {name!r} is not a valid name: use ASCII letters, digits, spaces and _ . -")
        if keys.is_reserved_tag(name):
            raise ConfigError(f"tags: minrl or MLflow sets {name!r}: choose another name")
        if type(text) not in (str, int):  # YAML would turn 1.10 into 1.1, and no into False
            raise ConfigError(f"tags.{name} must be a text, not {text!r}: put it in quotes")
        tags[name] = str(text)
    if len(json.dumps(tags)) > MAX_TAGS_LENGTH:
        raise ConfigError(f"tags have over {MAX_TAGS_LENGTH} characters: use `minrl note` for long texts")
    return tags


def parse_upload(value: Any) -> tuple[str, ...]:
    kinds = [] if value is None else value
    require_valid_value(isinstance(kinds, list) and all(kind in ("logs", "code") for kind in kinds), "upload", value)
    return tuple(kinds)


def is_bounded_number(value: Any) -> bool:
    """Whether it is a number of reasonable size. Whole numbers can be too large for a float."""
    return isinstance(value, int | float) and not isinstance(value, bool) and abs(value) <= MAX_MAGNITUDE


def parse_int_in_range(value: Any, key: str, minimum: int, maximum: int) -> int:
    require_valid_value(type(value) is int and minimum <= value <= maximum, key, value)
    return int(value)


def parse_price(value: Any) -> GpuPrice | None:
    if value is None:
        return None
    match = re.fullmatch(r"(\d{1,9}(?:\.\d{1,9})?) ([^\W\d_]{1,9}|[$€£¥])", value) if isinstance(value, str) else None
    require_valid_value(match is not None, "price", value)
    assert match is not None
    return GpuPrice(float(match[1]), match[2])


def parse_webhook_url(value: Any) -> str | None:
    """The address of a webhook. Commands are rejected, because a sweep file may come from someone else."""
    require_valid_value(
        value is None or (isinstance(value, str) and bool(re.match(r"https?://[^/\s]", value))), "notify", value
    )
    return None if value is None else str(value)


@dataclass(frozen=True)
class StopRules:
    """Ends trials early, as soon as a metric reaches a value or falls below one."""

    at_least: Mapping[str, float] = field(default_factory=dict)
    below: Mapping[str, float] = field(default_factory=dict)

    @property
    def settings(self) -> list[str]:
        """The same rules as overrides of a trial's configuration."""
        by_setting = {"stop_at": self.at_least, "stop_below": self.below}
        return [
            f"trainer.{name}.{metric}={bound}" for name, rules in by_setting.items() for metric, bound in rules.items()
        ]


def parse_stop_rules(value: Any) -> StopRules:
    """Reads limits of metrics: ``0.95`` is a value to reach, ``< 0.01`` is one to fall below."""
    require_valid_value(value is None or isinstance(value, dict), "stop", value)
    at_least: dict[str, float] = {}
    below: dict[str, float] = {}
    for metric, bound in (value or {}).items():
        is_lower_limit = isinstance(bound, str) and bound.startswith("<")
        number: Any = parse_scalar(bound[1:].strip()) if is_lower_limit else bound
        if not is_bounded_number(number):
            raise ConfigError(
                f"stop: {metric} must be a number to reach, e.g. 0.95, or to fall below, e.g. < 0.01, not {bound!r}"
            )
        if is_lower_limit:
            below[metric] = float(number)
        else:
            at_least[metric] = float(number)
    return StopRules(at_least, below)


def parse_duration(value: Any, key: str) -> float | None:
    """Converts ``90 s``, ``30 min``, ``2 h``, or a mapping such as {hours: 1, minutes: 30}, to seconds."""
    if value is None:
        return None
    if isinstance(value, str) and (match := re.fullmatch(r"(\S+) (h|min|s)", value)):
        value = {TIME_UNITS[match[2]]: parse_scalar(match[1])}
    require_valid_value(isinstance(value, dict), key, value)
    seconds = sum(
        SECONDS_PER_UNIT[unit] * number
        for unit, number in parse_number_mapping(value, key, tuple(SECONDS_PER_UNIT)).items()
    )
    if seconds <= 0:
        raise ConfigError(f"{key} must be above 0")
    return seconds


@dataclass(frozen=True)
class TuningRecord:
    """How `minrl tune` chose the settings of a sweep.

    Attributes:
        over: The values that it tried for each setting.
        seeds: The seeds of the tuning trials. The tuned sweep must not use them.
        cost: The number of trials, their generated tokens and their seconds.
    """

    over: Mapping[str, Sequence[Any]]
    seeds: Sequence[int]
    cost: Mapping[str, float] = field(default_factory=dict)

    def to_dict(self) -> dict[str, Any]:
        """Returns the record in the form that the sweep file and plan.json store."""
        over = {key: list(values) for key, values in self.over.items()}
        return {"over": over, "seeds": list(self.seeds), "cost": dict(self.cost)}


def parse_tuning_record(value: Any) -> TuningRecord | None:
    if value is None:
        return None
    has_valid_keys = isinstance(value, dict) and {"over", "seeds"} <= value.keys() <= {"over", "seeds", "cost"}
    require_valid_value(
        has_valid_keys
        and isinstance(value["over"], dict)
        and all(isinstance(values, list) for values in (*value["over"].values(), value["seeds"]))
        and all(type(seed) is int for seed in value["seeds"])
        and isinstance(value.get("cost", {}), dict),
        "tuned",
        value,
    )
    return TuningRecord(**value)
