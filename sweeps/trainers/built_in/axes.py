"""Finds the values of the axes at which each variant is trained.

A shared axis applies only where its setting is used. The other trials would be equal at all values, so they train once.
"""

import itertools
from collections.abc import Mapping, Sequence

from minrl.config import TrialConfig
from minrl.config.choices import Normalize, Rejected
from minrl.config.compose import compose
from minrl.config.preset_files import PRESET_GROUPS
from minrl.config.schema import REWARD_SETTINGS
from minrl.config.unused_settings import is_setting_unused
from minrl.core.errors import ConfigError
from minrl.sweeps.grid.sweep_grid import Scalar, SweepGrid
from minrl.trainer.custom_code.parameter_defaults import may_take_parameter
from minrl.trainer.custom_code.permission import check_algorithm_code_allowed, check_task_code_allowed

AxisValues = Mapping[str, Scalar]

_ALWAYS_USED = (*PRESET_GROUPS, "optim.lr", "optim.lr_scale", "rollout.n", "model.base_seed")
# A trial that does not use one of these settings is invalid with it, so its use is checked without it.
_DEPENDENT_PREFIXES = (
    *(f"algorithm.{name}_params" for name in ("step", "advantage", "loss")),
    *(f"task.{name}" for name in REWARD_SETTINGS[1:]),
    "algorithm.std_epsilon",
    "algorithm.resample_rounds",
)


def list_combinations(axes: Mapping[str, Sequence[Scalar]]) -> list[dict[str, Scalar]]:
    return [dict(zip(axes, values, strict=True)) for values in itertools.product(*axes.values())]


def list_axis_values(spec: SweepGrid) -> dict[str, list[dict[str, Scalar]]]:
    """For each variant, the values of the axes in each of its trials of one seed.

    An axis that no variant uses stays in all of them, whose checks then report it.
    """
    grids = {variant: list_combinations(spec.get_variant_axes(variant)) for variant in spec.variants}
    if all(key in _ALWAYS_USED for key in spec.axes):
        return grids
    used = {variant: _list_used_axes(spec, variant, grid) for variant, grid in grids.items()}
    used_anywhere = {key for by_cell in used.values() for keys in by_cell for key in keys}
    distinct = {}
    for variant, grid in grids.items():
        reduced = (
            {key: value for key, value in values.items() if key in keys or key not in used_anywhere}
            for values, keys in zip(grid, used[variant], strict=True)
        )
        # A value that the file repeats stays repeated, so that it is reported.
        cells = {
            repr(values) if len(values) < len(grid[index]) else index: values for index, values in enumerate(reduced)
        }
        distinct[variant] = list(cells.values())
    return distinct


def _list_used_axes(spec: SweepGrid, variant: str, grid: Sequence[AxisValues]) -> list[set[str]]:
    """For each combination, the axes whose setting is used there, or at another value of that axis."""
    optional = [key for key in spec.axes if key not in _ALWAYS_USED and key not in spec.own_axes.get(variant, {})]
    configs: dict[str, TrialConfig | None] = {}
    lines_in_use = set()
    for values in grid:
        independent = {key: value for key, value in values.items() if not key.startswith(_DEPENDENT_PREFIXES)}
        if repr(independent) not in configs:
            configs[repr(independent)] = _try_compose(spec, variant, independent)
        config = configs[repr(independent)]
        lines_in_use |= {_name_line(values, key) for key in optional if config is None or _uses_setting(config, key)}
    return [
        {key for key in values if key not in optional or _name_line(values, key) in lines_in_use} for values in grid
    ]


def _name_line(values: AxisValues, axis: str) -> str:
    """A name for all combinations that differ from `values` only in this axis."""
    return repr((axis, [value for key, value in values.items() if key != axis]))


def _try_compose(spec: SweepGrid, variant: str, values: AxisValues) -> TrialConfig | None:
    """None if the trial is invalid. Its mistake is reported when it is planned."""
    try:
        config = compose(spec.list_trial_overrides(variant, values))
        check_task_code_allowed(config.task, spec.allowed_code, spec.folder)
        check_algorithm_code_allowed(config, spec.allowed_code, spec.folder)
    except ConfigError:
        return None
    return config


def _uses_setting(config: TrialConfig, key: str) -> bool:
    if key == "algorithm.std_epsilon":
        return config.algorithm.normalize not in (Normalize.none, Normalize.whiten)
    if key == "algorithm.resample_rounds":
        return config.algorithm.rejected is Rejected.resample
    return not is_setting_unused(config, key) and may_take_parameter(config, key)
