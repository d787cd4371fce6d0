"""Estimates a mean difference with its interval and p-values, for all tables, figures, requirements and claims.

A result must not rest on a value that nobody has measured. So it is tested again with other values in such places
(`Check`), and the larger p-value counts. This can only lower the error rate. The mean and its interval do not change.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from enum import StrEnum

import numpy as np
import pandas as pd

from analysis.compare.accounts import Account, left_out, notes
from analysis.runs import Runs
from analysis.runs.replicates import BASE_SEED as BASE
from analysis.statistics.looks import Looks
from analysis.statistics.means import About, Array, Estimate, as_float, estimate, subject

SEED = "seed"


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

    above, below: whether they must also show a mean above a limit, or below one.
    """

    doubt: Doubt
    values: Array
    bases: tuple[str, ...]
    above: bool
    below: bool


@dataclass(frozen=True, eq=False)
class Cells:
    """The run ids of a comparison: one row per unit and value of the axes, one column per variant."""

    table: pd.DataFrame
    of: Sequence[str]
    against: Sequence[str]

    def weights(self) -> list[dict[str, float]]:
        """For each unit, the weight of every run in its difference. The weights of each side sum to 1 or -1."""
        share = dict.fromkeys(self.of, 1 / len(self.of)) | dict.fromkeys(self.against, -1 / len(self.against))
        return [
            {str(run): share[variant] / len(part) for variant in share for run in part[variant]}
            for _, part in self.table.groupby(level=[BASE, SEED], observed=True)
        ]


@dataclass(frozen=True)
class Differences:
    """The paired differences of one comparison.

    values: float [units]. bases, seeds: [units].
    accounts: every run of the compared variants. cells: those that are used.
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
        return () if self.cells is None else (*self.cells.of, *self.cells.against)

    @property
    def by_base(self) -> dict[str, float]:
        """The mean difference on each base model."""
        means = pd.Series(self.values, index=pd.Index(self.bases)).groupby(level=0).mean()
        return {str(base): float(mean) for base, mean in means.items()}


@dataclass(frozen=True)
class Checked(Estimate):
    """An estimate whose p-values also hold for its checks."""

    checks: tuple[tuple[Check, Estimate], ...] = ()

    @property
    def unchecked(self) -> Estimate:
        """The same estimate with the p-values of the measured differences alone."""
        return Estimate(self.mean, self.se, self.df, self.n, self.looks)

    def above(self, null: float = 0.0) -> Array:
        others = [found.above(null) for check, found in self.checks if check.above]
        return np.asarray(np.max([super().above(null), *others], axis=0))

    def below(self, null: float = 0.0) -> Array:
        others = [found.below(null) for check, found in self.checks if check.below]
        return np.asarray(np.max([super().below(null), *others], axis=0))

    def doubt(self, p_value: Callable[[Estimate], float]) -> Doubt | None:
        """The doubt that raises this p-value most; None if no check raises it."""
        raised = {
            p_value(Checked(self.mean, self.se, self.df, self.n, self.looks, (each,))): each[0].doubt
            for each in self.checks
        }
        return raised[max(raised)] if raised and max(raised) > p_value(self.unchecked) else None


def estimated(pairs: Differences, looks: Looks, about: About | None = None) -> Checked:
    """The mean of at least one paired difference. `about` defaults to what the design of the runs allows."""
    found = estimate(pairs.values, pairs.bases, about or subject(pairs.bases), looks)
    checks = tuple(
        (each, estimate(each.values, each.bases, about or subject(each.bases), looks)) for each in pairs.checks
    )
    return Checked(found.mean, found.se, found.df, found.n, looks, checks)


def two_sided(found: Estimate) -> float:
    """The p-value for a mean other than 0."""
    return min(1.0, 2 * min(as_float(found.above()), as_float(found.below())))


def is_interim(found: Estimate, n: int) -> bool:
    """Whether more looks are planned after `n` units."""
    return n < max(found.looks.sizes, default=0)


def looks_of(sources: Sequence[Runs]) -> Looks:
    """The planned looks of the sweep with the most of them (`minrl sweep --until-decided`)."""
    return Looks(max((source.looks for source in sources), key=len, default=()))
