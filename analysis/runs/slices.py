"""Restricts runs to one value of an axis, and removes this axis."""

import logging
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Any

import pandas as pd

from minrl.analysis.runs import Runs
from minrl.analysis.runs.axis_rules import BEST, MEAN
from minrl.analysis.runs.frames import (
    equals_setting_value,
    format_grid_cells,
    format_setting_value,
    mask_unused_axis,
    resolve_setting_value,
)
from minrl.analysis.runs.pool import gather_metrics
from minrl.analysis.runs.replicates import BASE_SEED, format_seed_ranges
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.limits import LimitError
from minrl.core.values import format_scalar, parse_yaml

log = logging.getLogger(__name__)


def select_by_settings(runs: Runs, values: Mapping[str, Any]) -> Runs:
    """Selects the runs with these settings, such as ``{"rollout.n": 4}``, and removes the settings from the axes.

    Runs that do not use an axis stay. The values "best" and "mean" keep the axis, and set its `Runs.axis_rules`.

    Raises `ConfigError` for a key that no run records, and for a value that no run has.
    """
    if not values:
        return runs
    require_recorded_settings(runs, values)
    table = runs.runs
    if rules := {key: value for key, value in values.items() if is_axis_rule(runs, key, value)}:
        others = {key: value for key, value in values.items() if key not in rules}
        return select_by_settings(replace(runs, axis_rules={**runs.axis_rules, **rules}), others)
    values = {key: resolve_setting_value(table[key], value) if key in table else value for key, value in values.items()}
    for key, value in values.items():
        is_unused = mask_unused_axis(table, key)
        is_equal = equals_setting_value(table[key], value).to_numpy(dtype=bool) & ~is_unused
        if not is_equal.any() and not is_unused.all():
            available = ", ".join(dict.fromkeys(map(format_setting_value, table[key][~is_unused])))
            raise ConfigError(f"no run has {key}={format_setting_value(value)}: there are {available}")
        table = table[is_equal | is_unused]
    return replace(
        keep_runs_without_axes(runs, table, values),
        held={**runs.held, **values},
        known_missing=tuple(trial for trial in runs.missing if trial_matches_settings(trial, values, runs)),
    )


def is_axis_rule(runs: Runs, key: str, value: Any) -> bool:
    """Whether the value is "best" or "mean", and no value of this axis."""
    return key in runs.axes and value in (BEST, MEAN) and not equals_setting_value(runs.runs[key], value).any()


def require_recorded_settings(runs: Runs, names: Collection[str]) -> None:
    """Raises `ConfigError` for a setting that no run records."""
    for key in names:
        if key not in runs.runs:
            suggestion = did_you_mean(key, [name for name in runs.runs.columns if "." in name], most=3)
            raise ConfigError(f"no run records {key}{suggestion}: the axes are {', '.join(runs.axes) or 'none'}")


def select_varying_settings(runs: Runs, values: Mapping[str, Any]) -> dict[str, Any]:
    """The `values` whose settings are axes or differ between runs. Warns about any other value that no run has."""
    table = runs.runs
    selecting = {
        key: value
        for key, value in values.items()
        if key in runs.axes or (key in table and table[key].nunique(dropna=False) > 1)
    }
    for key in values.keys() - selecting.keys():
        if key not in table or not equals_setting_value(table[key], values[key]).all():
            log.warning(
                "no run has %s=%s, and it is no axis, so all runs are used", key, format_setting_value(values[key])
            )
    return selecting


def keep_runs_without_axes(runs: Runs, table: pd.DataFrame, dropped: Collection[str]) -> Runs:
    """The runs in `table`, which has some rows of the run table. The `dropped` axes no longer name grid cells."""
    axes = tuple(axis for axis in runs.axes if axis not in dropped)
    table = table.reset_index(drop=True)
    table["point"] = format_grid_cells(table, axes)
    metrics = gather_metrics([runs], [table], table, axes)
    return replace(runs, runs=table, metrics=metrics, axes=axes, points=tuple(dict.fromkeys(table["point"])))


def trial_matches_settings(trial: Mapping[str, Any], values: Mapping[str, Any], runs: Runs) -> bool:
    """Whether a missing trial has these settings. Settings other than axes come from its variant's runs."""
    table, planned = runs.runs, {"seed": trial["seed"], **trial["axes"]}

    def has_variant_value(key: str, value: Any) -> bool:
        is_variant = table["variant"] == trial["variant"]
        return key in table and bool(equals_setting_value(table[key][is_variant], value).all())

    return all(
        format_setting_value(planned[key]) == format_setting_value(value)
        if key in planned
        else key in runs.axes or has_variant_value(key, value)
        for key, value in values.items()
    )


