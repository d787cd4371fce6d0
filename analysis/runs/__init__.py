"""Runs as two data frames: read, archived, pooled and checked.

`Runs` says what its data allow: `are_trials`, `has_standard_settings`, `has_standard_metrics`, `has_one_step`, and what
other tools' files have `declared`. Ask for these properties, and not for the source.

`Runs.cached` computes a result once for a set of runs, so never change their data frames in place.

Code that runs for each variant or endpoint uses `Runs.read_column` and `Runs.get_metric_arrays`, because one call of
pandas takes longer than a loop over the runs.
"""

from __future__ import annotations

import warnings
from collections.abc import Callable, Collection, Hashable, Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from functools import cached_property
from typing import TYPE_CHECKING, Any

import numpy as np
import numpy.typing as npt
import pandas as pd

from minrl.analysis.runs.columns import read_columns
from minrl.analysis.runs.contents import find_standard_runs
from minrl.analysis.runs.declarations import Declarations, parse_declarations
from minrl.core import keys
from minrl.core.errors import ConfigError, did_you_mean
from minrl.records.display_names import DisplayNames, merge_display_names, read_display_names
from minrl.records.environment import TrialEnvironment
from minrl.records.imported import ImportMetadata
from minrl.records.origin import Origin
from minrl.records.plan import EMPTY_PLAN, Plan, PlanEntry

if TYPE_CHECKING:
    from pathlib import Path

    import pyarrow as pa

# A run table has a column for each setting, more than 100. pandas mistakes that for many inserts, and warns.
warnings.filterwarnings("ignore", "DataFrame is highly fragmented", pd.errors.PerformanceWarning, r"minrl\.")


ALL_KEYS = ("*",)
IMPORTED = "imported"  # the folder in the runs folder with the studies that other tools have logged
UNTRAINED_SUFFIX = (
    "@0"  # suffix of run ids that stand for the untrained model: in minrl's runs, "abc@0" is step 0 of run "abc"
)


