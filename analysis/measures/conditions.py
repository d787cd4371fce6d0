"""Finds the condition of each run: complete, or how it failed. docs/comparing.md has the definitions."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from enum import StrEnum

import numpy as np
import numpy.typing as npt
import pandas as pd

from minrl.analysis.measures.endpoints import WINDOWS, Curves, Endpoint, early
from minrl.analysis.measures.histories import NEARLY, Histories
from minrl.analysis.runs import Runs
from minrl.analysis.runs.frames import point_name
from minrl.analysis.runs.replicates import BASE_SEED
from minrl.analysis.statistics.means import Array
from minrl.core import keys

Mask = npt.NDArray[np.bool_]


class Condition(StrEnum):
    """What became of a run, in the order used in messages.

    no_value: it has ended, but lacks the compared metric.
    missing: it is planned, but has not started.
    not_run: the other variant has this seed, and this one has no such run or plan.
    not_evaluated: it has no final evaluation, which trials need not have.
    """

    diverged = "diverged"
    stopped = "stopped"
    ended_early = "ended early"
    no_value = "without a value"
    unfinished = "not finished"
    missing = "missing"
    not_run = "not run"
    not_evaluated = "not evaluated"
    on_target = "reached the target"
    complete = "complete"


FAILED = (Condition.diverged, Condition.stopped, Condition.ended_early, Condition.no_value)


def run_conditions(histories: Histories) -> pd.Series[str]:
    """The condition of each run by run_id, as far as it does not depend on a metric."""
    state = histories.runs.runs["state"].to_numpy(dtype=object)
    has_ended = np.isin(state, ("done", "failed")) | histories.is_imported.to_numpy()
    rules = {
        Condition.diverged: state == "diverged",
        Condition.on_target: histories.on_target.to_numpy(),
        Condition.stopped: histories.stopped.to_numpy(),
        Condition.unfinished: ~has_ended,
        Condition.no_value: histories.last.isna().to_numpy(),
        Condition.ended_early: (state != "done") | (histories.last < histories.horizon).to_numpy(),
    }
    found = np.select([np.asarray(rule, dtype=bool) for rule in rules.values()], [*rules], Condition.complete)
    return pd.Series(found, index=histories.last.index, dtype=object)


def conditions(histories: Histories, endpoint: Endpoint, everywhere: bool = False) -> pd.DataFrame:
    """The condition of each run for this endpoint, by run_id. A run can be complete, and still lack one metric.

    Columns: condition; step (its last one, or the metric's if that ends earlier); failed (it failed before the endpoint
    was measured); gaps (it lacks a value in the endpoint's window, or with `everywhere` at any step).
    """
    condition = run_conditions(histories).to_numpy(copy=True)
    wide = histories.curve(endpoint.key)
    steps, logged = np.asarray(wide.columns, dtype=float), wide.notna().to_numpy(dtype=bool)
    horizon, is_early = np.asarray(histories.horizon_of(endpoint.key), dtype=np.int64), endpoint.measure is early
    last = np.where(logged, steps, -1.0).max(axis=1, initial=-1.0)
    not_finite = histories.not_finite(endpoint.key).to_numpy()
    lacking = _lacking(histories, horizon, steps, logged)
    window = _windows(endpoint, steps, horizon, everywhere)
    complete, is_own = condition == Condition.complete, ~(histories.is_custom | histories.is_imported).to_numpy()
    # minrl's trainer reports its own failures, and leaves out metrics that a step cannot measure.
    is_cut = (lacking & (steps > last[:, None])).any(axis=1) & (endpoint.is_share | ~is_own)
    if histories.is_imported.any() and histories.length.nunique() > 1:
        # The horizon is the end of one run. Others may evaluate at other steps, or count from another one.
        whole = histories.curve(endpoint.key, whole=True)
        ends = np.where(whole.notna(), np.asarray(whole.columns, dtype=float), -1.0).max(axis=1, initial=-1.0)
        is_cut &= ends < NEARLY * horizon
    is_optional = is_own & endpoint.key.startswith(keys.AFTER_TRAINING) & np.isnan(not_finite)
    changes = {
        Condition.ended_early: is_cut,
        Condition.diverged: not_finite > last,
        Condition.no_value: last < 0,
        Condition.not_evaluated: (last < 0) & is_optional,
    }
    for new, where in changes.items():
        condition[complete & where] = new
    step = np.where(complete & (last >= 0), last, histories.last.to_numpy())
    is_through = is_early & (step >= np.where(window, steps, 0.0).max(axis=1, initial=0.0)) & (last >= 0)
    return pd.DataFrame(
        {
            "condition": condition,
            "step": step,
            "failed": np.isin(condition, FAILED) & ~(is_through & ~everywhere),
            "gaps": complete & (lacking & window).any(axis=1),
        },
        index=wide.index,
    )


def _windows(endpoint: Endpoint, steps: Array, horizon: npt.NDArray[np.int64], everywhere: bool) -> Mask:
    """The steps that the endpoint uses [runs, steps]."""
    found = np.ones((len(horizon), len(steps)), dtype=bool)
    if endpoint.measure in WINDOWS and not everywhere:
        for length in np.unique(horizon):
            found[horizon == length] = WINDOWS[endpoint.measure](Curves(steps, np.empty(0), np.empty(0), int(length)))
    return found


def _lacking(histories: Histories, horizon: npt.NDArray[np.int64], steps: Array, logged: Mask) -> Mask:
    """Where a run should have logged a value, and has not [runs, steps].

    Variants may be evaluated at different intervals. So a value is due only if half of the point's runs have it, if one
    of them has it at the last step, or if any run has it at a step that continues this run's own interval.
    """
    found = np.zeros_like(logged)
    points = histories.runs.runs["point"].to_numpy()
    anywhere = {length: logged[horizon == length].any(axis=0) for length in np.unique(horizon)}
    shares: dict[object, Array] = {}
    for run in np.flatnonzero(~logged.all(axis=1)):
        if points[run] not in shares:
            shares[points[run]] = logged[points == points[run]].mean(axis=0)
        share = shares[points[run]]
        usual = (share >= 0.5) | ((share > 0) & (steps == horizon[run]))
        due = usual | (anywhere[horizon[run]] & _continuing(steps, steps[logged[run]]))
        found[run] = due & ~logged[run] & (steps <= horizon[run])
    return found


def _continuing(steps: Array, own: Array) -> Mask:
    """Which of `steps` fit the most frequent interval of the steps `own`, from the first of them on."""
    if len(own) < 2:
        return np.zeros(len(steps), dtype=bool)
    gaps = np.diff(own)
    sizes, counts = np.unique(gaps, return_counts=True)
    interval = sizes[counts == counts.max()][-1]
    return np.asarray(((steps - own[(gaps == interval).argmax()]) % interval == 0) & (steps > own[0]))


def counted(found: Iterable[str]) -> str:
    """``2 diverged, 1 missing`` for these conditions; "" if all are complete."""
    counts = Counter(found)
    return ", ".join(f"{counts[each]} {each}" for each in Condition if counts[each] and each is not Condition.complete)


def marks(runs: Runs, endpoint: Endpoint | None = None) -> dict[str, str]:
    """`counted` for each point that has a run which is not complete, or a missing trial."""
    histories = Histories(runs)
    found = run_conditions(histories) if endpoint is None else conditions(histories, endpoint)["condition"]
    by_point: dict[str, list[str]] = {}
    for point, condition in zip(runs.runs["point"], found, strict=True):
        by_point.setdefault(str(point), []).append(condition)
    for trial in runs.missing:
        by_point.setdefault(planned_point(runs, trial["variant"], trial["axes"]), []).append(Condition.missing)
    return {point: mark for point, each in by_point.items() if (mark := counted(each))}


def planned_point(runs: Runs, variant: str, axes: dict[str, object]) -> str:
    """The point that a planned trial would have among these runs."""
    return point_name(variant, {name: axes[name] for name in runs.axes if name in axes and name != BASE_SEED})
