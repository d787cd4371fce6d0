"""Pools several sweeps into one, and several base models into one curve.

The seed of the base model (`model.base_seed`) is a replicate like the run's seed, not a setting under study. So pooled
runs have one point per variant, with the runs of all base models, and captions mention this. A trial with the same id
in two sweeps counts once.
"""

from __future__ import annotations

import itertools
import logging
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

import numpy as np
import numpy.typing as npt
import pandas as pd
from pandas.api.types import union_categoricals

from minrl.analysis.runs import (
    Runs,
)
from minrl.analysis.runs.contents import is_standard_setting, list_setting_columns
from minrl.analysis.runs.declarations import merge_declarations
from minrl.analysis.runs.frames import build_metric_table, format_grid_cells, format_setting_value
from minrl.analysis.runs.replicates import BASE_SEED, renumber_bases
from minrl.analysis.runs.stores.history import MetricHistory
from minrl.config import default_settings
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.records.imported import ImportMetadata
from minrl.records.plan import PlanEntry

log = logging.getLogger(__name__)

_IDENTITY_COLUMNS = (
    "run_id",
    "trial_id",
    "sweep",
    "state",
    "finish_reason",
    "started",
    "git_commit",
    "git_dirty",
    "code_hash",
)

_MACHINE_COLUMNS = ("hardware", keys.PARAM_BASE_WEIGHTS)  # older versions do not record the latter
_STEPS_KEY = "trainer.steps"


def pool_sweeps(sources: Sequence[Runs], accept: bool = False) -> Runs:
    """The runs of all `sources` as one sweep with the name ``a + b``.

    The seed of the base model is no longer an axis. If only some sweeps have an axis, the others get it from their
    configuration, so that a curve never mixes its values. If a trial id occurs twice on one base model, the first
    finished run counts. Base models with the same seed but different weights may get different numbers
    (`renumber_bases`).

    Raises `ConfigError` if the scales differ, and if different trials have the same variant, seed, base model and
    values of the axes: their configurations differ, so a mean would make no sense. It also raises `ConfigError` if two
    sweeps have no model or no task in common, or a point would mix several; with `accept` this is only a warning.
    """
    if not sources:
        raise ValueError("nothing to pool")
    sources = renumber_bases(sources)
    if len(sources) > 1:
        return _merge_sources(sources, accept)
    if BASE_SEED in sources[0].axes:
        return sources[0].cached(pool_sweeps, lambda: _merge_sources(sources, accept))
    return align_single_run_seeds(sources[0])


def _merge_sources(sources: Sequence[Runs], accept: bool) -> Runs:
    sources = [_drop_base_seed_axis(source) for source in sources]
    _check_same_scale(sources)
    axes = tuple(dict.fromkeys(axis for source in sources for axis in source.axes))
    sources = _fill_missing_settings(sources, axes)
    sources = [_extend_to_axes(source, axes, sources) for source in sources]
    masks = _mask_first_run_per_trial(sources)
    tables = [source.runs[mask] for source, mask in zip(sources, masks, strict=True)]
    for column in ("model", "task"):
        _check_same_setup(column, tables, axes, accept)
    table = _concat_run_tables(tables)
    _check_no_duplicate_runs(table)
    numeric_axes = [axis for axis in axes if pd.api.types.is_numeric_dtype(table[axis])]
    sort_columns = ["variant", *numeric_axes, "point"]
    if BASE_SEED in table:
        sort_columns.append(BASE_SEED)
    sort_columns.append("seed")
    table = table.sort_values(sort_columns, ignore_index=True, kind="stable")
    grid_cells = dict.fromkeys([*table["point"], *(cell for source in sources for cell in source.points)])
    name = " + ".join(dict.fromkeys(source.sweep for source in sources))
    pooled = Runs(
        name,
        table,
        gather_metrics(sources, tables, table, axes),
        axes,
        tuple(map(str, grid_cells)),
        plan=sources[0].plan if len(sources) == 1 else None,
        imported=sources[0].imported if len(sources) == 1 else _merge_import_metadata(sources),
        environments=tuple(environment for source in sources for environment in source.environments),
        source=" and ".join(dict.fromkeys(source.source for source in sources if source.source)),
        pooled_looks=max((source.looks for source in sources), key=len),
        known_missing=_list_missing_trials(sources, table),
        earlier_ends={run: steps for source in sources for run, steps in source.earlier_ends.items()},
        until=max((source.until for source in sources if source.until is not None), default=None),
        baseline=sources[0].baseline,
        axis_rules=sources[0].axis_rules,
        base_origins=sources[0].base_origins,
        main_metrics=sources[0].main_metrics,
        accepts_differences=any(source.accepts_differences for source in sources),
        unread=tuple(dict.fromkeys(key for source in sources for key in source.unread)),
        pooled_from=tuple(
            replace(source, runs=rows, metrics=source.metrics[:0].copy())
            for source, rows in zip(sources, tables, strict=True)
        ),
    )
    return align_single_run_seeds(pooled)


