"""Finds out how the runs of another tool have ended: done, diverged, or early."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.groups import group_into_lists
from minrl.analysis.imports.study import IMPORTED_RUN_STATES, StudyCell
from minrl.analysis.measures.histories import MIN_COMPLETE_SHARE
from minrl.analysis.measures.name_words import is_status_column, split_words

# What tools and tables call a run that did not reach its end. A run with a full curve still counts as complete.
_FAILURE_WORDS = (
    "crashed crash killed failed fail failure error errored oom timeout aborted cancelled canceled preempted nan"
)
UNFINISHED_STATES = dict.fromkeys(_FAILURE_WORDS.split(), "failed") | dict.fromkeys(
    ("running", "interrupted", "incomplete", "unfinished", "partial", "pending"), "interrupted"
)

_COMPLETION_FLAGS = ("completed", "complete", "finished")
_EXIT_CODES = ("exit_code", "return_code", "returncode")
_FAILURE_FLAGS = (*_EXIT_CODES, "diverged", "collapsed", "crashed", "failed", "oom", "error", "exception")


def is_end_state_setting(name: str) -> bool:
    """Whether `find_reported_failure` reads a setting of this name."""
    return is_status_column(name) or _normalize_flag_name(name) in (*_FAILURE_FLAGS, *_COMPLETION_FLAGS)


def _normalize_flag_name(name: str) -> str:
    return "_".join(split_words(name)).removeprefix("is_").removeprefix("has_")


def mark_diverged_runs(runs: Sequence[LoggedRun]) -> list[LoggedRun]:
    """Gives a run the state "diverged" if one of its metrics ends in NaN, and removes that NaN.

    If a metric ends in NaN at the same step in every run, it is only missing there. For example, the row of a final
    evaluation may have no loss.
    """
    nan_steps_by_run = [
        {key: int(steps[-1]) for key, (steps, values) in run.metrics.items() if np.isnan(values[-1])} for run in runs
    ]
    missing_everywhere = {
        key
        for key in set().union(*nan_steps_by_run)
        if len({nan_steps.get(key) for nan_steps in nan_steps_by_run}) == 1
    }
    marked = []
    for run, run_nan_steps in zip(runs, nan_steps_by_run, strict=True):
        trimmed = {key: (run.metrics[key][0][:-1], run.metrics[key][1][:-1]) for key in run_nan_steps}
        state = {"state": "diverged"} if run_nan_steps.keys() - missing_everywhere else {}
        metrics = {key: series for key, series in (run.metrics | trimmed).items() if len(series[0])}
        marked.append(replace(run, metrics=metrics, settings=run.settings | state))
    return marked


def find_reported_failure(cell: StudyCell) -> str:
    """A word of `UNFINISHED_STATES`, or "diverged", if the run's files report that; otherwise "".

    The source is a column or parameter such as ``status``, ``exit_code``, ``completed`` or ``error``. In a
    table of problems, only ``state`` and ``status`` count, because ``error`` may be about one problem.
    """
    last_values = {name: f"{values[-1]:g}" for name, (_, values) in cell.run.metrics.items() if len(values)}
    for name, text in (last_values | cell.run.settings).items():
        states = (word for word in split_words(text) if word in UNFINISHED_STATES or word == "diverged")
        if is_status_column(name) and (state := next(states, "")):
            return state
        if not cell.problems and (
            state := _parse_state_flag(_normalize_flag_name(name), text, is_metric=name in last_values)
        ):
            return state
    return ""


def _parse_state_flag(flag: str, text: str, is_metric: bool) -> str:
    """The state that a value such as ``crashed=true`` reports; otherwise "". A metric must be 1, or an exit code."""
    words = split_words(text)
    is_set = bool(words) and words[0] not in ("0", "false", "no", "none", "null", "ok", "nan", "n", "na")
    if (
        flag in _FAILURE_FLAGS
        and is_set
        and (not is_metric or (text == "1" and flag != "error") or flag in _EXIT_CODES)
    ):
        return "diverged" if flag == "diverged" else "failed"
    return "unfinished" if flag in _COMPLETION_FLAGS and words in (["0"], ["false"], ["no"]) else ""


def assign_run_states(cells: Sequence[StudyCell]) -> list[StudyCell]:
    """Gives each run one of `IMPORTED_RUN_STATES`.

    A run has ended early if it is shorter than `MIN_COMPLETE_SHARE` times the longest run of its variant, unless it
    ends at a usual length. The longer runs have then been continued.
    """
    by_grid_cell = group_into_lists((cell.point, cell.run) for cell in cells)
    usual_ends = {grid_cell: _find_majority_last_step(runs) for grid_cell, runs in by_grid_cell.items()}
    marked = []
    for cell in cells:
        ends = [run.last_step for run in by_grid_cell[cell.point]]
        # In a table of results, each run may have stopped at its best step.
        is_planned = any(run.has_curves for run in by_grid_cell[cell.point]) or ends.count(max(ends)) > 1
        is_early = not cell.is_reference and is_planned and cell.run.last_step < MIN_COMPLETE_SHARE * max(ends)
        if is_early and not find_reported_failure(cell):
            other_ends = [end for grid_cell, end in usual_ends.items() if grid_cell != cell.point]
            is_early = not _has_planned_length(cell.run, other_ends or [usual_ends[cell.point]])
        marked.append(replace(cell, state=_get_logged_state(cell) or ("interrupted" if is_early else "done")))
    return marked


def _find_majority_last_step(runs: Sequence[LoggedRun]) -> int | None:
    """The last step that most of these runs have; None if there is no such step, or only one run."""
    end, count = Counter(run.last_step for run in runs).most_common(1)[0]
    return end if count > max(1, len(runs) / 2) else None


def _has_planned_length(run: LoggedRun, usual_ends: Sequence[int | None]) -> bool:
    planned = run.settings.get("max_steps", "")
    if planned.isdecimal() and int(planned):
        return run.last_step >= int(planned)
    return run.last_step in usual_ends


def _get_logged_state(cell: StudyCell) -> str | None:
    """The state that the run's files report. None if only its length can show the state."""
    run, reported = cell.run, find_reported_failure(cell)
    if run.settings.get("state") in IMPORTED_RUN_STATES[1:]:
        return run.settings["state"]
    if reported == "diverged":
        return reported
    if not run.metrics:
        return "failed"
    return None if run.has_curves else UNFINISHED_STATES.get(reported)
