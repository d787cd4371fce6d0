"""The run ids of a comparison as arrays. A report makes thousands of comparisons, for which pandas is too slow."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from typing import Any

import numpy as np
import numpy.typing as npt
import pandas as pd

from minrl.analysis.runs.replicates import BASE_SEED as BASE
from minrl.analysis.statistics.means import Array

SEED = "seed"
ByUnit = tuple[Array, tuple[str, ...], tuple[int, ...]]  # a value for each unit, with its base model and seed


class UnitRows:
    """Assigns the rows of a table to units, which are sorted by base model and seed. A row without them has no unit."""

    def __init__(self, index: pd.Index[Any]) -> None:
        bases, seeds = (index.get_level_values(level).tolist() for level in (BASE, SEED))
        rows: dict[tuple[Any, int], list[int]] = {}
        for row, unit in enumerate(zip(bases, seeds, strict=True)):
            if not any(map(pd.isna, unit)):
                rows.setdefault(unit, []).append(row)
        self.rows = dict(sorted(rows.items()))

    def means(self, values: Array) -> ByUnit:
        """The mean of each unit's values [rows] that are not NaN. Units without a value are left out."""
        there = (~np.isnan(values)).tolist()
        units = {unit: own for unit, rows in self.rows.items() if (own := [row for row in rows if there[row]])}
        found = values[[row for rows in units.values() for row in rows]]
        if len(found) > len(units):
            numbers = np.repeat(np.arange(len(units)), [*map(len, units.values())])
            found = np.asarray(pd.Series(found).groupby(numbers).mean(), dtype=np.float64)
        return found, tuple(str(base) for base, _ in units), tuple(int(seed) for _, seed in units)


class Grid:
    """table: run ids, with one row per base model, seed and value of the axes, and one column per variant."""

    def __init__(self, table: pd.DataFrame) -> None:
        self.table = table
        self.ids = table.to_numpy(dtype=object)
        self.variants = {str(name): place for place, name in enumerate(table.columns)}

    @cached_property
    def units(self) -> UnitRows:
        return UnitRows(self.table.index)

    @cached_property
    def complete(self) -> Grid:
        """The rows in which every variant has a run."""
        return self.only(np.asarray(pd.notna(self.ids).all(axis=1)))

    def only(self, rows: npt.NDArray[np.bool_]) -> Grid:
        return self if rows.all() else Grid(self.table[rows])

    def without(self, run_ids: Sequence[str | None]) -> Grid:
        """The same rows, with empty cells in place of these runs."""
        return Grid(self.table.mask(self.table.isin(run_ids)))

    def of(self, variants: Sequence[str]) -> npt.NDArray[Any]:
        """The run ids [rows, variants]."""
        return self.ids[:, [self.variants[name] for name in variants]]