def align_single_run_seeds(runs: Runs) -> Runs:
    """If each variant has one run, and no sweep has planned their seeds, gives all the lowest, so that they pair."""
    table, seeds = runs.runs, runs.runs["seed"]
    if runs.imported is None or seeds.nunique() < 2 or table.groupby("variant")["seed"].nunique().max() > 1:
        return runs
    changed = runs.seedless_ids.union(table.loc[seeds != seeds.min(), "run_id"])
    imported = runs.imported | {"without_seed": sorted(changed)}
    return replace(
        runs, runs=table.assign(seed=seeds.min()), metrics=runs.metrics.assign(seed=seeds.min()), imported=imported
    )


def _list_missing_trials(sources: Sequence[Runs], table: pd.DataFrame) -> tuple[PlanEntry, ...]:
    """The planned trials that none of the sweeps has, each once."""
    started = set(table["trial_id"].dropna())
    planned = {trial["trial_id"]: trial for source in sources for trial in source.missing}
    return tuple(trial for trial_id, trial in planned.items() if trial_id not in started)


def _merge_import_metadata(sources: Sequence[Runs]) -> ImportMetadata | None:
    if all(source.are_trials for source in sources):
        return None
    seedless = sorted(run_id for source in sources for run_id in source.seedless_ids)
    return merge_declarations([source.declared for source in sources]) | {"without_seed": seedless}


def _drop_base_seed_axis(source: Runs) -> Runs:
    if BASE_SEED not in source.axes:
        return source
    return _relabel_grid_cells(source, tuple(axis for axis in source.axes if axis != BASE_SEED))


def _check_same_scale(sources: Sequence[Runs]) -> None:
    """Raises `ConfigError` if the scales differ. Other trainers have no real scale."""
    scaled = [source for source in sources if source.has_standard_settings]
    scale_of = {source.sweep: " and ".join(sorted(set(source.runs["scale"].dropna()))) for source in scaled}
    if len(set(scale_of.values())) > 1:
        scales = ", ".join(f"{sweep} is {scale or 'of no recorded scale'}" for sweep, scale in scale_of.items())
        raise ConfigError(f"sweeps of different scales cannot be pooled ({scales}): give sweeps of one scale")


def _check_same_setup(column: str, tables: Sequence[pd.DataFrame], axes: tuple[str, ...], accept: bool) -> None:
    """Raises `ConfigError` for sweeps of different models or tasks, unless a sweep varies the model or task itself."""
    if len(tables) < 2:
        return
    with_column = [known for table in tables if column in table and len(known := table.dropna(subset=[column]))]
    varied = any(axis.startswith(f"{column}.") for axis in axes)
    for first, second in itertools.combinations(with_column, 2):
        mixed = [
            cell
            for cell in set(first["point"]) & set(second["point"])
            if set(first.loc[first["point"] == cell, column]) != set(second.loc[second["point"] == cell, column])
        ]
        is_disjoint = not set(first[column]) & set(second[column])
        if not mixed and (varied or not is_disjoint):
            continue
        details = [
            f"{table['sweep'].iloc[0]} is of {' and '.join(sorted(set(table[column])))}" for table in (first, second)
        ]
        both = "; ".join(details)
        if not accept:
            raise ConfigError(
                f"sweeps of different {column}s are not pooled ({both}): give sweeps of one {column}, or accept the "
                "difference with --accept-differences"
            )
        log.warning("sweeps of different %ss are pooled (%s)", column, both)