def find_averaged_axes(runs: Runs) -> dict[str, list[Any]]:
    """The axes on which a variant has several values, with all values. A comparison of these runs is their mean."""
    values: dict[str, list[Any]] = {}
    for axis in runs.axes:
        table = runs.runs.loc[~mask_unused_axis(runs.runs, axis), list(dict.fromkeys(["variant", axis]))]
        texts = table[axis].map(format_setting_value)
        if axis not in ("seed", BASE_SEED) and (texts.groupby(table["variant"].astype(str)).nunique() > 1).any():
            values[axis] = list(table[axis][~texts.duplicated()])
    return values


def describe_averaged_axes(runs: Runs) -> str | None:
    """Which axes a comparison of variants averages over, and how to choose a value; None if there is none."""
    values = {axis: list(map(format_setting_value, levels)) for axis, levels in find_averaged_axes(runs).items()}
    if not values:
        return None
    listed = "; ".join(f"{axis} = {', '.join(levels)}" for axis, levels in values.items())
    first = next(iter(values))
    return f"Differences are means over {listed}. To choose a value, add --at {first}={values[first][0]}."


def select_by_seeds(runs: Runs, seeds: Collection[int]) -> Runs:
    """Only the runs with these seeds. Raises `ConfigError` if there are none.

    If `seeds` contains none of the seeds that belong to planned looks, the runs are a separate study. Its intervals and
    p-values need no correction for these looks.
    """
    is_selected = runs.runs["seed"].isin(seeds)
    if not is_selected.any():
        raise ConfigError(
            f"sweep {runs.sweep!r} has no run of seed {_format_seeds(seeds)}: it has "
            f"{format_seed_ranges(runs.runs['seed'].unique())}"
        )
    table = runs.runs[is_selected].reset_index(drop=True)
    look_seeds = sorted(map(int, runs.runs["seed"].unique()))[: max(runs.looks, default=0)]
    plan = runs.plan if runs.plan is None or set(look_seeds) & set(seeds) else {**runs.plan, "looks": []}
    if plan is not None and "trials" in plan:  # otherwise the trials of other seeds would count as missing
        plan = {**plan, "trials": [trial for trial in plan["trials"] if trial["seed"] in seeds]}
    metrics = gather_metrics([runs], [table], table, runs.axes)
    missing = tuple(trial for trial in runs.missing if trial["seed"] in seeds)
    return replace(runs, runs=table, metrics=metrics, plan=plan, known_missing=missing)


def _format_seeds(seeds: Collection[int]) -> str:
    return format_seed_ranges(seeds) if len(seeds) < 1000 else f"{min(seeds)}-{max(seeds)}"


def parse_assignments(assignments: Sequence[str]) -> dict[str, Any]:
    """Converts ``["rollout.n=4"]`` to ``{"rollout.n": 4}``. Raises `ConfigError` for another format."""
    values: dict[str, Any] = {}
    for assignment in assignments:
        key, separator, value = assignment.partition("=")
        if not key or not separator or not value:
            raise ConfigError(f"{assignment!r} is not KEY=VALUE: write it like rollout.n=4")
        try:
            parsed = parse_yaml(value)
            # 1.10 may be a version, see `resolve_setting_value`.
            values[key] = parsed if format_scalar(value) == value else value
        except LimitError as error:
            raise LimitError(f"{key}: {error}") from error
        except ConfigError as error:
            raise ConfigError(f"{assignment!r}: the value is not valid YAML: write it like rollout.n=4") from error
    return values


def select_fullest_axis_values(runs: Runs, variants: Sequence[str]) -> Runs:
    """The runs at the combination of axis values that has the most of `variants`.

    Returns `runs` unchanged if several combinations have the most: a figure must not choose between them.
    """
    present = runs.runs[runs.runs["variant"].isin(variants)]
    counts = present.groupby(list(runs.axes), sort=False, dropna=False)["variant"].nunique()
    best = counts[counts == counts.max()].index.to_frame(index=False).to_dict("records")
    return select_by_settings(runs, {str(axis): value for axis, value in best[0].items()}) if len(best) == 1 else runs
