"""The first step of a comparison: selects and pairs the runs. `values` and `difference` follow.

A unit is a seed on one base model. Runs form a pair if base model, seed and the values of all axes agree. A unit with
runs at several values of an axis counts once, with the mean of its differences, because its runs share their prompts.
A run that does not use an axis pairs with each of its values.
"""

import itertools
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt
import pandas as pd

from minrl.analysis.compare.run_usage import RunUsage
from minrl.analysis.measures.statuses import CompletionStatus, name_planned_cell
from minrl.analysis.runs import UNTRAINED_SUFFIX, Runs
from minrl.analysis.runs.comparability import (
    SettingDifference,
    check_comparable,
    find_varying_columns,
    may_have_config_mismatch,
    resolve_settings_in_effect,
)
from minrl.analysis.runs.frames import equals_setting_value, list_used_axis_values, mask_unused_axis
from minrl.analysis.runs.replicates import BASE_SEED
from minrl.analysis.runs.slices import is_axis_rule, trial_matches_settings
from minrl.analysis.statistics.means import MIN_UNITS
from minrl.core import keys

ANY_VALUE = ...  # in `PairKey.axes`, for an axis that the run does not use


class PairKey(NamedTuple):
    """What the runs of a pair have in common. axes: the values of the axes, other than seed and base model.

    origin: the seed of the base model. `base` differs from it for a copy from another machine.
    """

    base: int
    seed: int
    axes: tuple[Any, ...]
    origin: int

    @property
    def unit(self) -> tuple[int, int]:
        return self.base, self.seed


class SelectedRun(NamedTuple):
    """A run with the facts that pairing needs.

    has_seed: its files record the seed. Otherwise the seed only numbers the run.
    """

    run_id: str
    variant: str
    point: str
    place: PairKey
    has_ended: bool
    has_seed: bool


RunIdsByPair = Mapping[PairKey, tuple[str, ...]]  # for each pair key, the ids of its runs: one for each variant


@dataclass(frozen=True)
class RunSelection:
    """All runs of the variants on both sides, and no others.

    planned: their trials that have not started. fixed: the values of settings to which the runs are restricted.
    """

    of: tuple[str, ...]
    against: tuple[str, ...]
    runs: tuple[SelectedRun, ...]
    planned: tuple[RunUsage, ...] = ()
    fixed: Mapping[str, Any] = field(default_factory=dict, compare=False)

    @property
    def variants(self) -> tuple[str, ...]:
        return self.of + self.against

    @property
    def run_ids(self) -> list[str]:
        return [run.run_id for run in self.runs]

    @cached_property
    def absent(self) -> tuple[str, ...]:
        """The variants without a run that has ended."""
        ended = {run.variant for run in self.runs if run.has_ended}
        return tuple(name for name in dict.fromkeys(self.variants) if name not in ended)

    @cached_property
    def placed_runs(self) -> tuple[SelectedRun, ...]:
        """The runs, with a copy for each value that the others have on an axis that the run does not use."""
        if not any(ANY_VALUE in run.place.axes for run in self.runs):
            return self.runs
        by_axis = zip(*(run.place.axes for run in self.runs), strict=True)
        known = [[value for value in dict.fromkeys(values) if value is not ANY_VALUE] for values in by_axis]
        placed = []
        for run in self.runs:
            own = zip(run.place.axes, known, strict=True)
            options = (others if value is ANY_VALUE and others else [value] for value, others in own)
            placed += [run._replace(place=run.place._replace(axes=axes)) for axes in itertools.product(*options)]
        return tuple(placed)

    @cached_property
    def grid(self) -> dict[PairKey, dict[str, SelectedRun]]:
        """The run of each variant by pair key, sorted by unit. A run that has ended replaces one that has not."""
        by_pair_key: dict[PairKey, dict[str, SelectedRun]] = {}
        for run in sorted(self.placed_runs, key=lambda run: (run.place.unit, not run.has_ended)):
            by_pair_key.setdefault(run.place, {}).setdefault(run.variant, run)
        return by_pair_key

    def match_ended_runs(self, variants: Sequence[str]) -> dict[PairKey, tuple[str, ...]]:
        """The run ids for each pair key at which all of these variants have a run that has ended."""
        return {
            pair_key: tuple(by_variant[name].run_id for name in variants)
            for pair_key, by_variant in self.grid.items()
            if all(name in by_variant and by_variant[name].has_ended for name in variants)
        }

    @cached_property
    def pairs(self) -> RunIdsByPair:
        """The rows with a run of every variant, those of `of` first."""
        return self.match_ended_runs(self.variants)

    def may_pair(self, unpaired: bool) -> bool:
        """Whether equal seeds are a reason to pair runs. The untrained model is the same for any seed."""
        paired = {run for row in self.pairs.values() for run in row}
        if any(run.endswith(UNTRAINED_SUFFIX) for run in paired):
            return True
        return not unpaired and all(run.has_seed for run in self.runs if run.run_id in paired)

    def is_paired(self, pair_keys: Iterable[PairKey], unpaired: bool) -> bool:
        """Whether the runs with these keys get a paired test, and not a test of two samples."""
        return self.may_pair(unpaired) and len({pair_key.unit for pair_key in pair_keys}) >= MIN_UNITS

    def list_compared_ids(self, unpaired: bool) -> list[str]:
        """The ids of the runs that are compared if all of them have a value."""
        if self.is_paired(self.pairs, unpaired):
            return [run for row in self.pairs.values() for run in row]
        return [run.run_id for run in self.runs if run.has_ended]

    def without(self, run_ids: Collection[str | None]) -> RunSelection:
        return replace(self, runs=tuple(run for run in self.runs if run.run_id not in run_ids))

    def base_name(self, base: int) -> str | None:
        """The base model in an `RunUsage`: None if all runs have the same."""
        return str(base) if self._has_several_bases else None

    @cached_property
    def _has_several_bases(self) -> bool:
        return len({pair_key.base for pair_key in self.grid}) > 1

    def list_missing_runs(self, pool: Runs) -> list[RunUsage]:
        """The missing runs: planned trials, and the absent partners of other variants' runs."""
        missing = list(self.planned)
        planned = {(run.point, run.seed) for run in self.planned}
        for variant in sorted({run.variant for run in self.runs}):
            own = zip(*(run.place.axes for run in self.runs if run.variant == variant), strict=True)
            is_used = [set(values) != {ANY_VALUE} for values in own]
            absent = {}
            for pair_key in (pair_key for pair_key, by_variant in self.grid.items() if variant not in by_variant):
                axes = itertools.compress(zip(list_pairing_axes(pool), pair_key.axes, strict=True), is_used)
                cell = name_planned_cell(pool, variant, {axis: value for axis, value in axes if value is not ANY_VALUE})
                if (cell, pair_key.seed) not in planned:
                    base = self.base_name(pair_key.base)
                    absent[cell, pair_key.unit] = RunUsage(
                        None, variant, cell, base, pair_key.seed, CompletionStatus.not_run
                    )
            missing += absent.values()
        return [replace(run, unused=run.condition, names=pool.display_names) for run in missing]