def _fill_missing_settings(sources: Sequence[Runs], axes: tuple[str, ...]) -> list[Runs]:
    """Adds the default of settings that did not exist yet when the runs were made."""
    default = default_settings()
    settings = {name for source in sources for name in source.runs.columns} & default.keys()
    filled = []
    for source in sources:
        added = {name: default[name] for name in sorted(settings - set(source.runs.columns))}
        if not source.has_standard_settings:
            added = _select_pairing_defaults(source, added, axes)
        if not source.are_trials and BASE_SEED in added:
            added[BASE_SEED] = _infer_base_seeds(source, sources, added[BASE_SEED])
        filled.append(replace(source, runs=source.runs.assign(**added)) if added else source)
    return filled


def _select_pairing_defaults(source: Runs, default: Mapping[str, Any], axes: tuple[str, ...]) -> dict[str, Any]:
    """Selects the defaults that pairing needs. minrl's other defaults do not describe these runs.

    Their number of steps decides which steps are early and late. It is that of the longest run, as without pooling.
    """
    added = {
        name: value
        for name, value in default.items()
        if name in (BASE_SEED, *axes) or name.startswith("resources.") or not is_standard_setting(name)
    }
    if _STEPS_KEY in default:
        added[_STEPS_KEY] = source.metrics["step"].max()
    for axis in axes:
        if axis in added:
            log.warning(
                "sweep %s does not record its %s: %s is assumed", source.sweep, axis, format_setting_value(added[axis])
            )
    return added


def _infer_base_seeds(source: Runs, sources: Sequence[Runs], default: int) -> pd.Series[Any]:
    """A base model for runs that record none: the first that other runs of their seed have, so that they form pairs."""
    recorded = pd.concat([sweep.runs[["seed", BASE_SEED]] for sweep in sources if BASE_SEED in sweep.runs]).dropna()
    if recorded[BASE_SEED].nunique() > 1:
        log.warning("%s records no base model: each run is paired with the first base model of its seed", source.sweep)
    first = recorded.groupby("seed")[BASE_SEED].min()
    return source.runs["seed"].map(first).fillna(first.min() if len(first) else default).astype("int64")


def _extend_to_axes(source: Runs, axes: tuple[str, ...], sources: Sequence[Runs]) -> Runs:
    """Adds `axes` to the names of the grid cells. Raises `ConfigError` if the runs do not record one of them."""
    if source.axes == axes:
        return source
    for axis in axes:
        column = next((name for name in list_setting_columns(axis) if name in source.runs), None)
        if column is None:
            other = next(runs.sweep for runs in sources if axis in runs.axes)
            raise ConfigError(
                f"sweep {source.sweep!r} does not record its {axis}, an axis of sweep {other!r}: pool others"
            )
        if column != axis:  # a custom trainer's value has the axis's name only in a sweep that varies it
            source = replace(source, runs=source.runs.assign(**{axis: source.runs[column]}))
    return _relabel_grid_cells(source, axes)


def _relabel_grid_cells(source: Runs, axes: tuple[str, ...]) -> Runs:
    """Names the grid cells of `source` by these axes."""
    runs = source.runs.assign(point=format_grid_cells(source.runs, axes))
    return replace(source, runs=runs, axes=axes, points=tuple(dict.fromkeys(runs["point"])))


