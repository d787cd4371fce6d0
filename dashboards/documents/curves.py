"""Curves of a metric: means of variants with their bands, single runs, and differences from one variant."""

from typing import Any

import numpy as np
import pandas as pd

from minrl.analysis.compare.curves import average_difference_curves, pair_runs_with_baseline, subtract_paired_curves
from minrl.analysis.figures.differences import choose_baseline
from minrl.analysis.measures.curves import compute_mean_curves, iter_curves_by_cell
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.runs.replicates import BASE_SEED, list_base_seeds
from minrl.core.errors import ConfigError, did_you_mean
from minrl.dashboards.documents.json_values import (
    downsample_indices,
    parse_int_parameter,
    round_for_json,
    to_json_numbers,
)
from minrl.dashboards.documents.session import DashboardSession

Lines = list[dict[str, Any]]
BAND_COLUMNS = ("x", "mean", "low", "high", "seeds")


def curves(session: DashboardSession, metric: str, x: str = "step", window: str = "1") -> dict[str, Any]:
    """Returns the mean curve of each grid cell.

    Each entry of `lines` has point (the cell) and the lists x, mean, low, high and seeds. The last four are the mean,
    minimum, maximum and number of seeds.
    """
    runs = session.get_snapshot().displayed_runs
    axis = _check_metric_and_parse_axis(runs, metric, x)
    return {
        "lines": _serialize_curves(compute_mean_curves(runs, metric, axis, parse_int_parameter(window, "window", 1)))
    }


def seeds(session: DashboardSession, metric: str, x: str = "step", window: str = "1") -> dict[str, Any]:
    """Returns the curve of each run.

    Each entry of `lines` has point (the grid cell), seed, base (None with one base model), and the lists x and mean.
    """
    runs = session.get_snapshot().displayed_runs
    axis = _check_metric_and_parse_axis(runs, metric, x)
    run_ids = runs.runs["run_id"].tolist()
    seed_by_run = dict(zip(run_ids, runs.runs["seed"].tolist(), strict=True))
    base_by_run = (
        dict(zip(run_ids, runs.runs[BASE_SEED].tolist(), strict=True)) if len(list_base_seeds(runs)) > 1 else {}
    )
    lines: Lines = []
    for cell, table in iter_curves_by_cell(runs, metric, axis, parse_int_parameter(window, "window", 1)):
        values = table.to_numpy(float).T
        steps = round_for_json(table.index)
        for run_id, run_values in zip(table.columns, values, strict=True):
            logged = np.flatnonzero(~np.isnan(run_values))
            if len(indices := logged[downsample_indices(run_values[logged])]):
                labels = {"point": cell, "seed": seed_by_run[run_id], "base": base_by_run.get(run_id)}
                lines.append({**labels, "x": steps[indices].tolist(), "mean": to_json_numbers(run_values[indices])})
    return {"lines": lines}


def differences(
    session: DashboardSession, metric: str, against: str | None = None, x: str = "step", window: str = "1"
) -> dict[str, Any]:
    """Returns mean curves, like `curves`, of each run minus the run of `against` with the same seed and base model.

    low and high are the 95% interval of the mean at this x alone, None for fewer than three pairs. seeds is the number
    of pairs. against: the variant's label.
    """
    runs = session.get_snapshot().displayed_runs
    axis = _check_metric_and_parse_axis(runs, metric, x)
    baseline = choose_baseline(runs, against)
    pair_differences = subtract_paired_curves(
        runs, pair_runs_with_baseline(runs, baseline), metric, axis, parse_int_parameter(window, "window", 1)
    )
    return {"lines": _serialize_curves(average_difference_curves(pair_differences, runs.looks)), "against": baseline}


def _check_metric_and_parse_axis(runs: Runs, metric: str, x: str) -> XAxis:
    if metric not in runs.logged:
        raise ConfigError(f"no run has logged {metric!r}{did_you_mean(metric, runs.logged, most=3)}")
    if x not in list(XAxis):
        raise ConfigError(f"x={x!r} is none of {', '.join(XAxis)}")
    return XAxis(x)


def _serialize_curves(table: pd.DataFrame) -> Lines:
    values = np.array([table[name].to_numpy(float) for name in BAND_COLUMNS])
    means = values[BAND_COLUMNS.index("mean")]
    codes, cells = pd.factorize(table["point"])
    lines: Lines = []
    for code, cell in enumerate(cells):
        indices = np.flatnonzero(codes == code)
        downsampled = round_for_json(values[:, indices[downsample_indices(means[indices])]]).tolist()
        lines.append({"point": str(cell), **dict(zip(BAND_COLUMNS, downsampled, strict=True))})
    return lines