def select_compared_runs(
    pool: Runs,
    of: Sequence[str],
    against: Sequence[str],
    at: Mapping[str, Any] | None = None,
    reference: Mapping[str, Any] | None = None,
) -> RunSelection:
    """The runs of these variants at the values in `at`. The values "best" and "mean" keep all runs.

    reference: preferred values of other settings. Each narrows the runs too, unless that leaves a variant no result.
    """
    key = RunSelection, tuple(of), tuple(against), repr(at or {}), repr(reference or {})
    return pool.cached(key, lambda: _build_selection(pool, tuple(of), tuple(against), at or {}, reference or {}))


def _build_selection(
    pool: Runs, of: tuple[str, ...], against: tuple[str, ...], at: Mapping[str, Any], reference: Mapping[str, Any]
) -> RunSelection:
    by_variant = pool.cached(SelectedRun, lambda: _group_runs_by_variant(pool))
    selected = dict(sorted(row_and_run for name in {*of, *against} for row_and_run in by_variant.get(name, {}).items()))
    fixed = {key: value for key, value in at.items() if not is_axis_rule(pool, key, value)}
    for key, value in fixed.items():
        selected = {row: run for row, run in selected.items() if _mask_runs_with_setting(pool, key, value)[row]}
    for key, value in reference.items():
        if key in pool.runs and key not in at:
            matching = {row: run for row, run in selected.items() if _mask_runs_with_setting(pool, key, value)[row]}
            if _list_finished_variants(matching.values()) == _list_finished_variants(selected.values()):
                selected = matching
                fixed[key] = value
    planned = tuple(
        RunUsage(
            None,
            variant,
            name_planned_cell(pool, variant, trial["axes"]),
            None,
            trial["seed"],
            CompletionStatus.missing,
        )
        for trial in pool.missing
        if (variant := trial["variant"]) in (*of, *against) and trial_matches_settings(trial, fixed, pool)
    )
    return RunSelection(of, against, tuple(selected.values()), planned, fixed)


