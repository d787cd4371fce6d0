"""Measures the runs of a comparison at the steps that all of them have.

On a rising curve, the mean of steps 80 and 100 is below the value at step 100. So a run that is evaluated more often
would look worse than an equal one.
"""

from collections.abc import Iterable, Sequence
from functools import reduce
from math import isnan
from typing import NamedTuple

import numpy as np

from minrl.analysis.measures.endpoints import WINDOW_MASKS, Curves, Endpoint
from minrl.analysis.measures.histories import Mask, RunHistories
from minrl.analysis.runs import UNTRAINED_SUFFIX
from minrl.analysis.statistics.means import Array


class RunMeasurement(NamedTuple):
    """The endpoint of one run, and the steps behind it. omitted: how many of its steps other runs lack.

    last: its value at the last of these steps.
    """

    value: float
    steps: Array
    omitted: int = 0
    last: float = float("nan")


def measure_at_shared_steps(
    histories: RunHistories, endpoint: Endpoint, groups: Iterable[Sequence[str]]
) -> dict[str, RunMeasurement]:
    """The runs of these groups that have a value, by run_id. If a group shares no step, each run keeps its own."""
    groups = list(groups)
    parts = [_measure_single_metric(histories, part, groups) for part in endpoint.part_endpoints]
    if len(parts) == 1:
        return parts[0]
    return {
        run: RunMeasurement(
            float(np.mean([part[run].value for part in parts])),
            np.concatenate([part[run].steps for part in parts]),
            sum(part[run].omitted for part in parts),
            float(np.mean([part[run].last for part in parts])),
        )
        for run in parts[0]
        if all(run in part for part in parts)
    }


def _measure_single_metric(
    histories: RunHistories, endpoint: Endpoint, groups: Sequence[Sequence[str]]
) -> dict[str, RunMeasurement]:
    separate, curves = _measure_runs_separately(histories, endpoint)
    has_planned_lengths = not histories.is_unplanned.to_numpy().any()
    measured: dict[str, RunMeasurement] = {}
    for group in groups:
        measured |= {run: separate[run] for run in group if run in separate}
        trained = [run for run in group if run in separate and not run.endswith(UNTRAINED_SUFFIX)]
        if len({separate[run].steps.tobytes() for run in trained}) < 2:
            continue
        if has_planned_lengths and len({curves[run][0].horizon for run in trained}) > 1:
            continue  # their sweep has planned different lengths, so each run counts at its end
        shared = reduce(np.intersect1d, (separate[run].steps for run in trained))
        if len(shared) >= (1 if endpoint.measure in WINDOW_MASKS else 2):
            for run in trained:
                if omitted := len(separate[run].steps) - len(shared):
                    value, last = _measure_at_steps(endpoint, *curves[run], shared)
                    measured[run] = RunMeasurement(value, shared, omitted, last)
    return {run: measurement for run, measurement in measured.items() if not isnan(measurement.value)}


def _measure_runs_separately(
    histories: RunHistories, endpoint: Endpoint
) -> tuple[dict[str, RunMeasurement], dict[str, tuple[Curves, int]]]:
    """The measurement of each run at all of its steps, and its curves with its row in them."""
    values = histories.values(endpoint).tolist()
    full_curves = histories.logged(endpoint.key, whole=True)
    is_single = ((~np.isnan(full_curves.values)).sum(axis=1) == 1) & ~histories.stopped.to_numpy()
    ends = full_curves.ends
    measured = {}
    curve_rows = {}
    for rows, curves in histories.curves(endpoint):
        used = ~np.isnan(curves.values) & (
            WINDOW_MASKS[endpoint.measure](curves) if endpoint.measure in WINDOW_MASKS else True
        )
        last_values = _find_last_values(curves.values, used).tolist()
        for index, row in enumerate(rows.tolist()):
            if not isnan(values[row]):
                # `RunHistories` moves final results.
                steps = ends[[row]] if is_single[row] else curves.steps[used[index]]
                run = histories.run_ids[row]
                measured[run] = RunMeasurement(values[row], steps, 0, last_values[index])
                curve_rows[run] = (curves, index)
    return measured, curve_rows


def _find_last_values(values: Array, used: Mask) -> Array:
    """The last used value in each row [runs]; NaN if none is used."""
    is_last = used & (used.cumsum(axis=1) == used.sum(axis=1, keepdims=True))
    last_values = np.full(len(values), np.nan)
    last_values[used.any(axis=1)] = values[is_last]
    return last_values


def _measure_at_steps(endpoint: Endpoint, curves: Curves, row: int, steps: Array) -> tuple[float, float]:
    """The endpoint at these steps, and the value at the last one."""
    columns = np.isin(curves.steps, steps)
    part = Curves(curves.steps[columns], curves.values[[row]][:, columns], curves.last[[row]], curves.horizon)
    return float(endpoint.measure(part)[0]), float(part.values[0, -1])
