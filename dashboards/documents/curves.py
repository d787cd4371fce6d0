"""Curves of a metric: means of variants with their bands, single runs, and differences from one variant."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np
import pandas as pd

from minrl.analysis.compare.curves import mean_differences, pairs_of_runs, single_differences
from minrl.analysis.figures.differences import reference
from minrl.analysis.measures.curves import curves as mean_curves
from minrl.analysis.measures.curves import seed_tables
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.runs.replicates import BASE_SEED, bases
from minrl.core.errors import ConfigError, nearest
from minrl.dashboards.documents.overview import seen_runs
from minrl.dashboards.documents.plain import rounded, thinned, whole
from minrl.dashboards.documents.session import Session

Lines = list[dict[str, Any]]
BAND = ("x", "mean", "low", "high", "seeds")


def curves(shown: Session, metric: str, x: str = "step", window: str = "1") -> dict[str, Any]:
    """lines: point; x, mean, low, high, seeds (lists). These are the mean, minimum, maximum and number of seeds."""
    runs = seen_runs(shown.seen())
    axis = _asked(runs, metric, x)
    return {"lines": _lines(mean_curves(runs, metric, axis, whole(window, "window", 1)))}


def seeds(shown: Session, metric: str, x: str = "step", window: str = "1") -> dict[str, Any]:
    """lines: point, seed, base (None if there is only one base model); x, mean (lists), for each single run."""
    runs = seen_runs(shown.seen())
    axis = _asked(runs, metric, x)
    run_ids = runs.runs["run_id"].tolist()
    seed_of = dict(zip(run_ids, runs.runs["seed"].tolist(), strict=True))
    base_of = dict(zip(run_ids, runs.runs[BASE_SEED].tolist(), strict=True)) if len(bases(runs)) > 1 else {}
    lines: Lines = []
    for point, table in seed_tables(runs, metric, axis, whole(window, "window", 1)):
        values = table.to_numpy(float).T
        steps, written = rounded(table.index), rounded(values)
        for run_id, own, text in zip(table.columns, values, written, strict=True):
            logged = np.flatnonzero(~np.isnan(own))
            if len(kept := logged[thinned(own[logged])]):
                named = {"point": point, "seed": seed_of[run_id], "base": base_of.get(run_id)}
                lines.append({**named, "x": steps[kept].tolist(), "mean": text[kept].tolist()})
    return {"lines": lines}


def differences(
    shown: Session, metric: str, against: str | None = None, x: str = "step", window: str = "1"
) -> dict[str, Any]:
    """lines: as in `curves`, for each run minus the run of variant `against` with the same seed and base model.

    low and high are the 95% interval of the mean at this x alone, None for fewer than three pairs. seeds is the number
    of pairs. against: the variant's label.
    """
    runs = seen_runs(shown.seen())
    axis = _asked(runs, metric, x)
    chosen = reference(runs, against)
    single = single_differences(runs, pairs_of_runs(runs, chosen), metric, axis, whole(window, "window", 1))
    return {"lines": _lines(mean_differences(single, runs.looks)), "against": chosen}


def _asked(runs: Runs, metric: str, x: str) -> XAxis:
    if metric not in runs.logged:
        raise ConfigError(f"no run has logged {metric!r}{nearest(metric, runs.logged, most=3)}")
    if x not in list(XAxis):
        raise ConfigError(f"x={x!r} is none of {', '.join(XAxis)}")
    return XAxis(x)


def _lines(table: pd.DataFrame, columns: Sequence[str] = BAND) -> Lines:
    values = np.array([table[name].to_numpy(float) for name in columns])
    written, means = rounded(values), values[columns.index("mean")]
    codes, points = pd.factorize(table["point"])
    lines: Lines = []
    for code, point in enumerate(points):
        own = np.flatnonzero(codes == code)
        kept = written[:, own[thinned(means[own])]].tolist()
        lines.append({"point": str(point), **dict(zip(columns, kept, strict=True))})
    return lines
