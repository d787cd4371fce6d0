"""Reads the curves of many runs once for all endpoints, and continues them after an early end."""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable, Iterable, Mapping
from dataclasses import dataclass
from functools import cached_property, partial
from typing import Any, Literal

import numpy as np
import numpy.typing as npt
import pandas as pd

from minrl.analysis.measures.endpoints import WINDOW_SHARE, Curves, Endpoint, has_sparse_window
from minrl.analysis.runs import Runs
from minrl.analysis.runs.contents import find_standard_runs
from minrl.analysis.runs.untrained import is_untrained
from minrl.analysis.statistics.means import Array
from minrl.core import keys

AfterStop = Literal["carry", "zero"]
MIN_COMPLETE_SHARE = 0.9  # an unplanned run with this share of the steps that it should have is complete
STEP_TOLERANCE = 0.01  # steps that agree to this share are the same: tools count from 0 or from 1
Ints = npt.NDArray[np.int64]
Mask = npt.NDArray[np.bool_]


def is_shorter(steps: float, other: float) -> bool:
    """Whether a run with `steps` has trained less than one with `other`."""
    return (1 + STEP_TOLERANCE) * steps < other


@dataclass(frozen=True)
class LoggedMetric:
    """One metric. values: [runs, steps], NaN where none is logged. not_finite: the last step with NaN or infinity."""

    steps: Ints
    values: Array
    not_finite: Array

    def select_runs(self, rows: npt.NDArray[Any]) -> LoggedMetric:
        """These runs, without the steps that none of them has."""
        values = self.values[rows]
        columns = ~np.isnan(values).all(axis=0)
        return LoggedMetric(self.steps[columns], values[:, columns], self.not_finite[rows])

    @cached_property
    def ends(self) -> Array:
        """The last step of each run; -1 without a value."""
        return np.asarray(np.where(np.isnan(self.values), -1.0, self.steps).max(axis=1, initial=-1.0))