def _mask_first_run_per_trial(sources: Sequence[Runs]) -> list[npt.NDArray[np.bool_]]:
    """For each source, a mask of the runs to keep. Runs without a trial id are always kept."""
    tables = [
        pd.DataFrame({"trial": runs["trial_id"], "base": runs.get(BASE_SEED, 0), "state": runs["state"]})
        for runs in (source.runs for source in sources)
    ]
    trials = pd.concat(tables, ignore_index=True)
    ended_first = trials.sort_values("state", key=lambda states: ~states.isin(keys.ENDED), kind="stable")
    is_first = ended_first["trial"].isna() | ~ended_first.duplicated(["trial", "base"])
    return np.split(is_first.sort_index().to_numpy(dtype=bool), np.cumsum(list(map(len, tables)))[:-1])


def _concat_run_tables(tables: Sequence[pd.DataFrame]) -> pd.DataFrame:
    """One run table. A setting that is a number in one sweep and unset in another stays a number."""
    table = pd.concat(tables, ignore_index=True)
    for name in table.select_dtypes("object").columns:
        numbers = pd.to_numeric(table[name], errors="coerce")
        if not any(isinstance(value, bool | str) for value in table[name]) and numbers.notna().any():
            table[name] = numbers.astype("float64")
    return table


def _check_no_duplicate_runs(table: pd.DataFrame) -> None:
    key_columns = ["point", "seed"]
    if BASE_SEED in table:
        key_columns.append(BASE_SEED)
    duplicates = table[table.duplicated(key_columns, keep=False)]
    if duplicates.empty:
        return
    first = duplicates.iloc[0]
    same = duplicates[(duplicates[key_columns] == first[key_columns]).all(axis=1)]
    settings = same.drop(columns=[name for name in (*_IDENTITY_COLUMNS, *_MACHINE_COLUMNS) if name in same])
    differing = [str(name) for name in settings if settings[name].nunique(dropna=False) > 1]
    sweeps = f"sweeps {' and '.join(dict.fromkeys(same['sweep']))}"
    reason = f"they differ in {', '.join(differing[:5])}" if differing else "from different base models"
    raise ConfigError(
        f"{sweeps} have different trials of {first['point']!r}, seed {first['seed']}: {reason}; pool equal ones"
    )


def gather_metrics(
    sources: Sequence[Runs], tables: Sequence[pd.DataFrame], table: pd.DataFrame, axes: tuple[str, ...]
) -> pd.DataFrame:
    """The metrics of the runs in `tables`, which has one run table for each source, in the order of `table`."""
    parts = [
        source.metrics.loc[
            source.metrics["run_id"].isin(rows["run_id"]), ["run_id", "step", "key", "value", "timestamp"]
        ]
        for source, rows in zip(sources, tables, strict=True)
    ]
    key = union_categoricals([pd.Categorical(part["key"].astype("category")) for part in parts], sort_categories=True)
    run_index = pd.Index(table["run_id"])
    run = np.concatenate([_run_ids_to_row_indices(part["run_id"].astype("category"), run_index) for part in parts])
    order = np.argsort(run, kind="stable")
    values = pd.concat([part[["step", "value", "timestamp"]] for part in parts], ignore_index=True).iloc[order]
    history = MetricHistory(
        run_ids=tuple(map(str, run_index)),
        keys=tuple(map(str, key.categories)),
        run=run[order].astype(np.int32),
        key=key.codes[order].astype(np.int32),
        step=values["step"].to_numpy(),
        value=values["value"].to_numpy(),
        timestamp=values["timestamp"].dt.tz_localize(None).to_numpy("datetime64[ms]").view("int64"),
    )
    return build_metric_table(history, table, axes)


def _run_ids_to_row_indices(run_ids: pd.Series[Any], run_index: pd.Index[Any]) -> npt.NDArray[np.intp]:
    """The row in the run table for each value of a categorical column of run ids."""
    codes: npt.NDArray[np.intp] = run_index.get_indexer(run_ids.cat.categories)[run_ids.cat.codes]
    return codes
