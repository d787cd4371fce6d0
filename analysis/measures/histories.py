"""Reads the curves of many runs once for all endpoints, and continues them after an early end."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Literal

import numpy as np
import pandas as pd

from minrl.analysis.measures.endpoints import WINDOW_SHARE, Curves, Endpoint, thin
from minrl.analysis.runs import Runs
from minrl.analysis.runs.untrained import is_untrained
from minrl.core import keys

AfterStop = Literal["carry", "zero"]
NEARLY = 0.9  # an imported run with this share of the steps that it should have is complete
_COLUMNS = ["run_id", "trial_id", "point", "state", "finish_reason", "trainer.steps", "program.command"]


class Histories:
    """The curves of many runs. Values that are not finite count as not logged.

    By run_id: last (step), length (the last step of a complete run), horizon (the last step that is compared),
    ended_early (it diverged or was stopped), on_target (a rule of `stop_at` ended it), stopped (its accuracy keeps the
    last value), is_custom, is_imported.

    Nobody has planned the lengths of imported runs. With them, curves are compared up to the last step that all
    complete runs have. A single value at the end of a run is its final result, and counts wherever the run has ended.
    """

    def __init__(self, runs: Runs, after_stop: AfterStop = "carry") -> None:
        self.after_stop, self.runs = after_stop, runs
        # Everything else depends only on the runs, so all their histories share it.
        vars(self).update(runs.cached(Histories, self._shared))

    def _shared(self) -> dict[str, Any]:
        """Sets and returns the attributes that depend only on the runs."""
        table = self.runs.runs.filter(_COLUMNS).set_index("run_id")
        self._read: dict[tuple[str, bool], tuple[pd.DataFrame, pd.Series[float]]] = {}
        self.last = self.runs.last_steps.reindex(table.index)
        self.is_custom, self.is_imported = _trainers(table)
        self.length = self.horizon = self._lengths(table)
        self._horizons: dict[str, pd.Series[int]] = {}
        self._compared_until: dict[str, pd.Series[int]] = {}
        self._finals: dict[str, bool] = {}
        self._is_uneven = False
        if self.is_imported.any():
            self._align(table)
        self.ended_early = table["state"].isin(keys.ENDED_EARLY)
        # Of the `done` runs that lack steps, only those that reached a target have a finish reason of their own.
        reason = table["finish_reason"] if "finish_reason" in table else pd.Series(None, index=table.index)
        short = (self.last < self.horizon) & (table["state"] == "done").astype(bool)
        self.on_target = short & reason.notna() & ~reason.isin(["done"])
        self.stopped = self.ended_early | self.on_target | (short & self.is_custom)
        return {name: value for name, value in vars(self).items() if name not in ("after_stop", "runs")}

    def _lengths(self, table: pd.DataFrame) -> pd.Series[int]:
        """The last step of a complete run: the planned one, or else that of the longest run.

        A custom trainer may give each variant another length, so a point with a run that is done has its own.
        """
        planned = table["trainer.steps"] if "trainer.steps" in table else pd.Series(np.nan, index=table.index)
        found = planned.astype(float).where(lambda steps: steps > 0).fillna(self.runs.metrics["step"].max())
        if self.is_custom.any():
            has_done = (table["state"] == "done").astype(bool).groupby(table["point"]).transform("any")
            longest = self.last.groupby(table["point"]).transform("max")
            found = found.mask(self.is_custom & has_done & longest.notna(), longest)
        return found.fillna(0).astype(int)

    def _align(self, table: pd.DataFrame) -> None:
        """Gives complete imported runs their own lengths, and all runs with curves the shortest one as horizon."""
        steps = self.runs.step_ranges.reindex(table.index)
        is_done = (table["state"] == "done").astype(bool) & steps["max"].notna()
        is_base = self.is_imported & is_untrained(table.index)  # it has no length: its values apply to every step
        own = self.is_imported & is_done & ~is_base
        self.length = self.length.mask(own, steps["max"]).astype(int)
        is_score = own & (steps["min"] == steps["max"])
        self._is_score, self._has_curves = is_score, is_done & ~is_score & ~is_base
        self.horizon = self._shortest(self._has_curves)
        self.last = self.last.mask(is_base, self.length.astype(float))
        self._is_uneven = bool((steps["max"] > self.horizon).any())

    def _shortest(self, chosen: pd.Series[bool]) -> pd.Series[int]:
        return self.length.where(self._is_score, self.length[chosen].min()) if chosen.any() else self.length

    def horizon_of(self, key: str) -> pd.Series[int]:
        """The horizon among the runs that have this metric.

        If imported runs have all stopped logging it long before, this is the last step at which all of them have it.
        """
        if key not in self._compared_until:
            self._compared_until[key] = self._last_shared(self.curve(key), self._horizons.get(key, self.horizon))
        return self._compared_until[key]

    def _last_shared(self, wide: pd.DataFrame, horizon: pd.Series[int]) -> pd.Series[int]:
        if not self.is_imported.all() or not wide.shape[1]:
            return horizon
        ends = np.where(wide.notna(), np.asarray(wide.columns, dtype=float), -1.0).max(axis=1)
        complete, is_base = (ends > 0) & (self.last >= horizon).to_numpy(), is_untrained(horizon.index)
        if complete.any() and not (ends > (1 - WINDOW_SHARE) * horizon).any():
            horizon = horizon.clip(upper=int(ends[complete].min()))
        return horizon.mask(is_base & (ends > 0) & (ends <= (1 - WINDOW_SHARE) * horizon), ends).astype(int)

    def has_finals(self, key: str) -> bool:
        """Whether any run has a final result of this metric from after its horizon."""
        self._logged(key)
        return self._finals.get(key, False)

    def measure(self, endpoint: Endpoint) -> pd.Series[float]:
        """The endpoint of each run, by run_id; NaN if missing."""
        asked = "measure", self.after_stop, endpoint.key, endpoint.measure, endpoint.is_share
        return self.runs.cached(asked, lambda: self._measure(endpoint)).copy(deep=False)

    def _measure(self, endpoint: Endpoint) -> pd.Series[float]:
        found = [
            pd.Series(endpoint.measure(self._curves(endpoint, part, horizon)), index=part.index)
            for horizon, part in self._tables(endpoint)
        ]
        measured = pd.concat(found) if found else pd.Series(dtype=float)
        return measured.reindex(self.last.index).astype(float)

    def thin(self, endpoint: Endpoint) -> frozenset[str]:
        """The run_ids of runs that lack so many steps of the endpoint's window that it is reported."""
        found = [
            part.index[thin(endpoint.measure, self._curves(endpoint, part, horizon))]
            for horizon, part in self._tables(endpoint)
        ]
        return frozenset(str(run) for part in found for run in part)

    def curve(self, key: str, whole: bool = False) -> pd.DataFrame:
        """One row per run, one column per step. A metric that was never logged has no columns.

        whole: also the steps after the horizon.
        """
        return self._logged(key, whole)[0].copy(deep=False)

    def not_finite(self, key: str) -> pd.Series[float]:
        """The last step at which each run has logged NaN or infinity for this metric; NaN if it never has."""
        return self._logged(key)[1]

    def _logged(self, key: str, whole: bool = False) -> tuple[pd.DataFrame, pd.Series[float]]:
        cut = not whole and self._is_uneven
        if (key, cut) not in self._read:
            run, step, value = self.runs.values_of(self._full_key(key))
            if cut:
                part = pd.DataFrame({"run_id": self.runs.logged_runs[run], "run": run, "step": step, "value": value})
                part = self._until_horizon(key, part)
                run, step, value = (part[name].to_numpy() for name in ("run", "step", "value"))
            finite, known = np.isfinite(value), self.runs.logged_runs
            steps, column = np.unique(step[finite], return_inverse=True)
            # The last row is for the runs that have logged nothing, whose place is -1.
            wide, broken = np.full((len(known) + 1, len(steps)), np.nan), np.full(len(known) + 1, np.nan)
            wide[run[finite], column] = value[finite]
            np.fmax.at(broken, run[~finite], step[~finite])
            index = self.last.index
            places = known.get_indexer(index)
            table = pd.DataFrame(wide[places], index, pd.Index(steps, name="step"))
            self._read[key, cut] = table, pd.Series(broken[places], index, name="step")
        return self._read[key, cut]

    def _until_horizon(self, key: str, part: pd.DataFrame) -> pd.DataFrame:
        """The values of a metric up to each run's horizon, with final results at it."""
        having = self._has_curves & self.length.index.isin(part["run_id"].unique())
        self._horizons[key] = self._shortest(having) if having.any() else self.horizon
        horizon, length = (each.reindex(part["run_id"]).to_numpy() for each in (self._horizons[key], self.length))
        is_later = part["step"] > horizon
        if not is_later.any():
            return part
        is_final = is_later & ~part["run_id"].duplicated(keep=False) & (part["step"] > (1 - WINDOW_SHARE) * length)
        self._finals[key] = bool(is_final.any())
        return part.assign(step=part["step"].mask(is_final, horizon))[is_final | ~is_later]

    def _tables(self, endpoint: Endpoint) -> list[tuple[int, pd.DataFrame]]:
        wide = self.curve(endpoint.key)
        if not wide.shape[1]:
            return []
        horizons, logged = self.horizon_of(endpoint.key).to_numpy(), ~np.isnan(wide.to_numpy())
        groups = {int(horizon): horizons == horizon for horizon in np.unique(horizons)}
        return [(horizon, wide.iloc[rows, logged[rows].any(axis=0)]) for horizon, rows in groups.items()]

    def _curves(self, endpoint: Endpoint, part: pd.DataFrame, horizon: int) -> Curves:
        last = np.asarray(self.last[part.index], dtype=np.float64)
        stopped = self.stopped[part.index].to_numpy()
        if endpoint.is_share and stopped.any():
            if horizon not in part:  # all runs have stopped, so the last step has no column yet
                part = part.reindex(columns=[*part.columns, horizon])
            carried = part.ffill(axis=1)
            # `done` runs that ended early had reached their target, so they keep their value.
            if self.after_stop == "zero":
                carried = carried.mask(self.ended_early[part.index].to_numpy()[:, None] & part.isna().to_numpy(), 0.0)
            after = np.asarray(part.columns, dtype=float)[None, :] > last[:, None]
            part = part.where(~(after & stopped[:, None] & part.isna().to_numpy()), carried)
            last = np.where(stopped, np.maximum(last, horizon), last)
        return Curves(np.asarray(part.columns, dtype=float), part.to_numpy(dtype=float), last, horizon)

    def _full_key(self, key: str) -> str:
        return full_key(key, self.runs.logged)


def full_key(key: str, logged: Iterable[str]) -> str:
    """Completes a prefix such as ``val/all/average_at_`` with the largest logged number of responses."""
    if not key.endswith("_at_"):
        return key
    return f"{key}{max((int(name.removeprefix(key)) for name in logged if name.startswith(key)), default=0)}"


def _trainers(table: pd.DataFrame) -> tuple[pd.Series[bool], pd.Series[bool]]:
    """Which runs a custom trainer has trained, and which were imported. Only trials have a trial id."""
    no = pd.Series(False, index=table.index)
    custom = table["program.command"].notna() if "program.command" in table else no
    imported = table["trial_id"].isna() if "trial_id" in table else no
    return custom & ~imported, imported
