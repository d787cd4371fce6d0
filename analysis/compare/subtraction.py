"""Subtracts the runs of each pair, and prepares the checks for failed runs and for interpolated values."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from typing import Any

import numpy as np
import numpy.typing as npt
import pandas as pd

from minrl.analysis.compare.estimator import Check, Doubt
from minrl.analysis.compare.grid import ByUnit, Grid, UnitRows
from minrl.analysis.compare.request import Comparison
from minrl.analysis.measures.budget import AT_THE_END, Budget, Units
from minrl.analysis.measures.conditions import conditions
from minrl.analysis.measures.endpoints import Endpoint
from minrl.analysis.measures.headlines import more_is_better
from minrl.analysis.measures.histories import Histories
from minrl.analysis.measures.pair_endpoints import PairEndpoint
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import MARK
from minrl.analysis.statistics.means import Array
from minrl.core.errors import ConfigError
from minrl.core.values import plural

Sides = tuple[Sequence[str], Sequence[str]]  # the variants `of` and `against`


class Subtraction:
    """Measures each endpoint only once for all comparisons."""

    def __init__(self, histories: Histories) -> None:
        self.histories = histories
        self._budgets: dict[XAxis, Budget] = {}
        self._values: dict[Endpoint, pd.Series[float]] = {}
        self._by_run: dict[Endpoint, dict[Any, float]] = {}
        self._horizons: dict[str, dict[Any, int]] = {}

    def budget(self, x: XAxis) -> Budget:
        """Measures these runs at equal `x`, which is not the step. Raises `ConfigError` if no run has logged it."""
        if x not in self._budgets:
            self._budgets[x] = Budget(self.histories, x)
        return self._budgets[x]

    def has_logged(self, x: XAxis) -> bool:
        """Whether any of these runs can be compared at equal `x`."""
        try:
            return x is XAxis.step or bool(self.budget(x))
        except ConfigError:
            return False

    def values(self, endpoint: Endpoint) -> pd.Series[float]:
        """The endpoint of each run at equal steps, by run_id."""
        if endpoint not in self._values and endpoint.parts:
            parts = [self.values(replace(endpoint, key=key, parts=())) for key in endpoint.parts]
            self._values[endpoint] = pd.concat(parts, axis=1).mean(axis=1, skipna=False)
        if endpoint not in self._values:
            self._values[endpoint] = self.histories.measure(endpoint)
        return self._values[endpoint]

    def conditions(self, comparison: Comparison) -> dict[Any, dict[Any, Any]]:
        """The row of `analysis.measures.conditions.conditions` for each run_id, with more fields of `Account`."""
        at_steps = isinstance(comparison.measured, Endpoint) and comparison.budget is XAxis.step
        endpoint, histories = of_one_run(comparison), self.histories

        def rows() -> dict[Any, dict[Any, Any]]:
            table = conditions(histories, endpoint, not at_steps)
            thin = table.index.isin(histories.thin(endpoint) if at_steps else ())
            planned = ~(histories.is_custom.to_numpy() | histories.is_imported.to_numpy())
            columns: dict[Any, Any] = {
                **dict(table.items()),
                "thin": thin,
                "length": histories.length,
                "is_planned": planned,
            }
            values = zip(table.index.tolist(), *(column.tolist() for column in columns.values()), strict=True)
            return {run: dict(zip(columns, row, strict=True)) for run, *row in values}

        return histories.runs.cached((conditions, histories.after_stop, endpoint, at_steps), rows)

    def subtract(self, comparison: Comparison, cells: Grid, sides: Sides) -> Array:
        """The difference for each row of `cells`, which has no empty cell; NaN if it was not measured."""
        measured, (of, against) = comparison.measured, sides
        if isinstance(measured, PairEndpoint):
            return measured.measure(self.histories, cells.of(of)[:, 0].tolist(), cells.of(against)[:, 0].tolist())
        if comparison.budget is not XAxis.step:
            return self.budget(comparison.budget).difference(measured, *_ids(cells, sides))
        first, second = (self._levels(of_one_run(comparison), cells.of(side)) for side in sides)
        return np.asarray(first.mean(axis=1) - second.mean(axis=1))

    def failures(self, comparison: Comparison, cells: Grid, sides: Sides, found: pd.Series[float]) -> Iterator[Check]:
        """The differences `found` again, with failed runs counted against each side in turn.

        A failed run of that side counts as 0, or as the lowest value of any run if that is negative. If less can be
        better, a failed run of the other side counts as the highest value. Otherwise it is left as it is: a result
        against a variant must not go because the variant has also failed.
        """
        known, endpoint = self.conditions(comparison), of_one_run(comparison)
        failed_ids = {run for run in cells.ids.flat if run in known and known[run]["failed"]}
        if not failed_ids:
            return
        tables, found = [cells.of(side) for side in sides], found.reindex(cells.table.index)
        failed = [pd.DataFrame(each).isin(failed_ids).to_numpy() for each in tables]
        levels = [self._levels(endpoint, each) for each in tables]
        measured = np.concatenate([each[np.isfinite(each)] for each in levels])
        lowest, highest = measured.min(initial=0.0), measured.max(initial=0.0)
        for low, high, sign in ((0, 1, 1), (1, 0, -1)):
            raised = failed[high] & (not more_is_better(endpoint))
            changed = failed[low].any(axis=1) | raised.any(axis=1)
            lead = np.where(failed[low], lowest, levels[low]).mean(axis=1)
            lead -= np.where(raised, highest, levels[high]).mean(axis=1)
            if comparison.measured.unit != endpoint.unit:  # a step at which curves cross has no sides
                lead = np.full(len(lead), np.nanmin(np.append(sign * found, 0.0)))
            if changed.any():
                worst = sign * np.where(changed, np.fmin(lead, sign * found), sign * found)
                yield _check(Doubt.failed_runs, cells.units.means(worst), above=sign > 0, below=sign < 0)

    def interpolation(
        self, comparison: Comparison, cells: Grid, sides: Sides, found: Array
    ) -> tuple[list[Check], str | None]:
        """The differences `found` without what straight lines cause, or advice if evaluations are too far apart."""
        if not len(found):
            return [], None
        names = {run: name for name, place in cells.variants.items() for run in cells.ids[:, place]}
        artefact, sparse = self.bending(comparison, *_ids(cells, sides), names)
        if not artefact:
            return [], sparse
        return [_check(Doubt.interpolation, cells.units.means(found - artefact), above=True, below=True)], sparse

    def bending(
        self, comparison: Comparison, of: Units, against: Units, variants: Mapping[str, str]
    ) -> tuple[float, str | None]:
        """The difference that straight lines cause, or advice if evaluations are too far apart. variants: by run_id."""
        measured = comparison.measured
        x, window = (measured.budget, AT_THE_END) if isinstance(measured, PairEndpoint) else (comparison.budget, None)
        if x is XAxis.step:
            return 0.0, None
        budget, endpoint = self.budget(x), of_one_run(comparison)
        if reached := budget.too_sparse(endpoint, of, against, window):
            return 0.0, _how_often(variants[min(reached, key=reached.__getitem__)], min(reached.values()), x)
        return budget.artefact(endpoint, of, against, window), None

    def levels(self, comparison: Comparison, run_ids: Sequence[str]) -> dict[str, float]:
        """The endpoint of these runs, at the budget that all of them have reached. A missing value may be NaN."""
        if comparison.budget is not XAxis.step:
            return self.budget(comparison.budget).levels(of_one_run(comparison), run_ids)
        return dict(zip(run_ids, self.values(of_one_run(comparison)).reindex([*run_ids]), strict=True))

    def lengths(self, comparison: Comparison, by_variant: Mapping[str, Sequence[str]]) -> tuple[str, ...]:
        """A remark if the runs have different numbers of steps, which decide what is early and late."""
        histories, key = self.histories, of_one_run(comparison).key
        if comparison.budget is not XAxis.step:
            return ()
        if key not in self._horizons:
            self._horizons[key] = histories.horizon_of(key).to_dict()
        trained = {name: [run for run in runs if not run.endswith(MARK)] for name, runs in by_variant.items()}
        lengths = {name: {self._lengths[run] for run in runs} for name, runs in trained.items() if runs}
        horizons = {self._horizons[key][run] for runs in trained.values() for run in runs}
        longest = max((step for each in lengths.values() for step in each), default=0)
        if len(horizons) == 1 and max(horizons) < longest and not histories.has_finals(key):
            return (f"compared up to step {max(horizons)}: the last step at which all complete runs can be compared",)
        if len({frozenset(each) for each in lengths.values()}) < 2:
            return ()
        told = ", ".join(f"{variant} {' or '.join(map(str, sorted(each)))}" for variant, each in lengths.items())
        return (f"compared after different numbers of steps: {told}",)

    @cached_property
    def _lengths(self) -> dict[Any, int]:
        return self.histories.length.to_dict()

    def _levels(self, endpoint: Endpoint, run_ids: npt.NDArray[Any]) -> Array:
        if endpoint not in self._by_run:
            self._by_run[endpoint] = self.values(endpoint).to_dict()
        by_run = self._by_run[endpoint]
        return np.array([by_run.get(run, np.nan) for run in run_ids.flat], dtype=np.float64).reshape(run_ids.shape)


def by_unit(values: pd.Series[float]) -> ByUnit:
    """One difference for each base model and seed, the mean over the axes, with these base models and seeds."""
    return UnitRows(values.index).means(np.asarray(values, dtype=np.float64))


def _check(doubt: Doubt, units: ByUnit, above: bool, below: bool) -> Check:
    differences, bases, _ = units
    return Check(doubt, differences, bases, above, below)


def of_one_run(comparison: Comparison) -> Endpoint:
    """The endpoint of single runs behind a comparison. It has no description, so that equal ones are measured once."""
    measured = comparison.measured
    return replace(measured.of_one_run if isinstance(measured, PairEndpoint) else measured, words="")


def _ids(cells: Grid, sides: Sides) -> tuple[list[list[str]], list[list[str]]]:
    of, against = (cells.of(side).tolist() for side in sides)
    return of, against


def _how_often(variant: str, step: float, x: XAxis) -> str:
    """With four evaluations up to this step, the last quarter has one of its own."""
    every = max(1, int(step / 4))
    often = "after every step" if every == 1 else f"at least every {plural(every, 'step')}"
    return (
        f"{variant} is compared{x.at_equal} near step {step:.0f}, between distant evaluations: evaluate it {often} "
        f"(evaluation.every={every})"
    )
