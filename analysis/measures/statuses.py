"""Finds the status of each run: complete, or how it failed. docs/reference/comparing.md has the definitions."""

from collections import Counter
from collections.abc import Iterable
from enum import StrEnum
from math import isnan
from typing import NamedTuple

import numpy as np

from minrl.analysis.measures.endpoints import WINDOW_MASKS, Curves, Endpoint, early_mean
from minrl.analysis.measures.histories import MIN_COMPLETE_SHARE, Ints, Mask, RunHistories
from minrl.analysis.runs import Runs
from minrl.analysis.runs.frames import format_grid_cell
from minrl.analysis.runs.replicates import BASE_SEED
from minrl.analysis.statistics.means import Array
from minrl.core import keys
from minrl.records.reevaluation import EVALUATION_FAILED


class CompletionStatus(StrEnum):
    """What became of a run, in the order used in messages.

    no_value: it has ended, but lacks the compared metric.
    evaluation_failed: it is trained, but the command `evaluate` has failed.
    missing: it is planned, but has not started.
    not_run: the other variant has this seed, and this one has no such run or plan.
    not_evaluated: it has no final evaluation, which trials need not have.
    """

    diverged = "diverged"
    stopped = "stopped"
    ended_early = "ended early"
    no_value = "without a value"
    unfinished = "not finished"
    evaluation_failed = EVALUATION_FAILED
    missing = "missing"
    not_run = "not run"
    not_evaluated = "not evaluated"
    on_target = "reached the target"
    complete = "complete"


PENDING_STATUSES = (CompletionStatus.unfinished, CompletionStatus.evaluation_failed, CompletionStatus.missing)
FAILED_STATUSES = (
    CompletionStatus.diverged,
    CompletionStatus.stopped,
    CompletionStatus.ended_early,
    CompletionStatus.no_value,
)


class RunEnding(NamedTuple):
    """What became of a run, as far as one endpoint is concerned.

    step: its last one, or the metric's if that ends earlier. failed: before the endpoint was measured.
    gaps: it lacks a value that the endpoint would use.
    """

    status: CompletionStatus
    step: int | None
    failed: bool
    gaps: bool


def find_run_statuses(histories: RunHistories) -> dict[str, CompletionStatus]:
    """The status of each run by run_id, as far as it does not depend on a metric."""
    return dict(histories.cached(find_run_statuses, lambda: _compute_run_statuses(histories)))


def _compute_run_statuses(histories: RunHistories) -> dict[str, CompletionStatus]:
    state, last = histories.states, histories.last.to_numpy()
    has_ended = np.isin(state, ("done", "failed")) | histories.is_unplanned.to_numpy()
    reasons = zip(histories.runs.read_column("run_id"), histories.runs.read_column("finish_reason"), strict=True)
    unevaluated = {run for run, reason in reasons if str(reason) == EVALUATION_FAILED}
    rules = {
        CompletionStatus.diverged: state == "diverged",
        CompletionStatus.on_target: histories.on_target.to_numpy(),
        CompletionStatus.stopped: histories.stopped.to_numpy(),
        CompletionStatus.evaluation_failed: [run in unevaluated for run in histories.run_ids],
        CompletionStatus.unfinished: ~has_ended,
        CompletionStatus.no_value: np.isnan(last),
        CompletionStatus.ended_early: (state != "done") | (last < histories.horizon.to_numpy()),
    }
    by_row = np.select(
        [np.asarray(rule, dtype=bool) for rule in rules.values()], list(rules), CompletionStatus.complete
    )
    return dict(zip(histories.run_ids, map(CompletionStatus, by_row.tolist()), strict=True))


def find_endpoint_statuses(histories: RunHistories, endpoint: Endpoint) -> dict[str, CompletionStatus]:
    """The status of each run for this endpoint, by run_id. A run can be complete, and still lack one metric."""
    return {run: ending.status for run, ending in find_run_endings(histories, endpoint).items()}


def find_run_endings(histories: RunHistories, endpoint: Endpoint, everywhere: bool = False) -> dict[str, RunEnding]:
    """The `RunEnding` of each run, by run_id. everywhere: checks all steps, not only the endpoint's window."""
    cache_key = RunEnding, endpoint.key, endpoint.measure, endpoint.survives_stop, everywhere
    return dict(histories.cached(cache_key, lambda: _compute_run_endings(histories, endpoint, everywhere)))


