"""Keeps a variant's settings for training from changing how it is evaluated.

Evaluations inherit the temperature and the limits of training. If these differ, a variant can win without learning.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from minrl.config import TrialConfig
from minrl.config.compose import flatten_config, flatten_override, flatten_preset, override_key
from minrl.config.measurement import (
    LENGTH_LIMIT,
    TEMPERATURE,
    TURN_LIMIT,
    SamplingParameter,
    effective_sampling_values,
)
from minrl.core.errors import ConfigError
from minrl.core.values import format_scalar
from minrl.sweeps.file.spec import SweepSpec

_TRAINING_TEMPERATURE = "rollout.temperature"


def choose_evaluation_temperature(spec: SweepSpec, configs: Sequence[TrialConfig]) -> float:
    """The shared temperature of training if a trial has it, and otherwise that of the first trial."""
    temperatures = [config.rollout.temperature for config in configs]
    shared = flatten_preset(spec.scale, "rollout", None)
    for override in spec.overrides:
        if override_key(override) == _TRAINING_TEMPERATURE:
            shared = flatten_override(override)
    temperature = float(shared[_TRAINING_TEMPERATURE])
    return temperature if temperature in temperatures else temperatures[0]


def with_evaluation_temperature(spec: SweepSpec, variant: str, config: TrialConfig, temperature: float) -> TrialConfig:
    """Leaves a trial that trains at this temperature unchanged, so that a new variant does not train it again."""
    if temperature == config.rollout.temperature or _is_set_by_sweep(spec, variant, TEMPERATURE):
        return config
    return replace(config, evaluation=replace(config.evaluation, temperature=temperature))


def check_shared_evaluation_limits(spec: SweepSpec, configs_by_variant: Mapping[str, TrialConfig]) -> None:
    """Raises `ConfigError` if variants inherit different limits. No one limit is fair to all, so the user chooses."""
    settings = {
        variant: {name: format_scalar(value) for name, value in flatten_config(config).items()}
        for variant, config in configs_by_variant.items()
    }
    for limit in (LENGTH_LIMIT, TURN_LIMIT):
        variant_by_value = {
            effective_sampling_values(flat)[limit]: variant
            for variant, flat in settings.items()
            if not _is_set_by_sweep(spec, variant, limit)
        }
        if len(variant_by_value) > 1:
            raise ConfigError(
                f"{spec.source}: {' and '.join(list(variant_by_value.values())[:2])} differ in {limit.inherited}, so "
                f"their evaluations would differ, too. Add {limit.suggest_override(variant_by_value)} to overrides, or "
                f"{limit.own}=null to evaluate each at its own limit, without a verdict"
            )


def _is_set_by_sweep(spec: SweepSpec, variant: str, parameter: SamplingParameter) -> bool:
    overrides = [*spec.overrides, *spec.variants[variant]]
    return parameter.own in {*map(override_key, overrides), *spec.get_variant_axes(variant)}
