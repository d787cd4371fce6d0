"""Finds out how the runs of another tool have ended: done, diverged, or early."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.study import STATES, Cell
from minrl.analysis.imports.words import words_of
from minrl.analysis.measures.histories import NEARLY

# What tools and tables call a run that did not reach its end. Next to a curve with all steps, the run stays complete.
_FAILURES = (
    "crashed crash killed failed fail failure error errored oom timeout aborted cancelled canceled preempted nan"
)
UNFINISHED = dict.fromkeys(_FAILURES.split(), "failed") | dict.fromkeys(
    ("running", "interrupted", "incomplete", "unfinished", "partial", "pending"), "interrupted"
)


def with_divergence(runs: Sequence[LoggedRun]) -> list[LoggedRun]:
    """Gives a run the state "diverged" if one of its metrics ends in NaN (`ordered`), and removes that NaN.

    A metric that ends like this at the same step in every run is only missing there, as next to a last evaluation.
    """
    ends = [
        {key: int(steps[-1]) for key, (steps, values) in run.metrics.items() if np.isnan(values[-1])} for run in runs
    ]
    usual = {key for key in {key for each in ends for key in each} if len({each.get(key) for each in ends}) == 1}
    found = []
    for run, ended in zip(runs, ends, strict=True):
        cut = {key: (run.metrics[key][0][:-1], run.metrics[key][1][:-1]) for key in ended}
        state = {"state": "diverged"} if ended.keys() - usual else {}
        found.append(replace(run, metrics=run.metrics | cut, settings=run.settings | state))
    return found


def reported_state(run: LoggedRun) -> str:
    """The word of `UNFINISHED`, or "diverged", in a column or parameter such as ``status``; "" if there is none."""
    texts = [value for key, value in run.settings.items() if words_of(key)[-1:] in (["state"], ["status"], ["outcome"])]
    words = [word for text in texts for word in words_of(text)]
    return next((word for word in words if word in UNFINISHED or word == "diverged"), "")


def with_states(cells: Sequence[Cell]) -> list[Cell]:
    """Gives each run one of `STATES`, by its own variant alone. Variants may have different lengths.

    A run has ended early if it is shorter than `NEARLY` of the longest run of its variant.
    """
    own: dict[str, list[LoggedRun]] = defaultdict(list)
    for cell in cells:
        own[cell.point].append(cell.run)
    found = []
    for cell in cells:
        ends = [run.last_step for run in own[cell.point]]
        # In a table of results, each run may have stopped at its best step.
        is_planned = any(run.has_curves for run in own[cell.point]) or ends.count(max(ends)) > 1
        is_early = not cell.is_reference and is_planned and cell.run.last_step < NEARLY * max(ends)
        found.append(replace(cell, state=_shown_state(cell.run) or ("interrupted" if is_early else "done")))
    return found


def _shown_state(run: LoggedRun) -> str | None:
    """The state that the run itself shows."""
    reported = reported_state(run)
    if run.settings.get("state") in STATES[1:]:
        return run.settings["state"]
    if reported == "diverged":
        return reported
    if not run.metrics:
        return "failed"
    return None if run.has_curves else UNFINISHED.get(reported)
