"""Finds out how the runs of another tool have ended: done, diverged, or early."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from analysis.imports import LoggedRun
from analysis.imports.study import STATES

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


def state_of(run: LoggedRun, longest: int) -> str:
    """One of `STATES`. A run that reached `longest`, the last step of the study, is usually done."""
    told = reported_state(run)
    if run.settings.get("state") in STATES[1:]:
        return run.settings["state"]
    if told == "diverged":
        return told
    if not run.metrics:
        return "failed"
    if longest <= 1 and told in UNFINISHED:
        return UNFINISHED[told]
    return "done" if run.last_step == longest else "interrupted"
