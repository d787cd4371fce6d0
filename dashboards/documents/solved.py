"""Which held-out problems a variant solves in each evaluation, and which of them have changed."""

from __future__ import annotations

from dataclasses import replace
from functools import lru_cache
from typing import Any

import pandas as pd

from minrl.analysis.measures.changes import between_variants, in_training
from minrl.analysis.runs import Runs
from minrl.analysis.runs.frames import point_names
from minrl.analysis.runs.replicates import BASE_SEED
from minrl.analysis.runs.samples import read_solved
from minrl.core.errors import ConfigError
from minrl.dashboards.documents.plain import numbers
from minrl.dashboards.documents.session import Session, Snapshot


def solved(shown: Session, point: str) -> dict[str, Any]:
    """steps; problems: id, difficulty, shares.

    shares has the share of correct responses for each step, over all seeds; None if the problem was not evaluated.
    """
    table = _recorded(shown.seen(), point)
    counted = table.groupby(["problem_id", "difficulty", "step"], sort=False)[["correct", "responses"]].sum()
    shares = (counted["correct"] / counted["responses"]).unstack("step").sort_index(axis=1)
    rows = zip(shares.index, shares.to_numpy(), strict=True)
    problems = [{"id": str(name), "difficulty": str(level), "shares": numbers(row)} for (name, level), row in rows]
    return {"steps": [int(step) for step in shares.columns], "problems": problems}


def changes(shown: Session, point: str, beside: str | None = None) -> dict[str, Any]:
    """better, worse: the ids of problems whose change sampling cannot explain. note: the rule, or why it finds none.

    The last evaluation is compared with the first one, or with the last one of the point `beside`.
    """
    seen = shown.seen()
    if beside is None:
        found = in_training(_recorded(seen, point))
    else:
        found = between_variants(_last(seen, point), _last(seen, beside))
    return {"better": list(found.better), "worse": list(found.worse), "note": found.note}


@lru_cache(maxsize=9)  # a file has the changes for all pairs of up to eight points
def _recorded(seen: Snapshot, point: str) -> pd.DataFrame:
    parts = [part for runs in seen.sources if len((part := _of_point(runs, point)).runs)]
    if not parts:
        raise ConfigError(f"there is no variant {point!r}")
    table = pd.concat([read_solved([part], step="all") for part in parts], ignore_index=True)
    table = table.drop_duplicates(["base", "seed", "step", "problem_id"])
    return table[["base", "seed", "step", "problem_id", "difficulty", "correct", "responses"]]


@lru_cache(maxsize=9)
def _last(seen: Snapshot, point: str) -> pd.DataFrame:
    """The counts of the last evaluation, summed over runs. A report compares them with those of every other point."""
    table = _recorded(seen, point)
    last = table[table["step"] == table["step"].max()]
    sums: pd.DataFrame = last.groupby(["step", "problem_id"], sort=False)[["correct", "responses"]].sum()
    return sums.reset_index()


def _of_point(runs: Runs, point: str) -> Runs:
    """Selects a point's rows in the run table, but not in the metrics, which may have millions of rows."""
    names = runs.runs["point"]
    if BASE_SEED in runs.axes:
        names = point_names(runs.runs, [axis for axis in runs.axes if axis != BASE_SEED])
    return replace(runs, runs=runs.runs[names == point])
