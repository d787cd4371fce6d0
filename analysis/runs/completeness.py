"""Lists all planned trials of a sweep (variant x axes x seed) with their states.

This is checked first, because a mean over only the seeds that finished can mislead. The plan comes with the runs
(`Runs.plan`), from the store or an archive.
"""

from collections.abc import Mapping
from enum import StrEnum
from typing import Any

import numpy as np
import pandas as pd

from minrl.analysis.runs import Runs
from minrl.analysis.runs.common_end import choose_common_end
from minrl.analysis.runs.frames import format_grid_cell
from minrl.analysis.runs.replicates import format_seed_ranges
from minrl.core.values import join_truncated
from minrl.records.plan import EMPTY_PLAN, PlanEntry
from minrl.records.reevaluation import EVALUATION_FAILED, TO_EVALUATE

COLUMNS = ["variant", "point", "seed", "trial_id", "standing", "step", "steps", "last_point", "reason"]


class RunState(StrEnum):
    """The state of a planned trial, in the order used in messages. Only `done` trials are complete.

    diverged, stopped: also final; a new submission does not repeat the trial.
    running: also the state of a killed trial, so check the time of its last point.
    """

    missing = "missing"
    failed = "failed"
    interrupted = "interrupted"
    running = "running"
    diverged = "diverged"
    stopped = "stopped"
    done = "done"


def name_run_state(state: str, reason: str | None) -> str:
    """The state as users read it. A trial that only lacks an evaluation is not called interrupted."""
    is_waiting = state == RunState.interrupted and reason in (TO_EVALUATE, EVALUATION_FAILED)
    return str(reason if is_waiting else state)


def get_trial_states(runs: Runs) -> pd.DataFrame:
    """One row per planned trial in the plan's order, then trials that are not in the plan.

    Columns: variant, point, trial_id, standing, reason (text; NA), one column per axis after `point`, seed (int64),
    step (the last logged one; 0 if there is none), steps (planned; NA without a plan), last_point (time). Without a
    plan there is one row per run, and missing trials are unknown.
    """
    return runs.cached(get_trial_states, lambda: _build_state_table(runs)).copy(deep=False)


def _build_state_table(runs: Runs) -> pd.DataFrame:
    plan = runs.plan or EMPTY_PLAN
    rows = _build_run_rows(runs)
    by_trial = {row["trial_id"]: row for row in rows}
    planned = [_build_planned_row(entry, by_trial.get(entry["trial_id"])) for entry in plan.get("trials", ())]
    ids = {row["trial_id"] for row in planned}
    others = [row for row in rows if row["trial_id"] not in ids]
    unplanned = [{**row, "standing": RunState(row["state"]), "steps": pd.NA} for row in others]
    columns = [*COLUMNS[:2], *runs.axes, *COLUMNS[2:]]
    table = pd.DataFrame([*planned, *unplanned], columns=columns)
    table["last_point"] = pd.to_datetime(table["last_point"], utc=True)
    text = ["variant", "point", "trial_id", "standing", "reason"]
    return table.astype(dict.fromkeys(text, "string") | {"seed": "int64", "step": "int64", "steps": "Int64"})


def describe_unfinished_trials(runs: Runs) -> str | None:
    """One line about trials that are not done; None if all are.

    Example: ``sweep s is incomplete: of 10 trials 2 missing (grpo seeds 3-4), 1 diverged (raft seed 0)``. For stopped
    trials, it includes the reasons.
    """
    planned = {entry["trial_id"] for entry in (runs.plan or EMPTY_PLAN).get("trials", ())}
    if planned <= set(runs.read_column("trial_id")) and set(runs.read_column("state")) == {RunState.done}:
        return None  # the usual case needs no table
    table = get_trial_states(runs)
    if (table["standing"] == RunState.done).all():
        return None
    parts = []
    lacks_result = (table["standing"] == RunState.interrupted) & table["reason"].isin([TO_EVALUATE, EVALUATION_FAILED])
    shown = table["standing"].mask(lacks_result, table["reason"])
    for state in (*RunState, TO_EVALUATE, EVALUATION_FAILED):
        trials = table[shown == state]
        if state is not RunState.done and len(trials):
            reasons = sorted(set(trials["reason"].dropna())) if state is RunState.stopped else []
            reason_text = f": {join_truncated(reasons, 2, ', ')}" if reasons else ""
            parts.append(f"{len(trials)} {state} ({_format_cells_and_seeds(trials)}{reason_text})")
    line = f"sweep {runs.sweep} is incomplete: of {len(table)} trials {', '.join(parts)}"
    if (end := choose_common_end([runs])) is not None and not end.is_lasting:
        line += f"; comparisons use the earlier end at step {end.step} for now"
    return line


def _format_cells_and_seeds(trials: pd.DataFrame) -> str:
    """Formats at most four grid cells with their seeds: ``grpo seeds 0-2; raft seed 1``."""
    labels = []
    for cell, cell_trials in trials.groupby("point", sort=False):
        seeds = sorted(cell_trials["seed"])
        labels.append(f"{cell} seed{'s' if len(seeds) > 1 else ''} {format_seed_ranges(seeds)}")
    return join_truncated(labels, 4, "; ")


def _build_run_rows(runs: Runs) -> list[dict[str, Any]]:
    last_logged = runs.metrics["timestamp"].groupby(runs.metrics["run_id"], observed=True).max().to_dict()
    columns = {name: runs.read_column(name) for name in ("trial_id", "variant", "point", "seed", "state", *runs.axes)}
    columns["reason"] = runs.read_column("finish_reason")
    columns["step"] = np.nan_to_num(runs.step_ranges[1]).tolist()
    columns["last_point"] = [last_logged.get(run_id, pd.NaT) for run_id in runs.read_column("run_id")]
    return [dict(zip(columns, row, strict=True)) for row in zip(*columns.values(), strict=True)]


def _build_planned_row(entry: PlanEntry, row: Mapping[str, Any] | None) -> dict[str, Any]:
    axes = entry["axes"]
    trial = {
        "variant": entry["variant"],
        "point": format_grid_cell(entry["variant"], axes),
        "seed": entry["seed"],
        "trial_id": entry["trial_id"],
        "steps": entry["steps"],
        **axes,
    }
    if row is None:
        row = {"state": RunState.missing, "step": 0, "last_point": pd.NaT, "reason": pd.NA}
    if "stop_reason" in entry and row["state"] in (RunState.missing, RunState.interrupted, RunState.failed):
        row = {**row, "state": RunState.stopped, "reason": entry["stop_reason"] or pd.NA}
    progress = {name: row[name] for name in ("step", "last_point", "reason")}
    return {**trial, **progress, "standing": RunState(row["state"])}
