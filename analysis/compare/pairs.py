"""Pairs runs and subtracts them.

A unit is a seed on one base model. Two runs form a pair if base model, seed and the values of all axes agree. A unit
with runs at several values of an axis counts once, with the mean of its differences, because its runs share their
prompts. Runs that form too few pairs are compared as two samples (`analysis.compare.samples`).
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any, Protocol

import numpy as np
import numpy.typing as npt
import pandas as pd

from minrl.analysis.compare.accounts import NO_PARTNER, NOT_MEASURED, Account, left_out
from minrl.analysis.compare.estimator import SEED, Cells, Differences
from minrl.analysis.compare.grid import Grid
from minrl.analysis.compare.request import Comparison
from minrl.analysis.compare.samples import apart
from minrl.analysis.compare.subtraction import Sides, Subtraction
from minrl.analysis.measures.budget import is_measurable
from minrl.analysis.measures.collapses import Collapses
from minrl.analysis.measures.conditions import Condition, planned_point
from minrl.analysis.measures.endpoints import Endpoint
from minrl.analysis.measures.ends import Ends
from minrl.analysis.measures.histories import AfterStop, Histories
from minrl.analysis.measures.pair_endpoints import PairEndpoint
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import MARK, Runs, is_imported, without_seed
from minrl.analysis.runs.comparability import check_comparable
from minrl.analysis.runs.frames import means
from minrl.analysis.runs.names import Names, kinds_of
from minrl.analysis.runs.replicates import BASE_SEED as BASE
from minrl.analysis.runs.slices import would_be_at
from minrl.analysis.runs.untrained import with_untrained
from minrl.analysis.statistics.means import LEAST
from minrl.core import keys
from minrl.core.errors import ConfigError, nearest

__all__ = ["SEED", "Cells", "Design", "Differences", "Pairing", "Variants", "has_value", "no_run_of", "place"]


class Design(Protocol):
    """roles: the variant for each name in comparisons. reference: the settings at which runs are compared, if they
    have several values. settings: those by whose values comparisons choose their runs."""

    @property
    def roles(self) -> Mapping[str, str]: ...
    @property
    def reference(self) -> Mapping[str, Any]: ...
    @property
    def settings(self) -> Sequence[str]: ...


@dataclass(frozen=True)
class Variants:
    """The `Design` of comparisons without a claims file."""

    roles: Mapping[str, str]
    reference: Mapping[str, Any] = field(default_factory=dict)
    settings: Sequence[str] = ()


@dataclass(frozen=True)
class _Paired:
    """The runs of some variants.

    cells: all run ids, with one row per base model, seed and value of the axes, and one column per variant.
    ended: the same for the runs that have ended. Variants without such a run have no column.
    rows: run_id, variant, point, base model and seed of each run. gaps: the places without a run.
    ended_rows: the runs of `ended` as rows of the run table.
    """

    cells: Grid
    ended: Grid
    rows: Sequence[tuple[str, str, str, str | None, int]]
    gaps: Sequence[Account]
    ended_rows: pd.DataFrame


class Pairing:
    """Pairs the runs of a pool."""

    def __init__(
        self,
        pool: Runs,
        catalogue: Design,
        after_stop: AfterStop = "carry",
        accept: bool = False,
        checks: bool = True,
        unpaired: bool = False,
    ) -> None:
        """checks: whether variants that differ in too many settings are an error, or with `accept` a warning.

        unpaired: compares all runs as two samples, also if they form pairs.
        """
        pool = with_untrained(pool, catalogue.roles.values())
        self.catalogue, self.axes, self.accept = catalogue, pool.axes, accept
        self.histories = Histories(pool, after_stop)
        self.subtraction = Subtraction(self.histories)
        self._ends = Ends(self.histories)
        self.collapses = Collapses(self.histories, self.subtraction.values, self.endpoint)
        self._unpaired, self._without_seed = unpaired, without_seed(pool)
        table = pool.cached(_by_run_id, lambda: _by_run_id(pool.runs))
        self._pool, self._checks, self._settings = pool, checks, table
        self._checked: set[tuple[str, ...]] = set()
        names = ["variant", "point", "state", "sweep", *self._key(), *catalogue.reference, *catalogue.settings]
        self._all = table[[name for name in dict.fromkeys(names) if name in table]]
        self.table, self._has_ended = _ended(self._all), self._all["state"].isin(keys.ENDED).to_numpy()
        self._rows = self._all.groupby("variant", sort=False).indices  # by variant
        self._known = {*self._rows, *(trial["variant"] for trial in pool.missing)}
        self._states: dict[str, list[str]] = {}  # of the runs that have ended, by variant
        for variant, state in zip(self.table["variant"], self.table["state"], strict=True):
            self._states.setdefault(variant, []).append(state)
        self._allowed: set[tuple[object, ...]] = set()
        design = repr(catalogue.reference), *self._all.columns
        self._cells: dict[tuple[object, ...], _Paired] = pool.cached((_Paired, *design), dict)
        self._found: dict[tuple[object, ...], Differences] = {}
        self._settled: dict[str, str] = {}

    def differences(self, comparison: Comparison, may_differ: Collection[str]) -> Differences:
        """`of` minus `against`, in pairs or as two samples, with an account of every run.

        Raises `ConfigError` if the variants differ in a setting that is not in `may_differ`.
        """
        sides = self._labels(comparison)
        labels = [label for side in sides for label in side]
        paired = self._paired(labels, comparison.at, tuple(may_differ))
        asked = comparison.measured, comparison.budget, comparison.roles, len(comparison.of), repr(comparison.at)
        if asked not in self._found:  # claims share tests
            self._found[asked] = self._differences(comparison, paired, sides)
        return self._found[asked]

    def _differences(self, comparison: Comparison, paired: _Paired, sides: Sides) -> Differences:
        if absent := _absent([*sides[0], *sides[1]], paired.ended):
            begun = sorted(set(absent) & set(self._rows) - set(self._states))
            missing = no_run_of(absent, place(comparison.at)) + (f"; {', '.join(begun)} not finished" if begun else "")
            accounts = self._accounts(comparison, paired, set())
            return Differences(np.empty(0), (), (), accounts, absent=tuple(absent), missing=missing)
        if not has_value(comparison):
            return Differences(np.empty(0), (), (), missing=f"{comparison.measured.words} is not defined")
        found = self._subtracted(comparison, paired, sides)
        collapsed = [each.run_id for each in found.accounts if each.collapse and each.used]
        if not collapsed:
            return found
        cells, ended = (each.without(collapsed) for each in (paired.cells, paired.ended))
        without = self._subtracted(comparison, replace(paired, cells=cells, ended=ended), sides)
        return replace(found, without=without if without.n else None)

    def _subtracted(self, comparison: Comparison, paired: _Paired, sides: Sides) -> Differences:
        whole, subtraction = paired.ended.complete, self.subtraction
        values = np.asarray(subtraction.subtract(comparison, whole, sides), dtype=np.float64)
        used, values = whole.only(~np.isnan(values)), values[~np.isnan(values)]
        units, ids = used.units.means(values), {*used.ids.flat}
        # The untrained model is the same for any seed, so it always forms pairs.
        is_paired = any(run.endswith(MARK) for run in ids) or not (self._unpaired or self._without_seed & ids)
        if len(units[0]) < LEAST or not is_paired:
            found = apart(subtraction, comparison, paired.ended.table, paired.cells.table, sides)
            if found is not None:
                samples, runs = found.samples, {run for each in found.run_ids.values() for run in each}
                accounts = self._accounts(comparison, paired, runs)
                is_whole = runs == ids and is_paired and comparison.budget is XAxis.step
                return Differences(
                    *(units if is_whole else (samples.differences, samples.of.bases, samples.of.seeds)),
                    tuple(each for each in accounts if each.condition is not Condition.not_run),
                    found.checks,
                    sparse=found.sparse,
                    remarks=subtraction.lengths(comparison, found.run_ids),
                    cells=Cells(used.table, *sides) if is_whole else None,
                    samples=samples,
                )
        accounts = self._accounts(comparison, paired, ids)
        if not len(values):
            missing = f"no seed has all of its runs with this measured: {'; '.join(left_out(accounts))}"
            return Differences(np.empty(0), (), (), accounts, missing=missing)
        bent, sparse = subtraction.interpolation(comparison, used, sides, values)
        checks = (*subtraction.failures(comparison, paired.cells, sides, pd.Series(values, used.table.index)), *bent)
        remarks = subtraction.lengths(comparison, {name: [*used.of([name]).flat] for side in sides for name in side})
        return Differences(*units, accounts, checks, sparse=sparse, remarks=remarks, cells=Cells(used.table, *sides))

    def settled(self, comparison: Comparison, may_differ: Collection[str]) -> Comparison:
        """Replaces end_score by the evaluation that the compared runs have (`Ends`). Raises like `differences`."""
        of, against = self._labels(comparison)
        ended = self._paired([*of, *against], comparison.at, tuple(may_differ)).ended
        is_paired = len(ended.complete.units.rows) >= LEAST and not self._unpaired
        runs = (ended.complete if is_paired else ended).ids
        return replace(comparison, endpoint=self._ends.endpoint(comparison.endpoint, {*runs[pd.notna(runs)]}))

    def endpoint(self, name: str, variant: str | None = None) -> str:
        """The same for all finished runs, for tables that compare them in one column, or for those of one variant."""
        if variant is not None:
            return self._ends.endpoint(name, self.table.index[self.table["variant"] == variant])
        if name not in self._settled:
            self._settled[name] = self._ends.endpoint(name, self.table.index)
        return self._settled[name]

    def compared(self, comparison: Comparison, may_differ: Collection[str]) -> pd.DataFrame:
        """The ids of the compared runs: one row per unit and value of the axes, one column per variant.

        Raises `ConfigError` like `differences`, and if a variant has no run.
        """
        labels = [label for side in self._labels(comparison) for label in side]
        cells = self._paired(labels, comparison.at, tuple(may_differ)).ended
        if absent := _absent(labels, cells):
            near = nearest(absent[0], sorted(set(self.table["variant"])))
            raise ConfigError(f"there is no trial of {', '.join(absent)}{place(comparison.at)}{near}")
        return cells.complete.table

    def values(self, variant: str, endpoint: Endpoint) -> pd.Series[float]:
        """The endpoint of each finished run of a variant, by run_id; NaN if it was not measured."""
        return self.subtraction.values(replace(endpoint, words=""))[self.table.index[self.table["variant"] == variant]]

    def ended(self, roles: Collection[str], state: str) -> dict[str, tuple[int, int]]:
        """For each role, the number of runs with this final state, and of all runs that have ended."""
        ends = {role: self._states.get(self.catalogue.roles[role], []) for role in roles}
        return {role: (states.count(state), len(states)) for role, states in ends.items()}

    @cached_property
    def sweeps(self) -> tuple[str, ...]:
        """The sweeps of the runs that have ended."""
        return tuple(dict.fromkeys(self.table["sweep"].astype(str)))

    def kinds(self, roles: Collection[str]) -> tuple[Names, ...]:
        """The models and tasks of these roles' runs."""
        return tuple(kinds_of(self._pool, {self.catalogue.roles[role] for role in roles} & self._known))

    def _labels(self, comparison: Comparison) -> Sides:
        """The variants on both sides."""
        of, against = ([self.catalogue.roles[role] for role in side] for side in (comparison.of, comparison.against))
        return of, against

    def _key(self) -> list[str]:
        return [BASE, SEED, *(axis for axis in self.axes if axis not in (BASE, SEED))]

    def _paired(self, labels: Sequence[str], at: Mapping[str, Any], may_differ: tuple[str, ...]) -> _Paired:
        known = self._known.intersection(labels)
        asked = (*sorted(known), *at.items())  # most tests of a claim use the same runs
        if asked not in self._cells:
            self._cells[asked] = self._pair(known, at)
        paired = self._cells[asked]
        if self._checks and not _absent(labels, paired.ended) and (may_differ, asked) not in self._allowed:
            self._check(paired.ended_rows, may_differ)
            self._allowed.add((may_differ, asked))
        return paired

    def _pair(self, labels: Collection[str], at: Mapping[str, Any]) -> _Paired:
        chosen, held = self._chosen(labels, at)
        ended = _ended(chosen)
        cells = whole = self._pivot(ended)
        if len(ended) < len(chosen):
            both = pd.concat([ended, chosen.drop(index=ended.index)])
            cells = self._pivot(both[~both.duplicated(["variant", *self._key()])])
        several = chosen[BASE].nunique() > 1
        bases = [str(base) if several else None for base in chosen[BASE]]
        variants, points, seeds = (chosen[name].tolist() for name in ("variant", "point", SEED))
        rows = list(zip(chosen.index.tolist(), variants, points, bases, seeds, strict=True))
        return _Paired(cells, whole, rows, self._gaps(labels, held, cells, several), ended)

    def _pivot(self, chosen: pd.DataFrame) -> Grid:
        table = chosen.assign(run=chosen.index.astype(object))
        return Grid(table.pivot(index=self._key(), columns="variant", values="run"))

    def _chosen(self, labels: Collection[str], at: Mapping[str, Any]) -> tuple[pd.DataFrame, dict[str, Any]]:
        """The runs of these variants at the values in `at`, and all values by which they were chosen.

        For other settings it takes only the runs at the reference value, if every variant has finished runs there.
        """
        variants, chosen, held = self._all["variant"].to_numpy(), np.zeros(len(self._all), dtype=bool), dict(at)
        for label in self._rows.keys() & labels:
            chosen[self._rows[label]] = True
        for key, value in at.items():
            chosen &= self._having(key, value)
        for key, value in self.catalogue.reference.items():
            if key in self._all and key not in at:
                at_reference = chosen & self._having(key, value)
                if set(variants[at_reference & self._has_ended]) == set(variants[chosen & self._has_ended]):
                    chosen, held[key] = at_reference, value
        return self._all[chosen], held

    def _having(self, key: str, value: Any) -> npt.NDArray[np.bool_]:
        """Which runs have this value of a setting."""
        if key not in self._all:
            return np.zeros(len(self._all), dtype=bool)
        return self._pool.cached((means, key, repr(value)), lambda: means(self._all[key], value).to_numpy(dtype=bool))

    def _gaps(self, labels: Collection[str], held: Mapping[str, Any], cells: Grid, several: bool) -> list[Account]:
        """The planned trials of these variants that have no run, and the other places in `cells` without one."""
        found = [
            _planned(self._pool, trial)
            for trial in self._pool.missing
            if trial["variant"] in labels and would_be_at(trial, held, self._settings)
        ]
        planned = {(each.point, each.seed) for each in found}
        for variant, column in cells.variants.items():
            for base, seed, *values in cells.table.index[pd.isna(cells.ids[:, column])]:
                point = planned_point(self._pool, variant, dict(zip(self._key()[2:], values, strict=True)))
                if (point, seed) not in planned:
                    found.append(Account(None, variant, point, str(base) if several else None, seed, Condition.not_run))
        return [replace(each, unused=each.condition) for each in found]

    def _accounts(self, comparison: Comparison, paired: _Paired, used: Collection[str]) -> tuple[Account, ...]:
        known = self.subtraction.conditions(comparison)
        complete = {run for run, *_ in paired.rows if known[run]["condition"] == Condition.complete}
        sides = len({*comparison.roles})
        paired_up = {run for row in paired.ended.ids if len({*row} & complete) == sides for run in row}
        found = []
        for run, variant, point, base, seed in paired.rows:
            row = known[run]
            condition, step = Condition(row["condition"]), None if np.isnan(row["step"]) else int(row["step"])
            why = (NOT_MEASURED if run in paired_up else NO_PARTNER) if run in complete else condition
            unused = "" if run in used else why
            rest = unused, row["gaps"], row["thin"], row["length"], row["is_planned"]
            collapse = self.collapses.found.get(run)
            found.append(Account(run, variant, point, base, int(seed), condition, step, *rest, collapse))
        return (*found, *paired.gaps)

    @cached_property
    def _varying(self) -> pd.DataFrame:
        return self._pool.cached(_varying, lambda: _varying(_ended(self._settings)))

    def _check(self, chosen: pd.DataFrame, may_differ: tuple[str, ...]) -> None:
        """Raises `ConfigError` if settings differ within a variant, or between two variants and not in `may_differ`."""
        # The untrained model has none of these settings.
        trained = {str(run): name for run, name in chosen["variant"].to_dict().items() if not str(run).endswith(MARK)}
        if is_imported(self._pool):  # settings of another trainer, which the import has already checked
            may_differ = ("*",)
        variants = sorted(set(trained.values()))
        groups = {variant: ([variant], self.axes) for variant in variants}
        groups[" and ".join(variants)] = (variants, (*self.axes, *may_differ))
        for members, allowed in groups.values():
            of_group = [run for run, variant in trained.items() if variant in members]
            asked = (*of_group, *allowed)
            if asked not in self._checked:  # many claims use the same runs
                table = self._varying.loc[of_group].reset_index()
                check_comparable(replace(self._pool, runs=table), allowed, self.accept)
                self._checked.add(asked)


