"""Imported studies as frames, with invented numbers."""

from collections.abc import Mapping
from typing import Any

import pandas as pd

from minrl.analysis.runs import Runs

Values = Mapping[str, float | Mapping[int, float]]  # by metric: a final score, or the values by step


def imported(runs: Mapping[str | tuple[str, int], Values], **entries: Any) -> Runs:
    """runs: by variant, or by variant and seed. entries: what the import notes in its plan."""
    rows, points = [], []
    for cell, metrics in runs.items():
        variant, seed = (cell, 0) if isinstance(cell, str) else cell
        named = {"run_id": f"{variant}-{seed}", "variant": variant, "point": variant, "seed": seed}
        rows.append(named | {"sweep": "study", "state": "done", "git_dirty": False})
        for key, values in metrics.items():
            by_step = values if isinstance(values, Mapping) else {1: values}
            points += [named | {"key": key, "step": step, "value": float(value)} for step, value in by_step.items()]
    unknown = dict.fromkeys(("trial_id", "scale", "finish_reason", "git_commit", "code_hash"), "string")
    table = pd.DataFrame(rows).assign(**dict.fromkeys(unknown)).astype(unknown)
    metrics = pd.DataFrame(points).assign(timestamp=pd.Timestamp(0, unit="ms", tz="UTC"))
    return Runs("study", table, metrics, (), tuple(dict.fromkeys(table["point"])), imported=entries)
