"""Combines single runs into one curve per grid cell: the mean over seeds, with their range.

If the runs start from several base models, a "seed" below is a pair of base model and seed, which is one run.

The band is the range from the lowest to the highest seed, for any number of seeds. It hides no run, needs no assumption
about a distribution that two to five values cannot show, and keeps shares between 0 and 1. Nobody mistakes it for a
confidence interval, unlike a standard deviation or a bootstrap of five seeds. It is only descriptive.
"""

from collections.abc import Collection, Iterable, Iterator
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt
import pandas as pd

from minrl.analysis.measures.cumulative_cost import pivot_metric_by_step, read_cumulative_cost
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.statistics.means import Array
from minrl.core.errors import ConfigError

BAND_LABEL = "band: lowest to highest seed"
BAND_LABEL_OVER_BASES = "band: lowest to highest run of all bases"
CURVE_COLUMNS = ["point", "key", "x", "mean", "low", "high", "seeds"]


class _CurveTable(NamedTuple):
    """The curves of several runs, as plain arrays for speed: a page needs hundreds of curves.

    values: [x, runs], NaN where a run has none.
    """

    x: npt.NDArray[Any]
    run_ids: npt.NDArray[Any]
    values: Array

    def frame(self) -> pd.DataFrame:
        return pd.DataFrame(self.values, self.x, pd.Index(self.run_ids, dtype="object", name="run_id"))


_EMPTY_TABLE = _CurveTable(np.empty(0), np.empty(0, object), np.empty((0, 0)))


def compute_mean_curves(runs: Runs, key: str, x: XAxis = XAxis.step, window: int = 1) -> pd.DataFrame:
    """One mean curve per grid cell for the metric `key`. Empty if no run has logged it.

    Columns: point (str), key (str), x, mean, low, high (float), seeds (int). `seeds` is the number of runs in a row. If
    a seed has ended early or is still running, the mean is over the others.

    window: the length of a running mean over logged values, which is applied to each seed before averaging. It is
    centred, so that curves are not shifted, and shorter at both ends.

    If x is not the step, each seed's curve is interpolated linearly on a common grid (`_interpolate_on_grid`), because
    seeds reach different numbers of tokens or seconds.
    """
    summaries = {cell: _compute_mean_and_range(table) for cell, table in _iter_cell_tables(runs, key, x, window)}
    if not summaries:
        return pd.DataFrame(columns=CURVE_COLUMNS)
    columns = {name: np.concatenate([summary[name] for summary in summaries.values()]) for name in CURVE_COLUMNS[2:]}
    cells = pd.array(list(summaries), dtype="str").repeat([len(summary["x"]) for summary in summaries.values()])
    names = pd.array([key], dtype="str").repeat(len(cells))
    return pd.DataFrame({"point": cells, "key": names, **columns}, copy=False)


def compute_run_curves(runs: Runs, key: str, x: XAxis = XAxis.step, window: int = 1) -> pd.DataFrame:
    """The single runs of `compute_mean_curves`, with the same x: columns point, run_id, key (str), x, value (float)."""
    parts = []
    for cell, table in _iter_cell_tables(runs, key, x, window):
        run_index, x_index = np.nonzero(~np.isnan(table.values.T))
        parts.append(
            (
                np.full(len(run_index), cell, object),
                table.run_ids[run_index],
                table.x[x_index],
                table.values[x_index, run_index],
            )
        )
    if not parts:
        return pd.DataFrame(columns=["point", "run_id", "key", "x", "value"])
    cells, run_ids, x_values, values = map(np.concatenate, zip(*parts, strict=True))
    return pd.DataFrame({"point": cells, "run_id": run_ids, "key": key, "x": x_values.astype(float), "value": values})


def iter_curves_by_group(
    runs: Runs, key: str, groups: Iterable[Collection[str]], x: XAxis = XAxis.step, window: int = 1
) -> Iterator[pd.DataFrame]:
    """The metric `key` for each group of runs: one row per x, one column per run, NaN where a run has no value."""
    return (table.frame() for table in _iter_group_tables(runs, key, groups, x, window))


def iter_curves_by_cell(
    runs: Runs, key: str, x: XAxis = XAxis.step, window: int = 1
) -> Iterator[tuple[str, pd.DataFrame]]:
    """Yields each grid cell that has logged the metric `key`, with its table [x, runs]."""
    return ((cell, table.frame()) for cell, table in _iter_cell_tables(runs, key, x, window))


def _iter_cell_tables(runs: Runs, key: str, x: XAxis, window: int) -> Iterator[tuple[str, _CurveTable]]:
    cells = runs.cached(_group_runs_by_cell, lambda: _group_runs_by_cell(runs))
    tables = zip(cells, _iter_group_tables(runs, key, cells.values(), x, window, are_seeds=True), strict=True)
    return ((cell, table) for cell, table in tables if len(table.run_ids))


def _group_runs_by_cell(runs: Runs) -> dict[str, list[str]]:
    return {str(cell): ids.tolist() for cell, ids in runs.runs["run_id"].groupby(runs.runs["point"], sort=False)}


def _iter_group_tables(
    runs: Runs, key: str, groups: Iterable[Collection[str]], x: XAxis, window: int, are_seeds: bool = False
) -> Iterator[_CurveTable]:
    """Yields the curves of each group of runs. Smoothing and costs are computed once for all groups.

    are_seeds: as in `_interpolate_on_grid`.
    """
    metric_table = _read_smoothed_metric(runs, key, window)
    spent = _read_run_costs(runs, x, metric_table)
    steps = metric_table.index.to_numpy()
    run_ids = metric_table.columns.to_numpy()
    values = metric_table.to_numpy()
    column_by_run = {run_id: column for column, run_id in enumerate(run_ids)}
    costs = None if spent is None else index_curves_by_cost(metric_table, spent)
    for group in groups:
        columns = sorted(column_by_run[run_id] for run_id in group if run_id in column_by_run)
        if costs is None:
            group_values = values[:, columns]
            logged = ~np.isnan(group_values).all(axis=1)
            yield _CurveTable(steps[logged], run_ids[columns], group_values[logged])
        else:
            yield _interpolate_on_grid({run_id: costs[run_id] for run_id in run_ids[columns]}, are_seeds)


