"""Composes and checks the settings of trials from a sweep file."""

import itertools
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial

from minrl.config import TrialConfig
from minrl.config.compose import compose, compose_for_seeds
from minrl.config.preset_files import precompose_algorithms
from minrl.config.unused_settings import find_unused_axes, reject_unused_overrides, warn_unused_in_all
from minrl.core.errors import ConfigError, MissingError
from minrl.sweeps.grid.overrides import format_override as format_override
from minrl.sweeps.grid.sweep_grid import SweepGrid
from minrl.sweeps.trainers.built_in.axes import list_axis_values
from minrl.sweeps.trainers.built_in.variant_conflicts import check_axes_keep_own_settings, check_presets_kept
from minrl.sweeps.trainers.interface import GridCell
from minrl.trainer.custom_code.permission import check_algorithm_code_allowed, check_task_code_allowed
from minrl.trainer.trial.preflight import make_preflight_checks


def build_checked_cells(spec: SweepGrid, seeds: Sequence[int], missing: list[str] | None) -> Iterator[GridCell]:
    """For each variant and combination of axis values, the configuration of each seed."""
    trial_checks = make_preflight_checks()  # of models, packages and tasks
    precompose_algorithms(
        override.removeprefix("algorithm=") for overrides in spec.variants.values() for override in overrides
    )
    by_variant: dict[str, list[TrialConfig]] = defaultdict(list)
    for variant, grid in list_axis_values(spec).items():
        for axes in grid:
            try:
                configs = compose_for_seeds(spec.list_trial_overrides(variant, axes), seeds)
                config = configs[seeds[0]]  # seeds differ in nothing that is checked
                check_axes_keep_own_settings(spec, variant)
                check_presets_kept(spec, variant, axes, config)
                # An axis that nothing reads would change nothing.
                reject_unused_overrides(list(axes), find_unused_axes(config))
                _check_or_collect_missing(
                    partial(check_task_code_allowed, config.task, spec.allowed_code, spec.folder), missing
                )
                check_algorithm_code_allowed(config, spec.allowed_code, spec.folder)
                for check in trial_checks:
                    _check_or_collect_missing(partial(check, config), missing)
            except ConfigError as error:
                raise ConfigError(f"{spec.source}: variant {variant}: {error}") from error
            by_variant[variant].append(config)
            yield GridCell(variant, axes, configs)
        warn_unused_in_all([*spec.variants[variant], *spec.own_axes.get(variant, ())], by_variant[variant])
    warn_unused_in_all([*spec.overrides, *spec.axes], list(itertools.chain(*by_variant.values())))


def _check_or_collect_missing(check: Callable[[], None], missing: list[str] | None) -> None:
    try:
        check()
    except MissingError as error:
        if missing is None:
            raise
        if str(error) not in missing:
            missing.append(str(error))


def iter_unchecked_configs(spec: SweepGrid, overrides: Sequence[str]) -> Iterator[TrialConfig]:
    """`overrides` follow the shared ones of the file."""
    spec = replace(spec, overrides=(*spec.overrides, *overrides))
    for variant, grid in list_axis_values(spec).items():
        for axes in grid:
            try:
                config = compose(spec.list_trial_overrides(variant, axes))
                check_task_code_allowed(config.task, spec.allowed_code, spec.folder)
            except ConfigError as error:
                raise ConfigError(f"{spec.source}: variant {variant}: {error}") from error
            yield config
