"""The state of every trial: from the trials' folders while a sweep runs, otherwise from the logged runs."""

from __future__ import annotations

import os
from collections.abc import Sequence
from typing import Any

import pandas as pd

from analysis.measures.ends import END
from analysis.measures.outcomes import end_key, held_out_keys
from analysis.runs import Runs
from analysis.runs.completeness import completeness
from dashboards.documents.alarms import alarms
from dashboards.documents.shown import Shown
from sweeps.plan import read_plan
from sweeps.progress.history import dated
from sweeps.progress.ledger import Row, Standing, read_ledger, sweep_names
from trainer import keys
from trainer.errors import ConfigError, DamagedError

Cell = dict[str, Any]
GONE = "its process has ended: run the sweep again to resume from the last checkpoint"


def board(shown: Shown) -> dict[str, Any]:
    """sweeps: name, submitted (text), seeds and rows.

    Each row has a point, and a cell for each seed, which is None if this trial is not planned. A cell has standing,
    step, steps, accuracy (held-out, or else training), seconds_left, doing, reason and alarms. problem: why there are
    no metrics yet.
    """
    problem, sources = None, dict[str, Runs]()
    try:
        sources = {runs.sweep: runs for runs in shown.seen().sources}
    except ConfigError as error:
        problem = str(error)
    names = sweep_names(shown.runs_dir)
    told = [_from_directories(shown, name, sources.get(name)) for name in shown.stored if name in names]
    told += [_from_runs(runs) for name, runs in sources.items() if name not in {each["name"] for each in told}]
    if not told and problem is not None:
        raise ConfigError(problem)
    return {"sweeps": told, "problem": problem}


def _from_directories(shown: Shown, name: str, runs: Runs | None) -> dict[str, Any]:
    rows = read_ledger(shown.runs_dir / name)
    said = alarms(runs) if runs is not None else {}
    cells = [(row.label, row.seed, _cell(row, shown, said.get(row.trial_id, []))) for row in rows]
    return {"name": name, "submitted": dated(_submitted(shown, name)), **_grid(cells)}


def _cell(row: Row, shown: Shown, said: Sequence[str]) -> Cell:
    running = row.standing is Standing.running
    reason = row.reason or (GONE if row.standing is Standing.interrupted else None)
    # For example the path of a corrupted file: exported pages are shared, and must not contain local paths.
    if reason is not None:
        reason = reason.replace(f"{shown.runs_dir}{os.sep}", "")
    return {
        **{"standing": str(row.standing), "step": row.step, "steps": row.steps, "accuracy": row.accuracy},
        **{"seconds_left": row.seconds_left if running else None, "doing": row.doing, "reason": reason},
        "alarms": [*said],
    }


def _from_runs(runs: Runs) -> dict[str, Any]:
    """For archives, and for stores whose trial folders are elsewhere."""
    said, found = alarms(runs), held_out_keys(runs).get(keys.VAL_ALL)
    chosen = runs.metrics[runs.metrics["key"] == (end_key(runs, found[0], END) if found else keys.REWARD_ACCURACY)]
    last = chosen.groupby("run_id", observed=True)["value"].last()
    accuracy = dict(zip(runs.runs["trial_id"], last.reindex(runs.runs["run_id"]), strict=True))
    cells = []
    for row in completeness(runs).to_dict("records"):
        value = accuracy.get(row["trial_id"])
        cell = {
            **{"standing": row["standing"], "step": row["step"], "steps": _known(row["steps"]), "doing": None},
            **{"accuracy": _known(value), "seconds_left": None, "reason": _known(row["reason"])},
            "alarms": said.get(str(row["trial_id"]), []),
        }
        cells.append((str(row["point"]), int(row["seed"]), cell))
    started = runs.runs["started"].min()
    return {"name": runs.sweep, "submitted": dated(started.timestamp() if pd.notna(started) else 0), **_grid(cells)}


def _grid(cells: Sequence[tuple[str, int, Cell]]) -> dict[str, Any]:
    seeds = sorted({seed for _, seed, _ in cells})
    rows: dict[str, dict[int, Cell]] = {}
    for point, seed, cell in cells:
        rows.setdefault(point, {})[seed] = cell
    return {
        "seeds": seeds,
        "rows": [{"point": p, "cells": [row.get(seed) for seed in seeds]} for p, row in rows.items()],
    }


def _known(value: Any) -> Any:
    return None if value is None or pd.isna(value) else value


def _submitted(shown: Shown, name: str) -> float:
    """Seconds since the epoch; 0 if the plan cannot be read."""
    try:
        return float((read_plan(shown.runs_dir / name) or {}).get("submitted_at", 0))
    except DamagedError:
        return 0.0