@dataclass(frozen=True)
class Runs:
    """The trials of one sweep.

    `runs` has one row per trial, sorted by point and seed:

        run_id, trial_id, sweep, variant, point, scale, state, finish_reason   string (missing: NA)
        git_commit, code_hash, hardware                                        string (missing: NA)
        seed                                                                   int64
        git_dirty                                                              bool, False if not recorded
        started                                                                datetime64[ms, UTC]
        model, task                                                            string, a description
        heldout                                                                float64, held-out problems (missing: NaN)
        one column per configuration key, with its dotted name                 number, bool or string, as parsed; axes
                                                                               keep the values of the sweep file

    `metrics` has one row per logged value, sorted by point, seed, key and step. No (run_id, key, step) occurs twice:

        run_id, variant, point, key   category (of text): ten million rows fit into 400 MB, and selecting a metric takes
                                      milliseconds; points are in the order of `points`
        one column per axis, with its dotted name
        seed, step                    int64
        value                         float64
        timestamp                     datetime64[ms, UTC]

    The column `point` names a grid cell: a variant at one value of each axis, such as ``grpo`` or ``grpo, n=8``.
    If an axis does not apply to all runs, the column `unused_axes` marks the others (`frames.list_unused_axes`).

    points: all points of the sweep in order of first appearance, including those removed by `select`, so that a
    variant's colour does not depend on the others.
    axes: the dotted names of the sweep's axes.
    plan: the plan.json of the sweep's newest submission, None if the store has none.
        imported: what the files of another tool declare about its runs; None for the trials of a sweep.
    environments: the distinct environments of the trials (package versions, hardware), if they were requested.
    source: where the runs were read from, for messages.
    held: the values of axes to which the runs were restricted (`slices.select_by_settings`).
    axis_rules: whether comparisons take the best value of an axis or its mean, if not by default (`axis_rules`).
    at_all_values: in a figure that shows only best values, the runs among which these were chosen.
    all_variants: in a figure that shows only some variants, the runs of all. Verdicts are corrected for these.
    labelled_axes: the axes whose values have become a part of the variants' names (`label_by_axes`).
    pooled_looks: the planned looks of several sweeps, which have no common plan. Use `looks` instead.
    known_missing: replaces the plan's missing trials after runs were pooled or selected. Use `missing` instead.
    unread: the metrics that the runs have logged, but that were not read.
    problems: for files that were read directly, makes the table of `analysis.runs.problems`.
    pooled_from: the sweeps of pooled runs, without their metrics. They show where each run's records are.
    accepts_differences: the user has accepted that these runs differ in more than their variants.
    baseline, main_metrics: the variant and the endpoints that the user has chosen for all views, the main one first.
    base_origins: the seed of each base model that `renumber_bases` has given another number.
    folders: the trial folders that were read, by run_id. The records of other runs are at `source`.
    earlier_ends: by run_id, the steps at which a run had finished before it got more (`analysis.runs.common_end`).
    until: the step of the earlier end, if the runs were read as they were there (`analysis.runs.earlier_ends`).
    `earlier_ends` then has only the runs that were read from such an end.
    origins: what the scores came from, by the values in the column `origin`. Pooled runs have them in `pooled_from`.
    outputs: the project's files that a variant writes, which are no edits for the others (`find_variant_outputs`).

    Do not change the data frames in place, because results are cached. `dataclasses.replace` gives an empty cache.
    """

    sweep: str
    runs: pd.DataFrame
    metrics: pd.DataFrame
    axes: tuple[str, ...]
    points: tuple[str, ...]
    plan: Plan | None = None
    environments: tuple[TrialEnvironment, ...] = ()
    source: str = field(default="", repr=False)  # an address may hold a password
    held: Mapping[str, Any] = field(default_factory=dict)
    pooled_looks: tuple[int, ...] = ()
    known_missing: tuple[PlanEntry, ...] | None = None
    unread: tuple[str, ...] = ()
    problems: Callable[[], pa.Table | None] | None = field(default=None, repr=False)
    pooled_from: tuple[Runs, ...] = field(default=(), repr=False)
    folders: Mapping[str, Path] = field(default_factory=dict, repr=False)
    accepts_differences: bool = False
    baseline: str | None = None
    main_metrics: tuple[str, ...] = ()
    base_origins: Mapping[int, int] = field(default_factory=dict, repr=False)
    labelled_axes: tuple[str, ...] = ()
    axis_rules: Mapping[str, str] = field(default_factory=dict)
    at_all_values: Runs | None = field(default=None, repr=False)
    all_variants: Runs | None = field(default=None, repr=False)
    earlier_ends: Mapping[str, tuple[int, ...]] = field(default_factory=dict, repr=False)
    until: int | None = None
    origins: Mapping[str, Origin] = field(default_factory=dict, repr=False)
    outputs: frozenset[str] = field(default=frozenset(), repr=False)
    imported: ImportMetadata | None = field(default=None, repr=False)

    def select(self, variants: Collection[str]) -> Runs:
        """Keeps only these variants. Raises `ConfigError` for a variant that the sweep does not have."""
        self.check_variants(variants)
        chosen = list(variants)
        runs, metrics = self.runs, self.metrics
        if not set(chosen) >= set(self.variants):
            runs = runs[runs["variant"].isin(chosen)]
            metrics = metrics[metrics["variant"].isin(chosen)]
        return replace(
            self,
            runs=runs.reset_index(drop=True),
            metrics=metrics.reset_index(drop=True),
            known_missing=tuple(trial for trial in self.missing if trial["variant"] in chosen),
        )

    def replace_metrics(self, metrics: pd.DataFrame) -> Runs:
        """The same runs with other metrics. Unlike `dataclasses.replace`, it keeps the columns of `read_column`."""
        changed = replace(self, metrics=metrics)
        changed._cache[read_columns] = self._read_columns()
        return changed

    def check_variants(self, variants: Collection[str]) -> None:
        """Raises `ConfigError` for a variant that the sweep does not have."""
        existing = self.variants
        for variant in variants:
            if variant not in existing:
                suggestion = did_you_mean(variant, existing, most=3)
                is_pooled = " + " in self.sweep
                owner, pronoun = (
                    ("the sweeps have", "they have") if is_pooled else (f"sweep {self.sweep!r} has", "it has")
                )
                names = ", ".join(repr(name) if "," in name else name for name in existing)
                raise ConfigError(f"{owner} no variant {variant!r}{suggestion}; {pronoun} {names}")

    def cached[T](self, key: Hashable, compute: Callable[[], T]) -> T:
        """The result of `compute`, which is called once for each `key`. Callers share the result.

        The result must not refer to these runs: the cycle would keep outdated copies of a running sweep in memory.
        """
        if key not in self._cache:
            self._cache[key] = compute()
        value: T = self._cache[key]
        return value

    @cached_property
    def _cache(self) -> dict[Hashable, Any]:
        return {}

    def __getstate__(self) -> dict[str, Any]:
        """Copies and pickles have no cached results."""
        return {attribute.name: getattr(self, attribute.name) for attribute in fields(self)}

    def read_column(self, name: str) -> Sequence[Any]:
        """A column of `runs` as plain values, which are much faster to loop over. None for runs without a value."""
        return self._read_columns().get(name) or [None] * len(self.runs)

    def _read_columns(self) -> Mapping[str, Sequence[Any]]:
        return self.cached(read_columns, lambda: read_columns(self.runs))

    def get_metric_arrays(
        self, key: str
    ) -> tuple[npt.NDArray[np.intp], npt.NDArray[np.int64], npt.NDArray[np.float64]]:
        """One metric as three arrays of shape [num_values]: the run's index in `logged_runs`, step and value."""
        rows = np.flatnonzero(self._keys == key)
        return self._run_ids.codes[rows].astype(np.intp), self._steps[rows], self._values[rows]

    @cached_property
    def logged_positions(self) -> npt.NDArray[np.intp]:
        """For each row of `runs`, the index of the run in `logged_runs`; -1 if it is not there."""
        positions = {run_id: index for index, run_id in enumerate(self.logged_runs)}
        return np.array([positions.get(run_id, -1) for run_id in self.runs["run_id"].tolist()], dtype=np.intp)

    def reduce_by_run(self, reduction: np.ufunc, values: npt.NDArray[Any]) -> npt.NDArray[np.float64]:
        """Reduces a number for each row of `metrics` to one for each row of `runs`; NaN for a run without any.

        reduction: `np.fmin` or `np.fmax`, which skip NaN.
        """
        starts = self._block_starts
        by_run: npt.NDArray[np.float64] = np.full(len(self.logged_runs) + 1, np.nan)  # the last one is for position -1
        reduction.at(by_run, self._run_ids.codes[starts], reduction.reduceat(values, starts))
        return by_run[self.logged_positions]

    @cached_property
    def _block_starts(self) -> npt.NDArray[np.intp]:
        """The rows of `metrics` at which the run changes. Added metrics give a run several blocks of rows."""
        return np.flatnonzero(np.diff(self._run_ids.codes, prepend=np.int8(-1)))

    @cached_property
    def logged_runs(self) -> pd.Index[Any]:
        """The run ids that `get_metric_arrays` refers to."""
        run_ids: pd.Index[Any] = pd.Index(self._run_ids.categories.tolist(), dtype="object", name="run_id")
        return run_ids

    @cached_property
    def _run_ids(self) -> pd.Categorical:
        return pd.Categorical(self.metrics["run_id"])

    @cached_property
    def _keys(self) -> pd.Categorical:
        return pd.Categorical(self.metrics["key"])

    @cached_property
    def _steps(self) -> npt.NDArray[np.int64]:
        return self.metrics["step"].to_numpy(dtype=np.int64)

    @cached_property
    def _values(self) -> npt.NDArray[np.float64]:
        return self.metrics["value"].to_numpy(dtype=np.float64)

    @cached_property
    def variants(self) -> tuple[str, ...]:
        """The variants that have a run, sorted."""
        return tuple(sorted(map(str, self.runs["variant"].unique())))

    @cached_property
    def logged(self) -> tuple[str, ...]:
        """The keys of all metrics, sorted."""
        return tuple(sorted(map(str, self._keys.unique().tolist())))

    @cached_property
    def all_keys(self) -> frozenset[str]:
        """The keys of all metrics, also of those that were not read."""
        return frozenset((*self.logged, *self.unread))

    @cached_property
    def missing(self) -> tuple[PlanEntry, ...]:
        """The planned trials that are still to start, as the plan lists them: variant, seed, axes, trial_id."""
        if self.known_missing is not None:
            return self.known_missing
        planned = (self.plan or EMPTY_PLAN).get("trials", ())
        started = set(self.runs["trial_id"].dropna().tolist()) if planned else set()
        return tuple(trial for trial in planned if trial["trial_id"] not in started and "stop_reason" not in trial)

    @cached_property
    def last_steps(self) -> npt.NDArray[np.float64]:
        """For each row of `runs`, the last step with a finite value; NaN without one."""
        is_finite = np.isfinite(self._values)
        return self.reduce_by_run(np.fmax, self._steps if is_finite.all() else np.where(is_finite, self._steps, np.nan))

    @cached_property
    def step_ranges(self) -> tuple[npt.NDArray[np.float64], npt.NDArray[np.float64]]:
        """For each row of `runs`, the first and the last step with any value; NaN without one."""
        return self.reduce_by_run(np.fmin, self._steps), self.reduce_by_run(np.fmax, self._steps)

    @cached_property
    def final_problems(self) -> pd.Series[float]:
        """The number of problems in the final evaluation, by run_id. Runs that have not logged it are left out."""
        rows = self.metrics[self.metrics["key"] == keys.final_key(keys.VAL_ALL, keys.PROBLEMS)]
        counts: pd.Series[float] = rows["value"].groupby(rows["run_id"].astype(str)).last()
        return counts

    @cached_property
    def has_one_step(self) -> bool:
        """Whether all metrics are of the same step, as in a table of final scores."""
        return bool(len(self._steps) and (self._steps == self._steps[0]).all())

    @cached_property
    def logged_once(self) -> frozenset[str]:
        """The metrics whose values are all of one step."""
        steps = self.metrics.groupby("key", observed=True)["step"].agg(["min", "max"])
        return frozenset(steps.index[steps["min"] == steps["max"]])

    @cached_property
    def declared(self) -> Declarations:
        """What the files declare about these runs, such as their benchmarks and the names of their metrics."""
        return parse_declarations(self.imported or {})

    @cached_property
    def display_names(self) -> DisplayNames:
        """What views call the variants and benchmarks."""
        if self.plan is None and self.pooled_from:
            return merge_display_names((source.display_names for source in self.pooled_from), self.variants)
        if self.imported is not None:
            return DisplayNames(**self.imported.get("display_names", {}))
        return read_display_names(self.plan)

    @cached_property
    def are_trials(self) -> bool:
        """Whether minrl has started all runs. Their settings are then complete, and a sweep can add more of them."""
        return self.imported is None

    @cached_property
    def has_standard_settings(self) -> bool:
        """Whether the settings of the schema say all about how each run was trained and evaluated."""
        return self.are_trials and bool(find_standard_runs(self.runs).all())

    @property
    def has_standard_metrics(self) -> bool:
        """Whether all metrics have the names and the meanings of `minrl.core.keys`. Standard settings imply this."""
        return self.has_standard_settings

    @cached_property
    def seedless_ids(self) -> frozenset[str]:
        """The ids of the runs whose seed minrl has made up. Equal made-up seeds do not make two runs a pair.

        Copies of the untrained model are never among them, because its one result applies to every seed.
        """
        trained = frozenset(run for run in self.read_column("run_id") if not run.endswith(UNTRAINED_SUFFIX))
        return trained.intersection(self.declared.without_seed) if self.declared.has_seeds else trained

    @property
    def looks(self) -> tuple[int, ...]:
        """The numbers of seeds after which the study is tested (planned looks); empty for a study of fixed size."""
        return self.pooled_looks or tuple((self.plan or EMPTY_PLAN).get("looks") or ())

    @cached_property
    def selected_cells(self) -> list[str]:
        """The grid cells that are left after `select`, in the order of `points`."""
        present = set(self.runs["point"])
        return [point for point in self.points if point in present]
