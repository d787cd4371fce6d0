"""Finds out how the runs of another tool have ended: done, diverged, or early."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.study import STATES, Cell
from minrl.analysis.measures.histories import NEARLY

FAR = 0.25

# What tools and tables call a run that did not reach its end. Such a word counts only if there are no steps to show it.
UNFINISHED = {"crashed": "failed", "killed": "failed", "failed": "failed", "running": "interrupted"}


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
    """The state in a column or parameter of the run, in lower case; "" if there is none."""
    found = {key.lower(): value.lower() for key, value in run.settings.items()}
    return found.get("state") or found.get("status", "")


def with_states(cells: Sequence[Cell]) -> list[Cell]:
    """Gives each run one of `STATES`. Complete runs may have different lengths.

    A run has ended early if it is shorter than `NEARLY` of the longest run of its variant. So has a whole variant that
    is shorter than `FAR` of most others, or has one step next to curves that are this much longer, or ends before the
    logs of other runs begin.
    """
    lengths: dict[str, int] = {}
    for cell in (cell for cell in cells if not cell.is_reference):
        lengths[cell.point] = max(lengths.get(cell.point, 0), cell.run.last_step)
    longest, has_curves = (
        max(lengths.values(), default=0),
        any(cell.run.has_curves and not cell.is_reference for cell in cells),
    )
    # A variant is never longer than itself, so the upper median of all is the lower median of the others.
    usual = sorted(lengths.values())[len(lengths) // 2] if len(lengths) > 2 else 0
    spans = [
        (cell.run.first_step, cell.run.last_step) for cell in cells if cell.run.has_curves and not cell.is_reference
    ]
    ends = sorted({last for _, last in spans})
    begin = max((first for first, _ in spans), default=0)
    covered = {step: sum(first <= step <= last for first, last in spans) for step in ends}
    shared = max(ends, key=lambda step: (covered[step], step >= begin), default=0)
    times = Counter(cell.run.last_step for cell in cells)
    found = []
    for cell in cells:
        own = lengths.get(cell.point, 0)
        is_short = own < max(FAR * usual, shared) if cell.run.has_curves else has_curves and own < FAR * longest
        is_planned = has_curves or times[own] > 1  # in a table of results, each run may have stopped at its best step
        is_early = not cell.is_reference and (is_short or (is_planned and cell.run.last_step < NEARLY * own))
        found.append(replace(cell, state=_told(cell.run, longest) or ("interrupted" if is_early else "done")))
    return found


def _told(run: LoggedRun, longest: int) -> str | None:
    """The state that the run itself shows. longest: the last step of the study."""
    told = reported_state(run)
    if run.settings.get("state") in STATES[1:]:
        return run.settings["state"]
    if told == "diverged":
        return told
    if not run.metrics:
        return "failed"
    return UNFINISHED.get(told) if longest <= 1 else None
