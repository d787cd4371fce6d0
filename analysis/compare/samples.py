"""Takes the runs of both sides as independent samples, if they form too few pairs."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

import numpy as np
import pandas as pd

from minrl.analysis.compare.estimator import SEED, Check, Doubt, Sample, Samples
from minrl.analysis.compare.request import Comparison
from minrl.analysis.compare.subtraction import Sides, Subtraction, by_unit, of_one_run
from minrl.analysis.measures.endpoints import Endpoint
from minrl.analysis.measures.headlines import more_is_better
from minrl.analysis.runs.replicates import BASE_SEED as BASE
from minrl.analysis.runs.untrained import is_untrained
from minrl.analysis.statistics.unpaired import are_confounded


@dataclass(frozen=True)
class Apart:
    """Both sides of a comparison. tables: the ids of the used runs of each side, as in `Cells`."""

    samples: Samples
    tables: Sequence[pd.DataFrame]
    checks: tuple[Check, ...]
    sparse: str | None

    @property
    def run_ids(self) -> dict[str, list[str]]:
        """The used runs by variant."""
        return {str(name): list(table[name]) for table in self.tables for name in table}


def apart(
    subtraction: Subtraction, comparison: Comparison, ended: pd.DataFrame, cells: pd.DataFrame, sides: Sides
) -> Apart | None:
    """The samples of all measured runs; None if a side has none, or they cannot be compared without pairs.

    ended, cells: the ids of the runs that have ended, and of all runs.
    """
    if not isinstance(comparison.measured, Endpoint):
        return None
    tables = [ended[[*side]].dropna() for side in sides]
    levels = subtraction.levels(comparison, [run for table in tables for run in table.to_numpy().ravel()])
    tables = _on_common_axes([table[_values(table, levels).notna()] for table in tables])
    if any(table.empty for table in tables):
        return None
    values = [_values(table, levels) for table in tables]
    samples = _samples(values, tables)
    if are_confounded(samples.of.bases, samples.against.bases):
        return None
    of, against = [[list(table.to_numpy().ravel())] for table in tables]
    names = {run: str(name) for table in tables for name in table for run in table[name]}
    artefact, sparse = subtraction.bending(comparison, of, against, names)
    shifted = replace(samples, of=replace(samples.of, values=samples.of.values - artefact))
    bent = [_check(Doubt.interpolation, shifted, above=True, below=True)] if artefact else []
    failed = _failures(subtraction, comparison, [cells[[*side]] for side in sides], values, tables)
    return Apart(samples, tables, (*failed, *bent), sparse)


def _values(table: pd.DataFrame, levels: Mapping[str, float]) -> pd.Series[float]:
    """The mean of each row's runs; NaN if one of them has no value."""
    found = [np.mean([levels.get(run, np.nan) for run in row]) for row in table.to_numpy()]
    return pd.Series(found, index=table.index, dtype=float)


def _places(index: pd.Index[int]) -> list[tuple[object, ...]]:
    """The values of the axes in each row of a table of cells."""
    return [tuple(row)[2:] for row in index.tolist()]  # type: ignore[arg-type]


def _on_common_axes(tables: Sequence[pd.DataFrame]) -> list[pd.DataFrame]:
    """Keeps the values of the axes that both sides have, and the units with all of them. Others have another mean."""
    common = set(_places(tables[0].index)) & set(_places(tables[1].index))
    kept = [table[np.array([place in common for place in _places(table.index)], dtype=bool)] for table in tables]
    sizes = [pd.Series(1, index=table.index).groupby(level=[BASE, SEED]).transform("size") for table in kept]
    return [table[size == len(common)] for table, size in zip(kept, sizes, strict=True)]


def _samples(values: Sequence[pd.Series[float]], tables: Sequence[pd.DataFrame]) -> Samples:
    of, against = (Sample(*by_unit(each)) for each in values)
    if is_untrained(pd.Index(tables[0].iloc[:, 0])).all():
        of = of.as_one(against.bases)
    if is_untrained(pd.Index(tables[1].iloc[:, 0])).all():
        against = against.as_one(of.bases)
    return Samples(of, against)


def _failures(
    subtraction: Subtraction,
    comparison: Comparison,
    cells: Sequence[pd.DataFrame],
    values: Sequence[pd.Series[float]],
    tables: Sequence[pd.DataFrame],
) -> Iterator[Check]:
    """The samples again, with failed runs counted against each side in turn, as in `Subtraction.failures`."""
    known, places = subtraction.conditions(comparison), set(_places(tables[0].index))
    failed = [
        side.index[
            [
                place in places and any(run in known and known[run]["failed"] for run in row)
                for place, row in zip(_places(side.index), side.to_numpy(), strict=True)
            ]
        ]
        for side in cells
    ]
    measured = np.concatenate([each.to_numpy() for each in values])
    for low, high in ((0, 1), (1, 0)):
        changed = {low: measured.min(initial=0.0)}
        if not more_is_better(of_one_run(comparison)):
            changed[high] = measured.max(initial=0.0)
        worst = list(values)
        for side, value in changed.items():
            if len(failed[side]):
                worst[side] = pd.concat(
                    [values[side].drop(failed[side], errors="ignore"), pd.Series(value, failed[side])]
                )
        if any(len(failed[side]) for side in changed):
            yield _check(Doubt.failed_runs, _samples(worst, tables), above=not low, below=bool(low))


def _check(doubt: Doubt, samples: Samples, above: bool, below: bool) -> Check:
    return Check(doubt, samples.differences, samples.of.bases, above, below, samples)
