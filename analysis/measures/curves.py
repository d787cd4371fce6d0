"""Combines single runs into one curve per point: the mean over seeds, with their range.

If the runs start from several base models, a "seed" below is a pair of base model and seed, which is one run.

The band is the range from the lowest to the highest seed, for any number of seeds. It hides no run, needs no assumption
about a distribution that two to five values cannot show, and keeps shares between 0 and 1. Nobody mistakes it for a
confidence interval, unlike a standard deviation or a bootstrap of five seeds. It is only descriptive.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from typing import Any

import numpy as np
import pandas as pd

from minrl.analysis.measures.spent import by_step, spending
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.statistics.means import Array
from minrl.core.errors import ConfigError

BAND = "band: lowest to highest seed"
BAND_OVER_BASES = "band: lowest to highest run of all bases"
COLUMNS = ["point", "key", "x", "mean", "low", "high", "seeds"]


def curves(runs: Runs, key: str, x: XAxis = XAxis.step, window: int = 1) -> pd.DataFrame:
    """One curve per point for the metric `key`. Empty if no run has logged it.

    Columns: point (str), key (str), x, mean, low, high (float), seeds (int). `seeds` is the number of runs in a row. If
    a seed has ended early or is still running, the mean is over the others.

    window: the length of a running mean over logged values, which is applied to each seed before averaging. It is
    centred, so that curves are not shifted, and shorter at both ends.

    If x is not the step, each seed's curve is interpolated linearly on a common grid (`_on_grid`), because seeds reach
    different numbers of tokens or seconds.
    """
    of_points = {point: _summary(table) for point, table in _seed_tables(runs, key, x, window)}
    if not of_points:
        return pd.DataFrame(columns=COLUMNS)
    told = {name: np.concatenate([each[name] for each in of_points.values()]) for name in COLUMNS[2:]}
    points = np.repeat([*of_points], [len(each["x"]) for each in of_points.values()])
    return pd.DataFrame({"point": points.astype(object), "key": key, **told})


def run_curves(runs: Runs, key: str, x: XAxis = XAxis.step, window: int = 1) -> pd.DataFrame:
    """The single runs of `curves`, with the same x: columns point, run_id, key (str), x, value (float)."""
    tables = []
    for point, table in _seed_tables(runs, key, x, window):
        wide = table.rename_axis(index="x", columns="run_id")
        tables.append(wide.melt(ignore_index=False).dropna().reset_index().assign(point=point, key=key))
    if not tables:
        return pd.DataFrame(columns=["point", "run_id", "key", "x", "value"])
    table = pd.concat(tables, ignore_index=True)
    return table[["point", "run_id", "key", "x", "value"]].astype({"x": "float64"})


def run_tables(
    runs: Runs, key: str, groups: Iterable[Collection[str]], x: XAxis = XAxis.step, window: int = 1
) -> Iterator[pd.DataFrame]:
    """The metric `key` for each group of runs: one row per x, one column per run, NaN where a run has no value."""
    wide = by_step(runs, key)
    spent = _spent(runs, x, wide)
    for run_ids in groups:
        yield _seed_table(_of(wide, run_ids), spent, window)


def _seed_tables(runs: Runs, key: str, x: XAxis, window: int) -> Iterator[tuple[str, pd.DataFrame]]:
    """Each point with its `_seed_table`. The slow conversion to one column per run is done only once."""
    wide = by_step(runs, key)
    spent = _spent(runs, x, wide)
    for point, run_ids in runs.runs["run_id"].groupby(runs.runs["point"], sort=False):
        theirs = _of(wide, run_ids)
        if len(theirs.columns):
            yield str(point), _seed_table(theirs, spent, window)


def _of(wide: pd.DataFrame, run_ids: Collection[str]) -> pd.DataFrame:
    theirs = wide.columns.get_indexer(pd.Index(list(run_ids), dtype="object"))
    theirs = np.sort(theirs[theirs >= 0])
    values = wide.to_numpy()[:, theirs]
    logged = ~np.isnan(values).all(axis=1)
    return pd.DataFrame(values[logged], wide.index[logged], wide.columns[theirs])


def _spent(runs: Runs, x: XAxis, wide: pd.DataFrame) -> pd.DataFrame | None:
    """What each run had spent by each step, in units of `x`; None for steps.

    Raises `ConfigError` if no run has logged it, but there are runs to show.
    """
    if x.key is None:
        return None
    found = spending(runs, x)
    if found.empty and len(wide.columns):
        raise ConfigError(f"run {wide.columns[0]} of sweep {runs.sweep!r} has no {x.key}: draw it against --x step")
    return found


def _seed_table(wide: pd.DataFrame, spent: pd.DataFrame | None, window: int) -> pd.DataFrame:
    """Converts a table with one row per step to one row per value of x. The columns are seeds."""
    if window > 1:
        wide = _running_means(wide, window)
    if spent is None:
        return wide
    return _on_grid(by_cost(wide, spent.reindex(columns=wide.columns)))


def _running_means(wide: pd.DataFrame, window: int) -> pd.DataFrame:
    """The running mean of each column over its logged values. If none is missing, all columns are done at once."""

    def means(values: Any) -> Any:
        return values.rolling(window, center=True, min_periods=1).mean()

    found: pd.DataFrame = (
        wide.apply(lambda column: means(column.dropna())) if wide.isna().any(axis=None) else means(wide)
    )
    return found


def by_cost(wide: pd.DataFrame, spent: pd.DataFrame) -> dict[str, tuple[Array, Array]]:
    """For each run, what it had spent when it logged its values, and these values.

    The cost is 0 at step 0, and linear between logged steps.
    """
    found = {}
    for run_id, logged, costs in zip(wide.columns, wide.to_numpy(float).T, spent.to_numpy(float).T, strict=True):
        paid = ~np.isnan(costs) & (spent.index.to_numpy() > 0)
        steps = np.append(0.0, spent.index[paid])
        # A resumed run counts the time of repeated steps again, so seconds, unlike tokens, can decrease slightly.
        cost = np.maximum.accumulate(np.append(0.0, costs[paid]))
        there = ~np.isnan(logged) & (wide.index.to_numpy() <= steps[-1])
        found[str(run_id)] = np.interp(wide.index[there].to_numpy(float), steps, cost), logged[there]
    return found


def _on_grid(by_run: dict[str, tuple[Array, Array]]) -> pd.DataFrame:
    """Interpolates all runs on one grid, with as many values as the longest curve. NaN outside a run's own range.

    The grid ends where the first of the longest runs ends. After that, the mean would be over fewer and fewer seeds,
    and jump. Runs that logged less (stopped or still running) do not shorten the grid.
    """
    by_run = {run_id: curve for run_id, curve in by_run.items() if len(curve[0])}
    if not by_run:
        return pd.DataFrame()
    longest = max(len(x) for x, _ in by_run.values())
    start = max(x[0] for x, _ in by_run.values())
    end = min(x[-1] for x, _ in by_run.values() if len(x) == longest)
    grid = np.linspace(start, end, longest)
    columns = {run_id: np.interp(grid, *curve, left=np.nan, right=np.nan) for run_id, curve in by_run.items()}
    return pd.DataFrame(columns, index=grid)


def _summary(table: pd.DataFrame) -> dict[str, Array]:
    """Uses plain arrays for speed, because a page needs hundreds of curves."""
    values = table.to_numpy(float)
    there = ~np.isnan(values)
    seeds = there.sum(axis=1)
    logged = seeds > 0
    values, there, seeds = values[logged], there[logged], seeds[logged]
    return {
        "x": table.index.to_numpy(dtype=float)[logged],
        "mean": np.where(there, values, 0.0).sum(axis=1) / seeds,
        "low": np.where(there, values, np.inf).min(axis=1),
        "high": np.where(there, values, -np.inf).max(axis=1),
        "seeds": seeds,
    }
