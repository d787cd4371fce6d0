"""Which held-out problems a variant solves in each evaluation, and which of them have changed."""

from dataclasses import replace
from functools import lru_cache
from typing import Any

import pandas as pd

from minrl.analysis.measures.endpoints import choose_runs_measure
from minrl.analysis.measures.problem_changes import find_changes_between_variants, find_changes_over_training
from minrl.analysis.runs import Runs
from minrl.analysis.runs.frames import format_grid_cells
from minrl.analysis.runs.replicates import BASE_SEED
from minrl.analysis.runs.samples import read_solved_problems
from minrl.core.errors import ConfigError
from minrl.core.guessed_verdicts import MEAN_SCORE_NOTE
from minrl.dashboards.documents.json_values import to_json_numbers
from minrl.dashboards.documents.session import DashboardSession, RunsSnapshot


def solved(session: DashboardSession, point: str) -> dict[str, Any]:
    """Returns each problem's accuracy over time: `steps`, and `problems` with id, difficulty and shares.

    shares has the share of correct responses for each step, over all seeds; None if the problem was not evaluated.
    """
    table = _read_correct_counts(session.get_snapshot(), point)
    counts = table.groupby(["problem_id", "difficulty", "step"], sort=False)[["correct", "responses"]].sum()
    shares = (counts["correct"] / counts["responses"]).unstack("step").sort_index(axis=1)
    rows = zip(shares.index, shares.to_numpy(), strict=True)
    problems = [
        {"id": str(name), "difficulty": str(level), "shares": to_json_numbers(row)} for (name, level), row in rows
    ]
    return {"steps": [int(step) for step in shares.columns], "problems": problems}


def changes(session: DashboardSession, point: str, beside: str | None = None) -> dict[str, Any]:
    """Finds the problems whose accuracy changed by more than sampling noise.

    It compares the last evaluation with the first one, or with the last one of the grid cell `beside`. `better` and
    `worse` have the problem ids. `note` states the rule, or why it finds none.
    """
    snapshot = session.get_snapshot()
    if beside is None:
        changed = find_changes_over_training(_read_correct_counts(snapshot, point))
    else:
        changed = find_changes_between_variants(
            _sum_last_evaluation(snapshot, point), _sum_last_evaluation(snapshot, beside)
        )
    return {"better": list(changed.better), "worse": list(changed.worse), "note": changed.note}


@lru_cache(maxsize=9)  # a file has the changes for all pairs of up to eight points
def _read_correct_counts(snapshot: RunsSnapshot, cell: str) -> pd.DataFrame:
    if not choose_runs_measure(snapshot.runs).is_share:
        raise ConfigError(f"no problem counts as solved: {MEAN_SCORE_NOTE}")
    parts = [part for runs in snapshot.sources if len((part := _select_grid_cell_runs(runs, cell)).runs)]
    if not parts:
        raise ConfigError(f"there is no variant {cell!r}")
    table = pd.concat([read_solved_problems([part], step="all") for part in parts], ignore_index=True)
    table = table.drop_duplicates(["base", "seed", "step", "problem_id"])
    return table[["base", "seed", "step", "problem_id", "difficulty", "correct", "responses"]]


@lru_cache(maxsize=9)
def _sum_last_evaluation(snapshot: RunsSnapshot, cell: str) -> pd.DataFrame:
    """Sums the counts of the last evaluation over runs. A report compares them with every other grid cell's."""
    table = _read_correct_counts(snapshot, cell)
    last = table[table["step"] == table["step"].max()]
    sums: pd.DataFrame = last.groupby(["step", "problem_id"], sort=False)[["correct", "responses"]].sum()
    return sums.reset_index()


def _select_grid_cell_runs(runs: Runs, cell: str) -> Runs:
    """Selects a grid cell's rows in the run table, but not in the metrics, which may have millions of rows."""
    names = runs.runs["point"]
    if BASE_SEED in runs.axes:
        names = format_grid_cells(runs.runs, [axis for axis in runs.axes if axis != BASE_SEED])
    return replace(runs, runs=runs.runs[names == cell])
