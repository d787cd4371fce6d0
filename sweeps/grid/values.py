"""Converts the values of a sweep file, such as times and prices, once they fit its schema."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.values import parse_scalar
from minrl.records.plan import StoredTuning

MAX_MAGNITUDE = 1e12
DEFAULT_RETRIES = 3
MAX_RETRIES = 100
MAX_TRIALS = 10_000
MAX_EVALUATIONS = 100  # named ones of a sweep
SECONDS_PER_UNIT = {"hours": 3600.0, "minutes": 60.0, "seconds": 1.0}
TIME_UNITS = {"h": "hours", "min": "minutes", "s": "seconds"}
MAX_TAGS_LENGTH = 4000  # characters; one tag in MLflow records them all


@dataclass(frozen=True)
class GpuPrice:
    """The price of a GPU hour."""

    amount: float
    currency: str

    def format_cost(self, hours: float) -> str:
        """Formats the cost of these GPU-hours, as in ``1,040 EUR``. Amounts below 100 have cents."""
        cost = self.amount * hours
        return f"{cost:,.{0 if cost >= 100 else 2}f} {self.currency}"


def parse_number_mapping(value: Any) -> dict[str, float]:
    return {name: float(number) for name, number in (value or {}).items()}


def parse_tags(value: Any) -> dict[str, str]:
    tags = {}
    for name, text in (value or {}).items():
        if not isinstance(name, str) or keys.mlflow_safe_name(name) != name or name.startswith("."):
            raise ConfigError(f"tags: {name!r} is not a valid name: use ASCII letters, digits, spaces and _ . -")
        if keys.is_reserved_tag(name):
            raise ConfigError(f"tags: minrl or MLflow sets {name!r}: choose another name")
        tags[name] = str(text)
    if len(json.dumps(tags)) > MAX_TAGS_LENGTH:
        raise ConfigError(f"tags have over {MAX_TAGS_LENGTH} characters: use `minrl note` for long texts")
    return tags


def is_bounded_number(value: Any) -> bool:
    """Whether it is a number of reasonable size. Whole numbers can be too large for a float."""
    return isinstance(value, int | float) and not isinstance(value, bool) and abs(value) <= MAX_MAGNITUDE


def parse_price(value: Any) -> GpuPrice | None:
    if value is None:
        return None
    amount, currency = value.split()
    return GpuPrice(float(amount), currency)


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
    if isinstance(value, str):
        amount, unit = value.split()
        if not is_bounded_number(parse_scalar(amount)):
            raise ConfigError(f"{key} must be a time, e.g. {key}: 1.5 {unit}, not {value!r}")
        value = {TIME_UNITS[unit]: parse_scalar(amount)}
    seconds = sum(SECONDS_PER_UNIT[unit] * number for unit, number in parse_number_mapping(value).items())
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
        variants: The settings of each variant as it wrote them. None if an earlier release has not recorded them.
    """

    over: Mapping[str, Sequence[Any]]
    seeds: Sequence[int]
    cost: Mapping[str, float] = field(default_factory=dict)
    variants: Mapping[str, Sequence[str]] | None = None

    def for_variants(self, variants: Mapping[str, Sequence[str]]) -> TuningRecord:
        """The record with those of `variants` that are as they were tuned. Added or edited ones are not tuned."""
        if self.variants is None:
            return self
        tuned = list(map(sorted, self.variants.values()))
        return replace(self, variants={label: own for label, own in variants.items() if sorted(own) in tuned})

    def to_dict(self) -> StoredTuning:
        """Returns the record in the form that the sweep file and plan.json store."""
        over = {key: list(values) for key, values in self.over.items()}
        record: StoredTuning = {"over": over, "seeds": list(self.seeds), "cost": dict(self.cost)}
        if self.variants is not None:
            record["variants"] = {label: list(map(str, own)) for label, own in self.variants.items()}
        return record


def parse_tuning_record(value: Any) -> TuningRecord | None:
    return None if value is None else TuningRecord(**value)