class RunHistories:
    """The curves of many runs. Values that are not finite count as not logged.

    By run_id: last (step), length (the last step of a complete run), horizon (the last step that is compared),
    ended_early (it diverged or was stopped), on_target (a rule of `stop_at` ended it), stopped (its accuracy keeps the
    last value), sets_own_length (a trial whose settings do not fix its steps), is_unplanned (no trial, so it has no
    planned length). In the same order: run_ids, states, points, and is_standard.

    If any run is unplanned, curves are compared up to the last step that all complete runs have.
    A single value at the end of a run is its final result, and is compared even at a later step.
    """

    def __init__(self, runs: Runs, after_stop: AfterStop = "carry", only: frozenset[str] | None = None) -> None:
        """Reads the runs whose ids are in `only`; by default all."""
        self.after_stop, self.runs, self._only = after_stop, runs, only
        # Everything else depends only on the runs, so all their histories share it.
        vars(self).update(runs.cached((RunHistories, only), self._init_shared_attributes))

    def select_runs(self, run_ids: Collection[str]) -> RunHistories:
        """The histories of these runs, as if there were no others."""
        only = frozenset(run_ids)
        return RunHistories(self.runs, self.after_stop, only if len(only) < len(self.runs.runs) else None)

    def _init_shared_attributes(self) -> dict[str, Any]:
        """Sets and returns the attributes that depend only on the runs."""
        index, all_properties = self.runs.cached(_read_run_properties, lambda: _read_run_properties(self.runs))
        self._rows = np.arange(len(index)) if self._only is None else np.sort(list(map(index.get_loc, self._only)))
        self._rows = self._rows.astype(np.intp)
        properties = {name: column[self._rows] for name, column in all_properties.items()}
        self._index = index[self._rows]
        self.states = properties["state"]
        self.points = properties["point"]
        self.run_ids: list[str] = self._index.tolist()
        self._cache: dict[Hashable, Any] = {}
        last = properties["last"]
        is_done = self.states == "done"
        length = np.nan_to_num(
            np.where(properties["planned"] > 0, properties["planned"], np.nanmax(properties["max"], initial=0))
        )
        # A base model with its own result has no length: its values apply to every step.
        self._is_base = properties["is_unplanned"] & properties["is_untrained"]
        is_complete = is_done & ~np.isnan(properties["max"]) & ~self._is_base
        self._length: Ints = np.where(is_complete & properties["is_unplanned"], properties["max"], length).astype(
            np.int64
        )
        self._has_single_step = is_complete & properties["is_unplanned"] & (properties["min"] == properties["max"])
        self._has_curves = is_complete & ~self._has_single_step & properties["is_unplanned"].any()
        self._horizon = self._compute_common_horizon(self._has_curves)
        self._last = np.where(self._is_base, self._length, last)
        self._ended_early = np.isin(self.states, keys.ENDED_EARLY)
        # Of the `done` runs that lack steps, only those that reached a target have a finish reason of their own.
        is_short = (self._last < self._horizon) & is_done
        on_target = is_short & properties["has_reason"]
        self._stopped = self._ended_early | on_target | (is_short & properties["sets_own_length"])
        self.last, self.length, self.horizon = map(self._to_series, (self._last, self._length, self._horizon))
        self.ended_early, self.on_target, self.stopped = map(
            self._to_series, (self._ended_early, on_target, self._stopped)
        )
        self.sets_own_length = self._to_series(properties["sets_own_length"])
        self.is_unplanned = self._to_series(properties["is_unplanned"])
        self._is_unplanned = properties["is_unplanned"]
        self.is_standard: Mask = ~(properties["sets_own_length"] | properties["is_unplanned"])
        self._is_untrained = properties["is_untrained"]
        return {name: value for name, value in vars(self).items() if name not in ("after_stop", "runs")}

    def cached[T](self, key: Hashable, compute: Callable[[], T]) -> T:
        """Like `Runs.cached`, for these runs. If the result depends on `after_stop`, `key` must include it."""
        if key not in self._cache:
            self._cache[key] = compute()
        value: T = self._cache[key]
        return value

    def _to_series(self, values: npt.NDArray[Any]) -> pd.Series[Any]:
        return pd.Series(values, self._index)

    def _compute_common_horizon(self, is_selected: Mask) -> Ints:
        shortest = self._length[is_selected].min() if is_selected.any() else self._length
        is_close = is_selected & (self._length <= (1 + STEP_TOLERANCE) * shortest)
        return np.where(self._has_single_step | is_close, self._length, shortest)

    def logged(self, key: str, whole: bool = False) -> LoggedMetric:
        """The values of a metric up to each run's horizon. A final result from a later step is moved to the horizon.

        whole: returns all values at the steps at which they were logged.
        """
        return self.cached(
            (LoggedMetric, key, whole), lambda: self._read_all_steps(key) if whole else self._truncate_at_horizon(key)
        )

    def resolve_key(self, key: str) -> str:
        """For a prefix such as ``val/all/pass_at_``, the metric with the largest k that these runs have."""

        def find_largest() -> str:
            names = [name for name in self.runs.logged if name.startswith(key)]
            for name in sorted(names, key=lambda name: -int(name.removeprefix(key))) or [key]:
                if not np.isnan(self._read_all_runs(name).values[self._rows]).all():
                    break
            return name

        return self.cached((RunHistories.resolve_key, key), find_largest) if key.endswith("_at_") else key

    def _read_all_steps(self, key: str) -> LoggedMetric:
        return self._read_all_runs(self.resolve_key(key)).select_runs(self._rows)

    def _read_all_runs(self, key: str) -> LoggedMetric:
        return self.runs.cached((LoggedMetric, key), partial(_read_metric, self.runs, key))

    def _compute_metric_horizon(self, key: str) -> Ints:
        """The horizon among the runs that have this metric."""
        if not self._has_curves.any():
            return self._horizon
        has_metric = self._has_curves & (self.logged(key, whole=True).ends >= 0)
        return self._compute_common_horizon(has_metric) if has_metric.any() else self._horizon

    def _truncate_at_horizon(self, key: str) -> LoggedMetric:
        full_curves, horizon = self.logged(key, whole=True), self._compute_metric_horizon(key)
        if not self._is_unplanned.any() or (full_curves.ends <= horizon).all():
            return full_curves
        is_final = self._late_final_result_mask(key)
        steps = np.union1d(full_curves.steps, horizon[is_final])
        values = np.full((len(horizon), len(steps)), np.nan)
        values[:, np.searchsorted(steps, full_curves.steps)] = np.where(
            full_curves.steps > horizon[:, None], np.nan, full_curves.values
        )
        for row in np.flatnonzero(is_final):
            values[row, np.searchsorted(steps, horizon[row])] = np.nanmax(full_curves.values[row])
        not_finite = np.where(full_curves.not_finite > horizon, np.nan, full_curves.not_finite)
        return LoggedMetric(steps, values, not_finite).select_runs(np.arange(len(horizon)))

    def _late_final_result_mask(self, key: str) -> Mask:
        """Which runs have only one value of this metric, late in the run and after their horizon."""
        full_curves = self.logged(key, whole=True)
        is_single = (~np.isnan(full_curves.values)).sum(axis=1) == 1
        is_late = (full_curves.ends > self._compute_metric_horizon(key)) & (
            full_curves.ends > (1 - WINDOW_SHARE) * self._length
        )
        return np.asarray(is_single & is_late & self._is_unplanned.any())

    def has_late_final_result(self, key: str) -> bool:
        """Whether any run has a final result of this metric from after its horizon."""
        return bool(self._late_final_result_mask(key).any())

    def last_compared_steps(self, key: str) -> Ints:
        """The last step at which this metric is compared [runs].

        If unplanned runs have all stopped logging it long before their end, it is the last step that they all have.
        """
        horizon = self._compute_metric_horizon(key)
        if not self._is_unplanned.all():
            return horizon
        ends = self.logged(key).ends
        complete = (ends > 0) & (self._last >= horizon)
        window = (1 - WINDOW_SHARE) * horizon
        if complete.any() and not (ends > window)[~self._is_untrained].any():
            horizon = np.minimum(horizon, int(ends[complete].min()))
        is_before = self._is_untrained & (ends > 0) & (ends <= (1 - WINDOW_SHARE) * horizon)
        return np.where(is_before, ends, horizon).astype(np.int64)

    def curve(self, key: str, whole: bool = False) -> pd.DataFrame:
        """`logged` with one row per run and one column per step. A metric that was never logged has no columns."""
        logged = self.logged(key, whole)
        return pd.DataFrame(logged.values, self._index, pd.Index(logged.steps, name="step"))

    def measure(self, endpoint: Endpoint) -> pd.Series[float]:
        """The endpoint of each run, by run_id; NaN if missing."""
        return self._to_series(self.values(endpoint))

    def values(self, endpoint: Endpoint) -> Array:
        """The endpoint of each run [runs]; NaN if missing. An endpoint with parts is their mean."""
        cache_key = "values", self.after_stop, endpoint.key, endpoint.measure, endpoint.survives_stop, endpoint.parts
        return np.array(self.cached(cache_key, lambda: self._compute_values(endpoint)))

    def _compute_values(self, endpoint: Endpoint) -> Array:
        if endpoint.parts:
            return np.asarray(np.mean([self.values(part) for part in endpoint.part_endpoints], axis=0))
        values = np.full(len(self.run_ids), np.nan)
        for rows, curves in self.curves(endpoint):
            values[rows] = endpoint.measure(curves)
        return values

    def find_sparse_runs(self, endpoint: Endpoint) -> frozenset[str]:
        """The ids of runs with far fewer values in the endpoint's window than the other runs of their grid cell."""
        thin_runs: set[str] = set()
        for rows, curves in self.curves(endpoint):
            if not np.isnan(curves.values).any():
                continue
            for cell in set(self.points[rows]):
                in_cell = self.points[rows] == cell
                thin_rows = rows[in_cell][has_sparse_window(endpoint.measure, curves.of(in_cell))]
                thin_runs.update(self.run_ids[row] for row in thin_rows)
        return frozenset(thin_runs)

    def curves(self, endpoint: Endpoint) -> list[tuple[npt.NDArray[np.intp], Curves]]:
        """For each horizon, the rows of its runs and their curves. A stopped run keeps its last accuracy."""
        cache_key = Curves, self.after_stop, endpoint.key, endpoint.survives_stop
        return list(self.cached(cache_key, lambda: self._build_curves(endpoint)))

    def _build_curves(self, endpoint: Endpoint) -> list[tuple[npt.NDArray[np.intp], Curves]]:
        horizons = self.last_compared_steps(endpoint.key) if len(self.logged(endpoint.key).steps) else np.empty(0)
        groups = {int(horizon): np.flatnonzero(horizons == horizon) for horizon in np.unique(horizons)}
        return [(rows, self._extend_stopped_runs(endpoint, rows, horizon)) for horizon, rows in groups.items()]

    def find_worst_value(self, endpoint: Endpoint) -> float:
        """0 for an accuracy. A score has no lower bound, so it is the lowest value that any run has logged."""
        if endpoint.is_share:
            return 0.0
        return float(np.fmin.reduce(self._read_all_runs(endpoint.key).values, axis=None, initial=np.nan))

    def _extend_stopped_runs(self, endpoint: Endpoint, rows: npt.NDArray[np.intp], horizon: int) -> Curves:
        logged = self.logged(endpoint.key).select_runs(rows)
        steps, values = logged.steps, logged.values
        last = self._last[rows]
        stopped = self._stopped[rows]
        if endpoint.survives_stop and stopped.any():
            if horizon not in steps:  # all runs have stopped, so the last step has no column yet
                steps = np.append(steps, horizon)
                values = np.pad(values, ((0, 0), (0, 1)), constant_values=np.nan)
            carried = pd.DataFrame(values).ffill(axis=1).to_numpy()
            if self.after_stop == "zero":  # `done` runs that ended early had reached their target, and keep their value
                carried = np.where(self._ended_early[rows, None], self.find_worst_value(endpoint), carried)
            values = np.where((steps > last[:, None]) & stopped[:, None] & np.isnan(values), carried, values)
            last = np.where(stopped, np.maximum(last, horizon), last)
        return Curves(steps.astype(float), values, last, horizon)


