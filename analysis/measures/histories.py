"""Reads the curves of many runs once for all endpoints, and continues them after an early end."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Any, Literal, NamedTuple

import numpy as np
import numpy.typing as npt
import pandas as pd

from minrl.analysis.measures.endpoints import WINDOW_SHARE, Curves, Endpoint, thin
from minrl.analysis.runs import Runs
from minrl.analysis.runs.untrained import is_untrained
from minrl.analysis.statistics.means import Array
from minrl.core import keys

AfterStop = Literal["carry", "zero"]
NEARLY = 0.9  # an imported run with this share of the steps that it should have is complete
CLOSE = 0.01  # steps that agree to this share are the same: tools count from 0 or from 1
Ints = npt.NDArray[np.int64]
Mask = npt.NDArray[np.bool_]


class Logged(NamedTuple):
    """One metric. values: [runs, steps], NaN where none is logged. not_finite: the last step with NaN or infinity."""

    steps: Ints
    values: Array
    not_finite: Array

    def of(self, rows: npt.NDArray[Any]) -> Logged:
        """These runs, without the steps that none of them has."""
        values = self.values[rows]
        columns = ~np.isnan(values).all(axis=0)
        return Logged(self.steps[columns], values[:, columns], self.not_finite[rows])

    @property
    def ends(self) -> Array:
        """The last step of each run; -1 without a value."""
        return np.asarray(np.where(np.isnan(self.values), -1.0, self.steps).max(axis=1, initial=-1.0))


class Histories:
    """The curves of many runs. Values that are not finite count as not logged.

    By run_id: last (step), length (the last step of a complete run), horizon (the last step that is compared),
    ended_early (it diverged or was stopped), on_target (a rule of `stop_at` ended it), stopped (its accuracy keeps the
    last value), is_custom, is_imported. In the same order: run_ids, states, points.

    Nobody has planned the lengths of imported runs. With them, curves are compared up to the last step that all
    complete runs have. A single value at the end of a run is its final result, and counts wherever the run has ended.
    """

    def __init__(self, runs: Runs, after_stop: AfterStop = "carry", only: frozenset[str] | None = None) -> None:
        """only: the ids of the runs to read; by default all."""
        self.after_stop, self.runs, self._only = after_stop, runs, only
        # Everything else depends only on the runs, so all their histories share it.
        vars(self).update(runs.cached((Histories, only), self._shared))

    def among(self, run_ids: Collection[str]) -> Histories:
        """The histories of these runs, as if there were no others."""
        only = frozenset(run_ids)
        return Histories(self.runs, self.after_stop, only if len(only) < len(self.runs.runs) else None)

    def _shared(self) -> dict[str, Any]:
        """Sets and returns the attributes that depend only on the runs."""
        index, facts = self.runs.cached(_facts, lambda: _facts(self.runs))
        self._rows = np.arange(len(index)) if self._only is None else np.sort([*map(index.get_loc, self._only)])
        self._rows = self._rows.astype(np.intp)
        own = {name: column[self._rows] for name, column in facts.items()}
        self._index, self.states, self.points = index[self._rows], own["state"], own["point"]
        self.run_ids: list[str] = self._index.tolist()
        self.cache: dict[Any, Any] = {}
        last, is_done = own["last"], self.states == "done"
        length = np.nan_to_num(np.where(own["planned"] > 0, own["planned"], np.nanmax(own["max"], initial=0)))
        self._is_base = own["is_imported"] & own["is_untrained"]  # it has no length: its values apply to every step
        is_whole = is_done & ~np.isnan(own["max"]) & ~self._is_base
        self._length: Ints = np.where(is_whole & own["is_imported"], own["max"], length).astype(np.int64)
        self._is_score = is_whole & own["is_imported"] & (own["min"] == own["max"])
        self._has_curves = is_whole & ~self._is_score & own["is_imported"].any()
        self._horizon = self._shortest(self._has_curves)
        self._last = np.where(self._is_base, self._length, last)
        self._ended_early = np.isin(self.states, keys.ENDED_EARLY)
        # Of the `done` runs that lack steps, only those that reached a target have a finish reason of their own.
        short = (self._last < self._horizon) & is_done
        on_target = short & own["has_reason"]
        self._stopped = self._ended_early | on_target | (short & own["is_custom"])
        self.last, self.length, self.horizon = map(self._series, (self._last, self._length, self._horizon))
        self.ended_early, self.on_target, self.stopped = map(
            self._series, (self._ended_early, on_target, self._stopped)
        )
        self.is_custom, self.is_imported = self._series(own["is_custom"]), self._series(own["is_imported"])
        self._are_imported, self._is_untrained = own["is_imported"], own["is_untrained"]
        return {name: value for name, value in vars(self).items() if name not in ("after_stop", "runs")}

    def _series(self, values: npt.NDArray[Any]) -> pd.Series[Any]:
        return pd.Series(values, self._index)

    def _shortest(self, chosen: Mask) -> Ints:
        shortest = self._length[chosen].min() if chosen.any() else self._length
        is_close = chosen & (self._length <= (1 + CLOSE) * shortest)
        return np.where(self._is_score | is_close, self._length, shortest)

    def logged(self, key: str, whole: bool = False) -> Logged:
        """The values of a metric up to each run's horizon, with final results at it. whole: all, at their own steps."""
        if (Logged, key, whole) not in self.cache:
            self.cache[Logged, key, whole] = self._whole(key) if whole else self._until_horizon(key)
        found: Logged = self.cache[Logged, key, whole]
        return found

    def _whole(self, key: str) -> Logged:
        """For a prefix such as ``val/all/pass_at_``, the metric with the largest k that these runs have."""
        names = [name for name in self.runs.logged if name.startswith(key)] if key.endswith("_at_") else []
        for name in sorted(names, key=lambda name: -int(name.removeprefix(key))) or [key]:
            found = self.runs.cached((Logged, name), lambda name=name: _read(self.runs, name)).of(self._rows)  # type: ignore[misc]
            if len(found.steps):
                break
        return found

    def _cut_at(self, key: str) -> Ints:
        """The horizon among the runs that have this metric."""
        having = self._has_curves & (self.logged(key, whole=True).ends >= 0)
        return self._shortest(having) if having.any() else self._horizon

    def _until_horizon(self, key: str) -> Logged:
        whole, horizon = self.logged(key, whole=True), self._cut_at(key)
        if not self._are_imported.any() or (whole.ends <= horizon).all():
            return whole
        is_final = self._are_finals(key)
        steps = np.union1d(whole.steps, horizon[is_final])
        values = np.full((len(horizon), len(steps)), np.nan)
        values[:, np.searchsorted(steps, whole.steps)] = np.where(whole.steps > horizon[:, None], np.nan, whole.values)
        for row in np.flatnonzero(is_final):
            values[row, np.searchsorted(steps, horizon[row])] = np.nanmax(whole.values[row])
        return Logged(steps, values, np.where(whole.not_finite > horizon, np.nan, whole.not_finite)).of(
            np.arange(len(horizon))
        )

    def _are_finals(self, key: str) -> Mask:
        """Which runs have only one value of this metric, late in the run and after their horizon."""
        whole = self.logged(key, whole=True)
        is_single = (~np.isnan(whole.values)).sum(axis=1) == 1
        is_late = (whole.ends > self._cut_at(key)) & (whole.ends > (1 - WINDOW_SHARE) * self._length)
        return np.asarray(is_single & is_late & self._are_imported.any())

    def has_finals(self, key: str) -> bool:
        """Whether any run has a final result of this metric from after its horizon."""
        return bool(self._are_finals(key).any())

    def horizon_of(self, key: str) -> Ints:
        """The last step at which this metric is compared [runs].

        If imported runs have all stopped logging it long before their end, this is the last step that all of them have.
        """
        horizon, ends = self._cut_at(key), self.logged(key).ends
        if not self._are_imported.all():
            return horizon
        complete, window = (ends > 0) & (self._last >= horizon), (1 - WINDOW_SHARE) * horizon
        if complete.any() and not (ends > window)[~self._is_untrained].any():
            horizon = np.minimum(horizon, int(ends[complete].min()))
        is_before = self._is_untrained & (ends > 0) & (ends <= (1 - WINDOW_SHARE) * horizon)
        return np.where(is_before, ends, horizon).astype(np.int64)

    def curve(self, key: str, whole: bool = False) -> pd.DataFrame:
        """`logged` with one row per run and one column per step. A metric that was never logged has no columns."""
        steps, values, _ = self.logged(key, whole)
        return pd.DataFrame(values, self._index, pd.Index(steps, name="step"))

    def measure(self, endpoint: Endpoint) -> pd.Series[float]:
        """The endpoint of each run, by run_id; NaN if missing."""
        return self._series(self.values(endpoint))

    def values(self, endpoint: Endpoint) -> Array:
        """The same as an array [runs]. An endpoint with parts is their mean."""
        asked = "values", self.after_stop, endpoint.key, endpoint.measure, endpoint.is_share, endpoint.parts
        if asked not in self.cache and endpoint.parts:
            self.cache[asked] = np.mean([self.values(part) for part in endpoint.each_part], axis=0)
        if asked not in self.cache:
            found = np.full(len(self.run_ids), np.nan)
            for rows, curves in self.curves(endpoint):
                found[rows] = endpoint.measure(curves)
            self.cache[asked] = found
        return np.array(self.cache[asked])

    def thin(self, endpoint: Endpoint) -> frozenset[str]:
        """The run_ids of runs that lack so many steps of the endpoint's window, compared with their variant's other
        runs, that it is reported."""
        found: set[str] = set()
        for rows, curves in self.curves(endpoint):
            for point in {*self.points[rows]} if np.isnan(curves.values).any() else ():
                own = self.points[rows] == point
                found.update(self.run_ids[row] for row in rows[own][thin(endpoint.measure, curves.of(own))])
        return frozenset(found)

    def curves(self, endpoint: Endpoint) -> list[tuple[npt.NDArray[np.intp], Curves]]:
        """The runs with one horizon, and their curves. The accuracy of a stopped run continues."""
        asked = Curves, self.after_stop, endpoint.key, endpoint.is_share
        if asked not in self.cache:
            horizons = self.horizon_of(endpoint.key) if len(self.logged(endpoint.key).steps) else np.empty(0)
            groups = {int(horizon): np.flatnonzero(horizons == horizon) for horizon in np.unique(horizons)}
            self.cache[asked] = [(rows, self._continued(endpoint, rows, horizon)) for horizon, rows in groups.items()]
        return list(self.cache[asked])

    def _continued(self, endpoint: Endpoint, rows: npt.NDArray[np.intp], horizon: int) -> Curves:
        (steps, values, _), last, stopped = self.logged(endpoint.key).of(rows), self._last[rows], self._stopped[rows]
        if endpoint.is_share and stopped.any():
            if horizon not in steps:  # all runs have stopped, so the last step has no column yet
                steps, values = np.append(steps, horizon), np.pad(values, ((0, 0), (0, 1)), constant_values=np.nan)
            carried = pd.DataFrame(values).ffill(axis=1).to_numpy()
            if self.after_stop == "zero":  # `done` runs that ended early had reached their target, and keep their value
                carried = np.where(self._ended_early[rows, None], 0.0, carried)
            values = np.where((steps > last[:, None]) & stopped[:, None] & np.isnan(values), carried, values)
            last = np.where(stopped, np.maximum(last, horizon), last)
        return Curves(steps.astype(float), values, last, horizon)