def _compute_run_endings(histories: RunHistories, endpoint: Endpoint, everywhere: bool) -> dict[str, RunEnding]:
    status = np.array(list(find_run_statuses(histories).values()), dtype=object)
    metric = histories.logged(endpoint.key)
    horizon = histories.last_compared_steps(endpoint.key)
    steps = metric.steps.astype(float)
    last = metric.ends
    is_missing = _find_missing_values(histories, horizon, steps, ~np.isnan(metric.values))
    window = _build_window_mask(endpoint, steps, horizon, everywhere)
    complete = status == CompletionStatus.complete
    is_standard = histories.is_standard
    # minrl's trainer reports its own failures, and leaves out metrics that a step cannot measure.
    is_cut = (is_missing & (steps > last[:, None])).any(axis=1) & (endpoint.survives_stop | ~is_standard)
    if histories.is_unplanned.any() and len(set(histories.length)) > 1:
        # The horizon is the end of one run. Others may evaluate at other steps, or count from another one.
        is_cut &= histories.logged(endpoint.key, whole=True).ends < MIN_COMPLETE_SHARE * horizon
    is_optional = is_standard & endpoint.key.startswith(keys.AFTER_TRAINING) & np.isnan(metric.not_finite)
    changes = {
        CompletionStatus.ended_early: is_cut,
        CompletionStatus.diverged: metric.not_finite > last,
        CompletionStatus.no_value: last < 0,
        CompletionStatus.not_evaluated: (last < 0) & is_optional,
    }
    for new_status, applies in changes.items():
        status[complete & applies] = new_status
    step = np.where(complete & (last >= 0), last, histories.last.to_numpy())
    covers_window = (step >= np.where(window, steps, 0.0).max(axis=1, initial=0.0)) & (last >= 0)
    failed = np.array([run_status in FAILED_STATUSES for run_status in status], dtype=bool)
    failed &= ~(covers_window & (endpoint.measure is early_mean and not everywhere))
    gaps = complete & (is_missing & window).any(axis=1)
    last_steps = [None if isnan(number) else int(number) for number in step.tolist()]
    by_row = map(RunEnding, map(CompletionStatus, status), last_steps, failed.tolist(), gaps.tolist(), strict=True)
    return dict(zip(histories.run_ids, by_row, strict=True))


def _build_window_mask(endpoint: Endpoint, steps: Array, horizon: Ints, everywhere: bool) -> Mask:
    """The steps that the endpoint uses [runs, steps]."""
    mask = np.ones((len(horizon), len(steps)), dtype=bool)
    if endpoint.measure in WINDOW_MASKS and not everywhere:
        for length in set(horizon.tolist()):
            mask[horizon == length] = WINDOW_MASKS[endpoint.measure](
                Curves(steps, np.empty(0), np.empty(0), int(length))
            )
    return mask


def _find_missing_values(histories: RunHistories, horizon: Ints, steps: Array, logged: Mask) -> Mask:
    """Where a run should have logged a value, and has not [runs, steps].

    Variants may be evaluated at different intervals. So a value is due only if half of the cell's runs have it, if one
    of them has it at the last step, or if any run has it at a step that continues this run's own interval.
    """
    is_missing = np.zeros_like(logged)
    if logged.all():
        return is_missing
    cells = histories.points
    logged_by_any = {length: logged[horizon == length].any(axis=0) for length in np.unique(horizon)}
    shares: dict[object, Array] = {}
    for run in np.flatnonzero(~logged.all(axis=1)):
        if cells[run] not in shares:
            shares[cells[run]] = logged[cells == cells[run]].mean(axis=0)
        share = shares[cells[run]]
        logged_by_peers = (share >= 0.5) | ((share > 0) & (steps == horizon[run]))
        due = logged_by_peers | (logged_by_any[horizon[run]] & _matches_logging_interval(steps, steps[logged[run]]))
        is_missing[run] = due & ~logged[run] & (steps <= horizon[run])
    return is_missing


def _matches_logging_interval(steps: Array, logged: Array) -> Mask:
    """Which of `steps` fit the most frequent interval of the steps `logged`, from the first of them on."""
    if len(logged) < 2:
        return np.zeros(len(steps), dtype=bool)
    gaps = np.diff(logged)
    sizes, counts = np.unique(gaps, return_counts=True)
    interval = sizes[counts == counts.max()][-1]
    return np.asarray(((steps - logged[(gaps == interval).argmax()]) % interval == 0) & (steps > logged[0]))


def format_status_counts(statuses: Iterable[str]) -> str:
    """``2 diverged, 1 missing`` for these statuses; "" if all are complete."""
    counts = Counter(statuses)
    return ", ".join(
        f"{counts[status]} {status}"
        for status in CompletionStatus
        if counts[status] and status is not CompletionStatus.complete
    )


def describe_incomplete_cells(runs: Runs, endpoint: Endpoint | None = None) -> dict[str, str]:
    """A text such as ``2 diverged`` for each grid cell with an incomplete run or a missing trial."""
    histories = RunHistories(runs)
    by_run = find_run_statuses(histories) if endpoint is None else find_endpoint_statuses(histories, endpoint)
    by_cell: dict[str, list[str]] = {}
    for cell, status in zip(runs.runs["point"], by_run.values(), strict=True):
        by_cell.setdefault(str(cell), []).append(status)
    for trial in runs.missing:
        by_cell.setdefault(name_planned_cell(runs, trial["variant"], trial["axes"]), []).append(
            CompletionStatus.missing
        )
    return {cell: mark for cell, cell_statuses in by_cell.items() if (mark := format_status_counts(cell_statuses))}


def name_planned_cell(runs: Runs, variant: str, axes: dict[str, object]) -> str:
    """The name of the grid cell that a planned trial would have among these runs."""
    return format_grid_cell(variant, {name: axes[name] for name in runs.axes if name in axes and name != BASE_SEED})