def _read_smoothed_metric(runs: Runs, key: str, window: int) -> pd.DataFrame:
    """`pivot_metric_by_step` with running means.

    The latest result is kept, because a report needs it for each x in turn.
    """
    latest: dict[tuple[str, int], pd.DataFrame] = runs.cached(_read_smoothed_metric, dict)
    if (means := latest.get((key, window))) is None:
        metric_table = pivot_metric_by_step(runs, key)
        means = pd.DataFrame(
            _running_means(metric_table.to_numpy(), window), metric_table.index, metric_table.columns, copy=False
        )
        latest.clear()
        latest[key, window] = means
    return means


def _read_run_costs(runs: Runs, x: XAxis, metric_table: pd.DataFrame) -> pd.DataFrame | None:
    """What each run of `metric_table` had spent by each step, in units of `x`; None for steps.

    Raises `ConfigError` if no run has logged it, but there are runs to show.
    """
    if x.key is None:
        return None
    spent = read_cumulative_cost(runs, x)
    if spent.empty and len(metric_table.columns):
        raise ConfigError(
            f"run {metric_table.columns[0]} of sweep {runs.sweep!r} has no {x.key}: draw it against --x step"
        )
    return spent.reindex(columns=metric_table.columns)


def _running_means(values: Array, window: int) -> Array:
    """The running mean of each column [steps, runs] over its logged values."""
    if window <= 1:
        return values
    logged = ~np.isnan(values.T)
    packed_mask = np.arange(len(values)) < logged.sum(axis=1, keepdims=True)
    packed, means = np.full(logged.shape, np.nan), np.full(logged.shape, np.nan)
    packed[packed_mask] = values.T[logged]  # each run's values without gaps, so that one call smooths all runs
    means[logged] = pd.DataFrame(packed.T).rolling(window, center=True, min_periods=1).mean().to_numpy().T[packed_mask]
    return means.T


def index_curves_by_cost(metric_table: pd.DataFrame, spent: pd.DataFrame) -> dict[str, tuple[Array, Array]]:
    """For each run, what it had spent when it logged its values, and these values.

    The cost is 0 at step 0, and linear between logged steps.
    """
    by_run = {}
    metric_steps = metric_table.index.to_numpy(float)
    cost_steps = spent.index.to_numpy(float)
    for run_id, logged, costs in zip(
        metric_table.columns, metric_table.to_numpy(float).T, spent.to_numpy(float).T, strict=True
    ):
        has_cost = ~np.isnan(costs) & (cost_steps > 0)
        steps = np.concatenate([[0.0], cost_steps[has_cost]])
        # A resumed run counts the time of repeated steps again, so seconds, unlike tokens, can decrease slightly.
        cost = np.maximum.accumulate(np.concatenate([[0.0], costs[has_cost]]))
        is_used = ~np.isnan(logged) & (metric_steps <= steps[-1])
        by_run[str(run_id)] = np.interp(metric_steps[is_used], steps, cost), logged[is_used]
    return by_run


def _interpolate_on_grid(by_run: dict[str, tuple[Array, Array]], are_seeds: bool) -> _CurveTable:
    """Interpolates all runs on one grid, with as many values as the longest curve. NaN outside a run's own range.

    The grid ends where the first of the longest runs ends. After that, the mean would be over fewer and fewer seeds,
    and jump. Runs that logged less (stopped or still running) do not shorten the grid.

    Runs may have no range in common, as with one final value each. If they `are_seeds` of one grid cell, their values
    then stand at their mean cost. Other runs get no values, because they cannot be compared at equal cost.
    """
    by_run = {run_id: curve for run_id, curve in by_run.items() if len(curve[0])}
    if not by_run:
        return _EMPTY_TABLE
    max_length = max(len(x) for x, _ in by_run.values())
    start = max(x[0] for x, _ in by_run.values())
    end = min(x[-1] for x, _ in by_run.values() if len(x) == max_length)
    if start > end:
        longest = {run_id: curve for run_id, curve in by_run.items() if len(curve[0]) == max_length and are_seeds}
        if not longest:
            return _EMPTY_TABLE
        costs, values = zip(*longest.values(), strict=True)
        return _CurveTable(np.mean(costs, axis=0), np.array(list(longest), dtype=object), np.array(values).T)
    grid = np.linspace(start, end, max_length)
    columns = [np.interp(grid, *curve, left=np.nan, right=np.nan) for curve in by_run.values()]
    return _CurveTable(grid, np.array(list(by_run), dtype=object), np.array(columns).T)


def _compute_mean_and_range(table: _CurveTable) -> dict[str, npt.NDArray[Any]]:
    values = table.values
    has_value = ~np.isnan(values)
    seeds = has_value.sum(axis=1)
    logged = seeds > 0
    values, has_value, seeds = values[logged], has_value[logged], seeds[logged]
    return {
        "x": table.x.astype(float)[logged],
        "mean": np.where(has_value, values, 0.0).sum(axis=1) / seeds,
        "low": np.where(has_value, values, np.inf).min(axis=1),
        "high": np.where(has_value, values, -np.inf).max(axis=1),
        "seeds": seeds,
    }