def _read(runs: Runs, key: str) -> Logged:
    """The values of one metric, for all rows of the run table."""
    run, step, value = runs.values_of(key)
    finite, known = np.isfinite(value), runs.logged_runs
    steps, column = np.unique(step[finite], return_inverse=True)
    # The last row is for the runs that have logged nothing, whose place is -1.
    wide, broken = np.full((len(known) + 1, len(steps)), np.nan), np.full(len(known) + 1, np.nan)
    wide[run[finite], column] = value[finite]
    np.fmax.at(broken, run[~finite], step[~finite])
    places = known.get_indexer(pd.Index(runs.runs["run_id"]))
    return Logged(steps, wide[places], broken[places])


def _facts(runs: Runs) -> tuple[pd.Index[Any], Mapping[str, npt.NDArray[Any]]]:
    """The run ids, and arrays with what is known about each run without other variants."""
    names = ["trial_id", "point", "state", "finish_reason", "trainer.steps", "program.command"]
    table = runs.runs.filter(["run_id", *names]).set_index("run_id")
    is_imported = table["trial_id"].isna() if "trial_id" in table else pd.Series(False, table.index)
    table = table.reindex(columns=names)
    is_custom, last = table["program.command"].notna() & ~is_imported, runs.last_steps.reindex(table.index)
    state, planned = table["state"].astype(object).fillna(""), table["trainer.steps"].astype(float)
    if is_custom.any():  # a custom trainer may give each variant another length, which a run that is done shows
        has_done = (state == "done").groupby(table["point"]).transform("any")
        longest = last.groupby(table["point"]).transform("max")
        planned = planned.mask(is_custom & has_done & longest.notna(), longest)
    facts = {
        **{"state": state, "point": table["point"].astype(object), "last": last, "planned": planned},
        **{str(name): ends for name, ends in runs.step_ranges.reindex(table.index).astype(float).items()},
        **{"is_custom": is_custom, "is_imported": is_imported, "is_untrained": is_untrained(table.index)},
        "has_reason": table["finish_reason"].notna() & ~table["finish_reason"].isin(["done"]),
    }
    return table.index, {name: np.asarray(column) for name, column in facts.items()}


def full_key(key: str, logged: Iterable[str]) -> str:
    """Completes a prefix such as ``val/all/average_at_`` with the largest logged number of responses."""
    if not key.endswith("_at_"):
        return key
    return f"{key}{max((int(name.removeprefix(key)) for name in logged if name.startswith(key)), default=0)}"