def _list_finished_variants(runs: Iterable[SelectedRun]) -> set[str]:
    """The variants with a run that has ended."""
    return {run.variant for run in runs if run.has_ended}


def list_pairing_axes(pool: Runs) -> list[str]:
    """The names of the values in `PairKey.axes`."""
    return [axis for axis in pool.axes if axis not in (BASE_SEED, "seed")]


def _group_runs_by_variant(pool: Runs) -> dict[str, dict[int, SelectedRun]]:
    """The runs of each variant, by their row in the run table."""
    table, seedless_ids = pool.runs, pool.seedless_ids
    bases = table[BASE_SEED].fillna(0) if BASE_SEED in table else [0] * len(table)
    names = list_pairing_axes(pool)
    columns = [table[name].tolist() for name in ("run_id", "variant", "point", "state", "seed")]
    rows = zip(bases, *columns, list_used_axis_values(table, names), strict=True)
    by_variant: dict[str, dict[int, SelectedRun]] = {}
    for row, (base, run, variant, cell, state, seed, values) in enumerate(rows):
        axes = tuple(values.get(name, ANY_VALUE) for name in names)
        pair_key = PairKey(int(base), int(seed), axes, pool.base_origins.get(int(base), int(base)))
        by_variant.setdefault(variant, {})[row] = SelectedRun(
            run, variant, cell, pair_key, str(state) in keys.ENDED, run not in seedless_ids
        )
    return by_variant


def _mask_runs_with_setting(pool: Runs, key: str, value: Any) -> npt.NDArray[np.bool_]:
    """Which runs have this value of a setting, or stand for all of its values."""
    if key not in pool.runs:
        return np.zeros(len(pool.runs), dtype=bool)
    return pool.cached(
        (equals_setting_value, key, repr(value)),
        lambda: equals_setting_value(pool.runs[key], value).to_numpy(dtype=bool) | mask_unused_axis(pool.runs, key),
    )


def check_comparable_settings(
    pool: Runs, selection: RunSelection, may_differ: Collection[str], accept: bool
) -> list[str]:
    """Raises `ConfigError` if settings differ within a variant, or between two variants and not in `may_differ`.

    accept: only warns, once for the same runs, and returns the names of these settings.
    """
    if selection.absent:
        return []
    trained = [run for run in selection.runs if run.has_ended and not run.run_id.endswith(UNTRAINED_SUFFIX)]
    variants = sorted({run.variant for run in trained})
    axes = (*pool.axes, *(f"{axis}.*" for axis in pool.axes if _holds_several_settings(pool, axis)))
    groups = [([variant], axes) for variant in variants]
    if pool.are_trials:  # the import has already warned about the settings of another trainer
        groups.append((variants, (*axes, *may_differ)))
    differing = []
    for members, allowed in groups:
        run_ids = [run.run_id for run in trained if run.variant in members]

        def check(run_ids: list[str] = run_ids, allowed: tuple[str, ...] = allowed) -> list[SettingDifference]:
            if not may_have_config_mismatch(find_varying_columns(pool, run_ids), allowed):
                return []
            table = pool.cached(
                _select_varying_columns, lambda: _select_varying_columns(resolve_settings_in_effect(pool.runs))
            )
            return check_comparable(replace(pool, runs=table.loc[run_ids].reset_index()), allowed, accept)

        # Many claims use the same runs.
        differing += pool.cached((check_comparable_settings, accept, *run_ids, *allowed), check)
    return sorted({difference.key for difference in differing})


def _holds_several_settings(pool: Runs, axis: str) -> bool:
    """Whether the values of the axis are presets or mappings."""
    return any(name.startswith(f"{axis}.") for name in pool.cached(_holds_several_settings, pool.runs.columns.tolist))


_ID_COLUMNS = ("variant", "point", "sweep", "seed", "state", "model", "task")


def _select_varying_columns(table: pd.DataFrame) -> pd.DataFrame:
    """The columns in which ended runs differ, and those that identify a run. Fewer columns make comparisons faster."""
    table = table[table["state"].isin(keys.ENDED)].set_index("run_id")
    differing = [name for name in table if name not in _ID_COLUMNS and table[name].nunique(dropna=False) > 1]
    return table[[*(name for name in _ID_COLUMNS if name in table), *differing]]


def describe_absent_variants(labels: Collection[str], axis_suffix: str) -> str:
    return f"no finished run of {', '.join(labels)}{axis_suffix}"


def format_axis_suffix(at: Mapping[str, Any]) -> str:
    return "".join(f" at {key} = {value}" for key, value in at.items())
