"""The state of every trial: from the trials' folders while a sweep runs, otherwise from the logged runs."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd

from minrl.analysis.measures.endpoints import choose_runs_measure
from minrl.analysis.measures.outcomes import find_held_out_keys
from minrl.analysis.measures.run_scores import measure_run_scores
from minrl.analysis.runs import Runs
from minrl.analysis.runs.completeness import get_trial_states, name_run_state
from minrl.core import keys
from minrl.core.errors import ConfigError, DamagedError
from minrl.core.run_score import Measure
from minrl.dashboards.documents.cell_names import mark_cells, sort_cells
from minrl.dashboards.documents.session import DashboardSession
from minrl.records.cached_folders import list_unfinished_folders
from minrl.records.display_names import read_display_names
from minrl.records.plan import EMPTY_PLAN, read_intact_plan, read_plan
from minrl.sweeps.planning.ledger import TrialRow, TrialState, list_sweep_names, read_ledger
from minrl.sweeps.progress.history import format_utc_time
from minrl.sweeps.progress.logged_warnings import find_run_warnings
from minrl.sweeps.progress.variant_scores import choose_sweep_measure
from minrl.sweeps.running.locks import is_sweep_running
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.sweeps.storage.trial import BASES_DIR

TrialCell = dict[str, Any]
INTERRUPTED_REASON = "its process has ended: run the sweep again to resume from the last checkpoint"


def board(session: DashboardSession) -> dict[str, Any]:
    """Returns the state of all trials. Each entry of `sweeps` has name, measure, submitted (text), seeds and rows.

    That of a runs folder also has waiting: why its planned trials do not start.

    Each row has point, name, and a cell for each seed, which is None if this trial is not planned. A cell has standing,
    step, steps, accuracy (`TrialRow.read_newest_result`), is_score (whether that is the result of a finished trial),
    seconds_left, doing, reason and alarms. problem: why there are no metrics yet.
    """
    problem, sources, marks = None, dict[str, Runs](), dict[str, str]()
    try:
        snapshot = session.get_snapshot()
        sources = {runs.sweep: runs for runs in snapshot.sources}
        marks = mark_cells(snapshot)
    except ConfigError as error:
        problem = str(error)
    names = list_sweep_names(session.runs_dir)
    boards = [
        _build_board_from_ledger(session, name, sources.get(name)) for name in session.live_sweep_names if name in names
    ]
    boards += [
        _build_board_from_runs(runs)
        for name, runs in sources.items()
        if name not in {sweep["name"] for sweep in boards}
    ]
    if not boards and problem is not None:
        raise ConfigError(problem)
    for sweep in boards:
        runs = sources.get(sweep["name"])
        shown = runs.display_names if runs else read_display_names(read_intact_plan(session.runs_dir / sweep["name"]))
        for row in sweep["rows"]:
            row["name"] = shown.name_variant(row["point"]) + marks.get(row["point"], "")
    return {"sweeps": boards, "problem": problem}


def _build_board_from_ledger(session: DashboardSession, name: str, runs: Runs | None) -> dict[str, Any]:
    rows = read_ledger(session.runs_dir / name)
    alarms_by_trial = find_trial_alarms(runs) if runs is not None else {}
    measure = choose_sweep_measure(rows)
    cells = [
        (row.label, row.seed, _build_trial_cell(row, measure, session, alarms_by_trial.get(row.trial_id, [])))
        for row in rows
    ]
    return {
        "name": name,
        "measure": measure.word,
        "submitted": format_utc_time(_read_submission_time(session, name)),
        "waiting": _explain_waiting(session.runs_dir / name, rows),
        **_arrange_cells_by_seed(cells),
    }


def _explain_waiting(sweep_dir: Path, rows: Sequence[TrialRow]) -> str | None:
    """Why no trial runs although some are planned; None otherwise."""
    states = {row.state for row in rows}
    if TrialState.planned not in states or TrialState.running in states:
        return None
    if not is_sweep_running(SharedFolder(sweep_dir)):
        return "No process runs this sweep at the moment."
    if list_unfinished_folders(sweep_dir.parent / BASES_DIR):
        return "A base model is being trained. Its trials start after that."
    return "The next trials are starting."


def _build_trial_cell(
    row: TrialRow, measure: Measure, session: DashboardSession, trial_alarms: Sequence[str]
) -> TrialCell:
    running = row.state is TrialState.running
    reason = row.reason or (INTERRUPTED_REASON if row.state_name == TrialState.interrupted else None)
    # For example the path of a corrupted file: exported pages are shared, and must not contain local paths.
    if reason is not None:
        reason = reason.replace(f"{session.runs_dir}{os.sep}", "")
    return {
        "standing": row.state_name,
        "step": row.step,
        "steps": row.steps,
        "accuracy": row.read_newest_result(measure),
        "is_score": row.read_result(measure) is not None,
        "seconds_left": row.seconds_left if running else None,
        "doing": row.phase,
        "reason": reason,
        "alarms": list(trial_alarms),
    }


def _build_board_from_runs(runs: Runs) -> dict[str, Any]:
    """Builds the board from logged runs, for archives and for stores whose trial folders are elsewhere."""
    if runs.runs["trial_id"].isna().any():  # imported runs have none
        runs = replace(runs, runs=runs.runs.assign(trial_id=runs.runs["trial_id"].fillna(runs.runs["run_id"])))
    alarms_by_trial = find_trial_alarms(runs)
    measure = choose_runs_measure(runs)
    held_out = find_held_out_keys(runs).get(keys.VAL_ALL)
    accuracy_rows = runs.metrics[runs.metrics["key"] == (held_out[0] if held_out else measure.training_key)]
    last = accuracy_rows.groupby("run_id", observed=True)["value"].last()
    accuracy = dict(zip(runs.runs["trial_id"], last.reindex(runs.runs["run_id"]), strict=True))
    trial_ids = dict(zip(runs.runs["run_id"], runs.runs["trial_id"], strict=True))
    scores = {trial_ids[run_id]: score.value for run_id, score in measure_run_scores(runs).items()}
    accuracy |= scores
    cells = []
    for row in get_trial_states(runs).to_dict("records"):
        value = accuracy.get(row["trial_id"])
        cell = {
            "standing": name_run_state(row["standing"], _nan_to_none(row["reason"])),
            "step": row["step"],
            "steps": _nan_to_none(row["steps"]),
            "doing": None,
            "accuracy": _nan_to_none(value),
            "is_score": row["trial_id"] in scores,
            "seconds_left": None,
            "reason": _nan_to_none(row["reason"]),
            "alarms": alarms_by_trial.get(str(row["trial_id"]), []),
        }
        cells.append((str(row["point"]), int(row["seed"]), cell))
    started = runs.runs["started"].min()
    return {
        "name": runs.sweep,
        "measure": measure.word,
        "submitted": format_utc_time(started.timestamp() if pd.notna(started) else 0),
        **_arrange_cells_by_seed(cells),
    }


def _arrange_cells_by_seed(cells: Sequence[tuple[str, int, TrialCell]]) -> dict[str, Any]:
    seeds = sorted({seed for _, seed, _ in cells})
    rows: dict[str, dict[int, TrialCell]] = {}
    for label, seed, cell in cells:
        rows.setdefault(label, {})[seed] = cell
    return {
        "seeds": seeds,
        "rows": [{"point": label, "cells": [rows[label].get(seed) for seed in seeds]} for label in sort_cells(rows)],
    }


def _nan_to_none(value: Any) -> Any:
    return None if value is None or pd.isna(value) else value


def _read_submission_time(session: DashboardSession, name: str) -> float:
    """Seconds since the epoch; 0 if the plan cannot be read."""
    try:
        return float((read_plan(session.runs_dir / name) or EMPTY_PLAN).get("submitted_at", 0))
    except DamagedError:
        return 0.0


# --- alarms -----------------------------------------------------------------------------------------------------------
# Finds problems in a run's newest steps that users should look at.


RECENT_STEPS = 5  # steps that must all show the problem
HISTORY_STEPS = 10  # steps before these, whose median is the normal value
START_STEPS = 10  # the first steps have no normal value: KL starts at 0, and grows by large factors
JUMP_FACTOR = 4.0  # times the normal value
MIN_JUMP = 0.05  # nats; smaller changes are noise of a policy that has hardly changed

_JUMP_METRICS = {keys.ROLLOUT_ENTROPY: "entropy", keys.ROLLOUT_KL_K1: "KL to the base"}
_MUST_BE_FINITE = (keys.ACTOR_PG_LOSS, keys.ACTOR_GRAD_NORM, keys.TRAINED_ENTROPY)


def find_trial_alarms(runs: Runs) -> dict[str, list[str]]:
    """A short description of each problem, by trial id. Trials without problems are left out."""
    metric_keys, warnings = (*_JUMP_METRICS, *_MUST_BE_FINITE), find_run_warnings(runs)
    curves = runs.metrics[runs.metrics["key"].isin(metric_keys)].groupby(["run_id", "key"], observed=True)["value"]
    values: dict[str, dict[str, pd.Series[float]]] = {}
    for (run_id, key), curve in curves:
        values.setdefault(str(run_id), {})[str(key)] = curve
    trials = runs.runs[["run_id", "trial_id"]].to_numpy()
    alarms_by_trial = {
        trial: [*warnings.get(run_id, ()), *_describe_metric_anomalies(values.get(run_id, {}))]
        for run_id, trial in trials
    }
    return {str(trial): messages for trial, messages in alarms_by_trial.items() if messages}


def _describe_metric_anomalies(values: Mapping[str, pd.Series[float]]) -> Iterator[str]:
    newest = {key: curve.iloc[-RECENT_STEPS:] for key, curve in values.items()}
    for key in _MUST_BE_FINITE:
        if key in newest and not np.isfinite(newest[key].iloc[-1]):
            yield f"{key} is not finite"
    for key, description in _JUMP_METRICS.items():
        if len(values.get(key, ())) < START_STEPS + HISTORY_STEPS + RECENT_STEPS:
            continue
        earlier_median = values[key].iloc[-RECENT_STEPS - HISTORY_STEPS : -RECENT_STEPS].abs().median()
        if newest[key].median() > max(JUMP_FACTOR * earlier_median, MIN_JUMP):
            yield f"{description} jumped from {earlier_median:.2g} to {newest[key].median():.2g} nats"
