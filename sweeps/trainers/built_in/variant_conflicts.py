"""Rejects a sweep in which a shared setting or an axis would remove what defines a variant.

A variant is defined by its own settings, and by the values that its presets change. Its own settings replace shared
ones, so only an axis can remove them. Presets apply before all single settings, so both can remove a preset's value.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from typing import Any

from minrl.config import TrialConfig
from minrl.config.compose import (
    flatten_override,
    flatten_preset,
    is_free_form,
    list_preset_choices,
    override_key,
)
from minrl.config.preset_files import PRESET_GROUPS
from minrl.config.reward_choice import needs_negative_rewards
from minrl.core.errors import ConfigError
from minrl.core.masking import mask_secrets
from minrl.core.values import format_scalar
from minrl.sweeps.grid.overrides import format_override, format_override_value
from minrl.sweeps.grid.sweep_grid import Scalar, SweepGrid

# If any preset of a sweep changes one key of a row, the row also defines the other presets: Reinforce has no baseline,
# and Dr. GRPO has no normalization, although these are the defaults.
_METHOD_PARTS = (
    {"algorithm.baseline", "algorithm.normalize"},
    {"algorithm.keep_all_correct", "algorithm.keep_all_wrong"},
    {"algorithm.sign"},
)
_REWARD_KEY = "algorithm.reward"
_PLACEHOLDERS = (None, "", "module:Class")  # of a task's preset, for the user to fill in


@dataclass(frozen=True)
class _OutsideSetting:
    """A value that a variant gets from `overrides` or from an axis."""

    key: str
    value: Any
    is_axis: bool

    @property
    def text(self) -> str:
        return _format_setting(self.key, self.value)

    @property
    def source(self) -> str:
        return f"the axis {self.key}" if self.is_axis else f"the shared {self.text}"


def check_axes_keep_own_settings(spec: SweepGrid, variant: str) -> None:
    """Raises `ConfigError` if an axis would replace a setting of the variant."""
    for override in spec.variants[variant]:
        is_preset = override_key(override) in PRESET_GROUPS
        for key in [override_key(override)] if is_preset else flatten_override(override):
            for axis in spec.get_variant_axes(variant):
                if key == axis or (not is_preset and axis not in PRESET_GROUPS and _overlap(key, axis)):
                    spec.reject_replaced_setting(override, axis)


def check_presets_kept(spec: SweepGrid, variant: str, axes: Mapping[str, Scalar], config: TrialConfig) -> None:
    """Raises `ConfigError` if a shared setting or an axis replaces a value of a preset that the variant names.

    A preset on an axis is protected from shared settings, but may be crossed with other axes. The variant's own axes
    count as its own settings.
    """
    own_axes = spec.own_axes.get(variant, {})
    own = [*spec.variants[variant], *(format_override(key, axes[key]) for key in own_axes)]
    axes = {key: value for key, value in axes.items() if key not in own_axes}
    presets = list_preset_choices([*own, *(format_override(key, value) for key, value in axes.items())])
    changes_method = any(override_key(override).startswith("algorithm.") for override in own)
    for setting in _list_outside_settings(spec, own, axes):
        group = setting.key.partition(".")[0]
        is_protected = group in presets and not (setting.is_axis and group in axes)
        defining = _find_defining_values(spec, group, presets[group]) if is_protected else {}
        for key, value in defining.items():
            if _overlap(key, setting.key) and format_scalar(value) != format_scalar(setting.value):
                preset, kept = f"{group}={presets[group]}", _format_setting(key, value)
                advice = _suggest_repair(spec, setting, kept, preset, is_on_axis=group in axes)
                raise ConfigError(f"{setting.source} would replace {kept} of {preset}. {advice}")
        names_method = is_protected or (changes_method and not setting.is_axis)
        if setting.key == _REWARD_KEY and names_method and _REWARD_KEY not in defining:
            _check_penalty_kept(setting, config)


def _check_penalty_kept(setting: _OutsideSetting, config: TrialConfig) -> None:
    if needs_negative_rewards(config.algorithm) and setting.value in ("zero_one", "score"):
        way = "write the values of the axis as variants" if setting.is_axis else "move it to the variants that need it"
        raise ConfigError(
            f"{setting.source} would remove the reward of -1, and this method has no baseline, so nothing else "
            f"penalizes wrong responses: {way}"
        )


def _suggest_repair(spec: SweepGrid, setting: _OutsideSetting, kept: str, preset: str, is_on_axis: bool) -> str:
    group = override_key(preset)
    if all(preset in overrides for overrides in spec.variants.values()):
        return f"To change this preset in all trials, move {preset} from the variants to overrides"
    if setting.is_axis:
        return f"To vary it for each preset, make {group} an axis, too. Otherwise, give the axis to single variants"
    if is_on_axis:
        return f"Write the axis {group} as variants, and give {setting.text} to those that need it"
    return f"Add {kept} to the variant to keep it, or {setting.text} to change it"


def _list_outside_settings(
    spec: SweepGrid, own: Sequence[str], axes: Mapping[str, Scalar]
) -> Iterator[_OutsideSetting]:
    """The single values that reach the variant's trial, and that the variant does not set itself."""
    own_values = _flatten_single_settings(own)
    axis_values = _flatten_single_settings([format_override(key, value) for key, value in axes.items()])
    for key, value in _flatten_single_settings(spec.overrides).items():
        if key not in own_values and key not in axis_values:
            yield _OutsideSetting(key, value, is_axis=False)
    yield from (_OutsideSetting(key, value, is_axis=True) for key, value in axis_values.items())


def _flatten_single_settings(overrides: Sequence[str]) -> dict[str, Any]:
    singles = (override for override in overrides if override_key(override) not in PRESET_GROUPS)
    return {key: value for override in singles for key, value in flatten_override(override).items()}


def _find_defining_values(spec: SweepGrid, group: str, name: str) -> dict[str, Any]:
    keys = set(_list_changed_keys(spec.scale, group, name))
    if group == "algorithm":
        named = [list_preset_choices([*spec.overrides, *own]).get(group) for own in spec.variants.values()]
        others = {str(other) for other in spec.axes.get(group, named) if other is not None}
        changed = {key for other in others for key in _list_changed_keys(spec.scale, group, other)}
        keys.update(key for part in _METHOD_PARTS if part & changed for key in part)
    return {key: value for key, value in flatten_preset(spec.scale, group, name).items() if key in keys}


@cache
def _list_changed_keys(scale: str, group: str, name: str) -> tuple[str, ...]:
    """The keys in which a preset differs from the one that the scale has."""
    defaults = flatten_preset(scale, group, None)
    return tuple(
        key
        for key, value in flatten_preset(scale, group, name).items()
        if value != defaults.get(key) and not (group == "task" and value in _PLACEHOLDERS)
    )


def _overlap(key: str, other: str) -> bool:
    """Whether the keys are equal, or one is a dictionary that contains the other."""
    return f"{key}.".startswith(f"{other}.") or f"{other}.".startswith(f"{key}.")


def _format_setting(key: str, value: Any) -> str:
    is_choice = value == "none" and not is_free_form(key)  # it needs no quotes
    return mask_secrets(f"{key}={value if is_choice else format_override_value(value)}")