def _read_metric(runs: Runs, key: str) -> LoggedMetric:
    """The values of one metric, for all rows of the run table."""
    run, step, value = runs.get_metric_arrays(key)
    finite = np.isfinite(value)
    run_ids = runs.logged_runs
    steps, column = np.unique(step[finite], return_inverse=True)
    # The last row is for the runs that have logged nothing, whose index is -1.
    values = np.full((len(run_ids) + 1, len(steps)), np.nan)
    last_non_finite = np.full(len(run_ids) + 1, np.nan)
    values[run[finite], column] = value[finite]
    np.fmax.at(last_non_finite, run[~finite], step[~finite])
    return LoggedMetric(steps, values[runs.logged_positions], last_non_finite[runs.logged_positions])


def _read_run_properties(runs: Runs) -> tuple[pd.Index[Any], Mapping[str, npt.NDArray[Any]]]:
    """The run ids, and arrays with the properties of each run that do not depend on other variants."""
    index = pd.Index(runs.runs["run_id"])
    is_unplanned = pd.isna(_read_object_column(runs, "trial_id")) & ("trial_id" in runs.runs)
    sets_own_length = ~find_standard_runs(runs.runs) & ~is_unplanned
    states = np.array([state or "" for state in runs.read_column("state")], dtype=object)
    points = _read_object_column(runs, "point")
    planned = np.array(runs.read_column("trainer.steps"), dtype=float)
    for cell in set(points[sets_own_length]):  # finished runs show the length of such a cell
        in_cell = points == cell
        max_step = np.fmax.reduce(runs.last_steps[in_cell])
        if "done" in states[in_cell] and not np.isnan(max_step):
            planned[in_cell & sets_own_length] = max_step
    return index, {
        "state": states,
        "point": points,
        "last": runs.last_steps,
        "planned": planned,
        "min": runs.step_ranges[0],
        "max": runs.step_ranges[1],
        "sets_own_length": sets_own_length,
        "is_unplanned": is_unplanned,
        "is_untrained": is_untrained(index),
        "has_reason": np.array([reason not in (None, "done") for reason in runs.read_column("finish_reason")], bool),
    }


def _read_object_column(runs: Runs, name: str) -> npt.NDArray[np.object_]:
    return np.array(runs.read_column(name), dtype=object)


def complete_metric_key(key: str, logged: Iterable[str]) -> str:
    """Completes a prefix such as ``val/all/average_at_`` with the largest logged number of responses."""
    if not key.endswith("_at_"):
        return key
    return f"{key}{max((int(name.removeprefix(key)) for name in logged if name.startswith(key)), default=0)}"
