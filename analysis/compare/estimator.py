"""Estimates a mean difference with its interval and p-values, for all tables, figures, requirements and claims.

A result must not rest on a value that nobody has measured. So it is tested again with other values in such places
(`Check`), and the larger p-value counts. This can only lower the error rate. The mean and its interval do not change.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import cached_property

import numpy as np
import pandas as pd

from minrl.analysis.compare.accounts import Account, left_out, notes
from minrl.analysis.compare.grid import SEED as SEED
from minrl.analysis.compare.grid import Grid
from minrl.analysis.runs import Runs
from minrl.analysis.statistics.looks import Looks
from minrl.analysis.statistics.means import LEAST, About, Array, Estimate, as_float, estimate, subject
from minrl.analysis.statistics.unpaired import like_repeats, subject_of_both, welch


class Method(StrEnum):
    """How two variants are compared. The design of the study decides this, never the values.

    paired: a t test of at least `LEAST` pairs. welch: Welch's test, with at least as many runs on each side.
    repeats: no test. The side with more runs shows how much repeats differ.
    problems: no test. Two single runs have results for each problem, which give an interval for these two models.
    numbers: only the difference is known.
    """

    paired = "paired"
    welch = "welch"
    repeats = "repeats"
    problems = "problems"
    numbers = "numbers"


@dataclass(frozen=True)
class Sample:
    """The values of one side: float [units]. bases, seeds: [units]."""

    values: Array
    bases: tuple[str, ...]
    seeds: tuple[int, ...]

    def as_one(self, bases: Sequence[str]) -> Sample:
        """One value for the untrained model, which is only copied for each seed: the mean on these base models."""
        chosen = [at for at, base in enumerate(self.bases) if base in bases] or list(range(len(self.bases)))
        return Sample(self.values[chosen].mean(keepdims=True), (self.bases[chosen[0]],), (self.seeds[chosen[0]],))


@dataclass(frozen=True)
class Samples:
    """The two sides of a comparison without pairs."""

    of: Sample
    against: Sample

    @property
    def about(self) -> About:
        return subject_of_both(self.of.bases, self.against.bases)

    @cached_property
    def sides(self) -> tuple[Estimate, Estimate]:
        """The mean of `of`, and that of `against`."""
        of, against = (estimate(each.values, each.bases, self.about) for each in (self.of, self.against))
        return of, against

    @property
    def method(self) -> Method:
        if all(each.is_shown for each in self.sides):
            return Method.welch
        return Method.repeats if like_repeats(*self.sides).se else Method.numbers

    @property
    def differences(self) -> Array:
        """Each unit of `of` minus the mean of `against`."""
        return np.asarray(self.of.values - self.sides[1].mean)

    def estimate(self, looks: Looks) -> Estimate:
        return welch(*self.sides, looks) if self.method is Method.welch else like_repeats(*self.sides)


class Doubt(StrEnum):
    """What a result may depend on."""

    failed_runs = "failed runs"
    interpolation = "values between evaluations"

    @property
    def remedy(self) -> str:
        return "find out why they failed" if self is Doubt.failed_runs else "evaluate more often"


@dataclass(frozen=True)
class Check:
    """The differences [units] with other values in place of doubtful ones.

    above, below: whether they must also show a mean above a limit, or below one. samples: as in `Differences`.
    """

    doubt: Doubt
    values: Array
    bases: tuple[str, ...]
    above: bool
    below: bool
    samples: Samples | None = None


@dataclass(frozen=True, eq=False)
class Cells:
    """The run ids of a comparison: one row per unit and value of the axes, one column per variant."""

    table: pd.DataFrame
    of: Sequence[str]
    against: Sequence[str]

    def weights(self) -> list[dict[str, float]]:
        """For each unit, the weight of every run in its difference. The weights of each side sum to 1 or -1."""
        share = dict.fromkeys(self.of, 1 / len(self.of)) | dict.fromkeys(self.against, -1 / len(self.against))
        grid = Grid(self.table)
        return [
            {
                str(run): share[variant] / len(rows)
                for variant in share
                for run in grid.ids[rows, grid.variants[variant]]
            }
            for rows in grid.units.rows.values()
        ]


@dataclass(frozen=True)
class Differences:
    """The differences of one comparison.

    values: float [units]. bases, seeds: [units].
    samples: both sides, if they are not compared in pairs. `values` are then the runs of `of` minus their partners if
    all have one, and otherwise minus the mean of `against`.
    accounts: every run of the compared variants. cells: those that are used, if they all form pairs.
    without: the same comparison without the collapsed runs, if there are any, and others remain.
    absent, missing: if there is no unit, the variants without a finished run, and the reason as text.
    sparse: if evaluations are too far apart for this budget, how often to evaluate. The values then allow no test.
    remarks: what else readers must know.
    """

    values: Array
    bases: tuple[str, ...]
    seeds: tuple[int, ...]
    accounts: tuple[Account, ...] = ()
    checks: tuple[Check, ...] = ()
    absent: tuple[str, ...] = ()
    missing: str | None = None
    sparse: str | None = None
    remarks: tuple[str, ...] = ()
    cells: Cells | None = field(default=None, repr=False, compare=False)
    samples: Samples | None = None
    without: Differences | None = None

    @property
    def method(self) -> Method:
        """`Method.problems` is not decided here, because it needs further files."""
        if self.samples is not None:
            return self.samples.method
        return Method.paired if len(self.values) >= LEAST else Method.numbers

    @property
    def counts(self) -> tuple[int, int]:
        """The number of units of `of`, and of `against`."""
        if self.samples is None:
            return len(self.values), len(self.values)
        return len(self.samples.of.values), len(self.samples.against.values)

    @property
    def n(self) -> int:
        """The number of pairs, or of runs on the smaller side."""
        return min(self.counts)

    @property
    def lost(self) -> tuple[str, ...]:
        """The runs that are not used, with the reasons."""
        return left_out(self.accounts)

    @property
    def notes(self) -> tuple[str, ...]:
        """Lines about all runs that are not used or not complete, and the `remarks`."""
        return (*notes(self.accounts), *self.remarks)

    @property
    def variants(self) -> tuple[str, ...]:
        """The compared variants."""
        if self.cells is None:
            return tuple(dict.fromkeys(each.variant for each in self.accounts if each.used))
        return (*self.cells.of, *self.cells.against)

    @cached_property
    def by_base(self) -> dict[str, float]:
        """The mean difference on each base model."""
        bases, places = np.unique(self.bases, return_inverse=True)
        return dict(zip(bases.tolist(), pd.Series(self.values).groupby(places).mean().tolist(), strict=True))


@dataclass(frozen=True)
class Checked(Estimate):
    """An estimate whose p-values also hold for its checks."""

    checks: tuple[tuple[Check, Estimate], ...] = ()

    @property
    def unchecked(self) -> Estimate:
        """The same estimate with the p-values of the measured differences alone."""
        return Estimate(self.mean, self.se, self.df, self.n, self.looks, spread=self.spread)

    def above(self, null: float = 0.0) -> Array:
        others = [found.above(null) for check, found in self.checks if check.above]
        return np.asarray(np.max([super().above(null), *others], axis=0))

    def below(self, null: float = 0.0) -> Array:
        others = [found.below(null) for check, found in self.checks if check.below]
        return np.asarray(np.max([super().below(null), *others], axis=0))

    def doubt(self, p_value: Callable[[Estimate], float | Array]) -> Doubt | None:
        """The doubt that raises this p-value most; None if no check raises it."""
        raised = {as_float(p_value(replace(self, checks=(each,)))): each[0].doubt for each in self.checks}
        return raised[max(raised)] if raised and max(raised) > p_value(self.unchecked) else None


def estimated(pairs: Differences, looks: Looks, about: About | None = None) -> Checked:
    """The mean of at least one difference. `about` is for pairs, and defaults to what their design allows."""

    def of(each: Differences | Check) -> Estimate:
        if each.samples is not None:
            return each.samples.estimate(looks)
        return estimate(each.values, each.bases, about or subject(each.bases), looks)

    found, checks = of(pairs), tuple((each, of(each)) for each in pairs.checks)
    return Checked(found.mean, found.se, found.df, found.n, found.looks, checks, spread=found.spread)


def two_sided(found: Estimate) -> float:
    """The p-value for a mean other than 0."""
    return min(1.0, 2 * min(as_float(found.above()), as_float(found.below())))


def is_interim(found: Estimate, n: int) -> bool:
    """Whether more looks are planned after `n` units."""
    return n < max(found.looks.sizes, default=0)


def looks_of(sources: Sequence[Runs]) -> Looks:
    """The planned looks of the sweep with the most of them (`minrl sweep --until-decided`)."""
    return Looks(max((source.looks for source in sources), key=len, default=()))