def _planned(runs: Runs, trial: Mapping[str, Any]) -> Account:
    point = planned_point(runs, trial["variant"], trial["axes"])
    return Account(None, trial["variant"], point, None, trial["seed"], Condition.missing)


def _by_run_id(runs: pd.DataFrame) -> pd.DataFrame:
    table = runs.set_index("run_id")
    table = table.assign(variant=table["variant"].astype(object), state=table["state"].astype(object))
    return table if BASE in table else table.assign(**{BASE: 0})


def _ended(table: pd.DataFrame) -> pd.DataFrame:
    has_ended = table["state"].isin(keys.ENDED).to_numpy()
    return table if has_ended.all() else table[has_ended]


def has_value(comparison: Comparison) -> bool:
    """Whether the endpoint of a comparison can be measured at its budget."""
    measured = comparison.measured
    return comparison.budget is XAxis.step or isinstance(measured, PairEndpoint) or is_measurable(measured)


def _absent(labels: Sequence[str], cells: Grid) -> list[str]:
    return [label for label in dict.fromkeys(labels) if label not in cells.variants]


def no_run_of(labels: Collection[str], where: str) -> str:
    return f"no finished run of {', '.join(labels)}{where}"


def place(at: Mapping[str, Any]) -> str:
    return "".join(f" at {key} = {value}" for key, value in at.items())


def _varying(table: pd.DataFrame) -> pd.DataFrame:
    """The columns in which runs differ, and those that identify a run. Fewer columns make comparisons faster.

    The hashes of the code are removed, because `judge` warns about them once.
    """
    naming = [name for name in ("variant", "point", "sweep", "seed", "model", "task") if name in table]
    differing = [name for name in table if name not in naming and table[name].nunique(dropna=False) > 1]
    return table[[*naming, *differing]].assign(code_hash=None)
