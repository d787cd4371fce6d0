"""The result of one comparison, as all tables, figures and Python users get it."""

from __future__ import annotations

from dataclasses import dataclass, field
from math import inf, isfinite, nan

import pandas as pd

from minrl.analysis.compare import accounts
from minrl.analysis.compare.accounts import Account
from minrl.analysis.compare.estimator import Checked, Differences, Doubt, Method, estimated, two_sided
from minrl.analysis.compare.over_problems import OverProblems
from minrl.analysis.measures.endpoints import Endpoint
from minrl.analysis.measures.headlines import more_is_better
from minrl.analysis.measures.numbers import number
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.statistics.looks import Looks
from minrl.analysis.statistics.means import ALPHA, LEAST, as_float, estimate, subject

RUN_COLUMNS = ["run_id", "variant", "point", "base", "seed", "condition", "step", "used", "unused", "collapsed"]
PLUS_MINUS = "\N{PLUS-MINUS SIGN}"
_SPARSE = "too few evaluations"


@dataclass(frozen=True, repr=False)
class PairedDifference:
    """The mean of `of` minus `against` over units. A unit is a seed on a base model.

    endpoint: a description of what was measured.
    unit: the unit of `effect`, `low` and `high` ("share correct", "nats", "steps"; "" if the metric has none).
    low, high: the two-sided 95% t interval.
    p: two-sided, not corrected for other comparisons. If runs have failed, it is that of the test in which they count
    against the difference, so it can be large although the interval excludes 0 (docs/comparing.md).
    method: paired, welch, repeats, problems or numbers (docs/comparing.md). Only the first two are tests.
    n: the number of pairs, or of units on the smaller side. counts: the units of `of`, and of `against`.
    units: a data frame with the columns base (text), seed (int) and difference, and a row for each unit of `of`.
    Without pairs, the difference is from the mean of `against`.
    repeat_range: for the method repeats, the difference within which 95% of repeats of the variant `repeated` stay.
    over_problems: for the method problems, low, high and the number of problems.
    without_collapsed: the same comparison without the collapsed runs; None if there are none, or no others.
    is_checked: whether the runs have a score in which minrl looks for collapses.
    left_out: the runs that are not used or lack steps, with the reasons.
    budget: what both runs of a pair have spent equally; `endpoint` names it unless it is the step.
    notes: lines with everything that readers must know about the runs.
    untested: why there is no test although there may be enough units; otherwise None.
    doubt: what raises p, "failed runs" or "values between evaluations"; None if nothing does.
    worst: the effect of an accuracy or a reward if failed runs of `of` count as 0; NaN if nothing changes.
    accounts, found, scale: the records behind `runs`, the estimate, and the size of the compared values. These may
    change between releases.

    With fewer than `LEAST` units on a side the interval is infinite and p = 1. The interval applies to these base
    models only, or to all models trained the same way, depending on the design (`analysis.statistics.means`).
    """

    of: str
    against: str
    endpoint: str
    unit: str
    effect: float
    low: float
    high: float
    p: float
    n: int
    units: pd.DataFrame
    left_out: tuple[str, ...]
    budget: XAxis
    notes: tuple[str, ...] = ()
    untested: str | None = None
    doubt: Doubt | None = None
    worst: float = nan
    accounts: tuple[Account, ...] = ()
    found: Checked | None = field(default=None, compare=False)
    scale: float = 1.0
    method: Method = Method.paired
    counts: tuple[int, int] = (0, 0)
    repeat_range: float = nan
    repeated: str | None = None
    over_problems: OverProblems | None = None
    without_collapsed: PairedDifference | None = None
    is_checked: bool = field(default=False, compare=False)

    @property
    def is_tested(self) -> bool:
        """Whether there is an interval and a p-value: this needs enough units [n]. Raises nothing."""
        return isfinite(self.low)

    @property
    def half_width(self) -> float:
        """Half of the interval of the test, or else of that over problems, or else `repeat_range`. Raises nothing."""
        interval = self if self.is_tested else self.over_problems
        return self.repeat_range if interval is None else (interval.high - interval.low) / 2

    @property
    def unchecked_p(self) -> float:
        """The p-value of the mean and its interval. It differs from `p` only if there is a `doubt`. Raises nothing."""
        return self.p if self.doubt is None or self.found is None else two_sided(self.found.unchecked)

    @property
    def is_in_doubt(self) -> bool:
        """Whether the interval of the mean excludes 0, but `doubt` takes the significance away. Raises nothing."""
        return self.unchecked_p < ALPHA <= self.p

    @property
    def runs(self) -> pd.DataFrame:
        """One row for each run of both variants, and for each run that is missing. Raises nothing.

        Columns: run_id (missing: NA), variant, point, base (text; NA if all have the same), seed (int), condition
        (complete, diverged, stopped, ended early, ...), step (the last one), used (bool), unused (the reason, or ""),
        collapsed (bool).
        """
        rows = [
            vars(each) | {"used": each.used, "condition": str(each.condition), "collapsed": bool(each.collapse)}
            for each in self.accounts
        ]
        return pd.DataFrame(rows, columns=RUN_COLUMNS).astype({"step": "Int64", "unused": str})

    @property
    def mark(self) -> str:
        """``2 diverged``: the runs of `of` that are not complete or not used, for its row. Raises nothing."""
        told = accounts.mark(self.accounts, self.of)
        return ", ".join(filter(None, (told, _SPARSE if self.untested and self.n else "")))

    @property
    def marks(self) -> str:
        """``raft: 2 diverged; grpo: 1 missing``: the same for both sides, for a row of both. Raises nothing."""
        return "; ".join([*accounts.marks(self.accounts), *([_SPARSE] if self.untested and self.n else [])])

    @property
    def by_base(self) -> dict[str, float]:
        """The mean difference on each base model, in `unit`. Raises nothing."""
        means = self.units.groupby("base", sort=False)["difference"].mean()
        return {str(base): float(mean) for base, mean in means.items()}

    @property
    def standardised(self) -> float:
        """The mean difference divided by the standard deviation of the units' differences (Cohen's d_z).

        NaN for one unit. If all differences are equal, it is infinite, or 0 if they are 0. Raises nothing.
        """
        if self.n < 2:
            return nan
        if self.method is Method.welch and self.found is not None and self.found.se:
            return self.effect / as_float(self.found.sd)
        bases = list(self.units["base"])
        spread = as_float(estimate(self.units["difference"], bases, subject(bases)).sd)
        return self.effect / spread if spread else inf * self.effect if self.effect else 0.0

    def __repr__(self) -> str:
        """One line for a terminal or a notebook."""
        unit = f" {self.unit}" if self.unit else ""
        told = f"{self.of} - {self.against}, {self.endpoint}: {written(self, self.effect)}{unit}"
        if self.is_tested:
            doubt = f" (it depends on {self.doubt})" if self.is_in_doubt else ""
            told += f" (95% {written(self, self.low)} to {written(self, self.high)}), p = {self.p:.2g}{doubt}"
        elif self.untested is None:
            told += f" ({spread(self, 4) or f'fewer than {LEAST} pairs have no interval'})"
        is_paired = self.method is not Method.welch and len({*self.counts}) == 1
        n = str(self.n) if is_paired else " and ".join(map(str, self.counts)) + " (Welch)" * self.is_tested
        return "; ".join([f"{told}, n = {n}", *self.notes])


def written(found: PairedDifference, value: float, digits: int = 4, sign: str = "+") -> str:
    """A number of this comparison as text. A share gets `digits` decimals."""
    return number(value, found.scale, digits, sign)


def size(found: PairedDifference, digits: int = 3) -> str:
    """``+0.018 ± 0.008``, with half of the 95% interval if there is one, or else its `spread`; a dash without runs."""
    if not found.n:
        return "-"
    if found.is_tested:
        return f"{written(found, found.effect, digits)} {_half(found, found.high - found.low, digits)}"
    return written(found, found.effect, digits) + (f" ({told})" if (told := spread(found, digits)) else "")


def spread(found: PairedDifference, digits: int = 3) -> str:
    """``repeats ± 0.031`` or ``problems ± 0.020``: what stands in for the interval of a test; "" if nothing does."""
    if found.over_problems is not None:
        return f"problems {_half(found, found.over_problems.high - found.over_problems.low, digits)}"
    return f"repeats {_half(found, 2 * found.repeat_range, digits)}" if isfinite(found.repeat_range) else ""


def _half(found: PairedDifference, width: float, digits: int) -> str:
    return f"{PLUS_MINUS} {written(found, width / 2, digits, '')}"


def paired_difference(
    of: str, against: str, endpoint: Endpoint, budget: XAxis, pairs: Differences, looks: Looks, scale: float = 1.0
) -> PairedDifference:
    """The result for these differences. Without any, the effect is NaN, and `untested` has the reason."""
    found = estimated(pairs, looks) if len(pairs.values) else None
    low, high, p, doubt = -inf, inf, 1.0, None
    if found is not None and found.is_shown and pairs.sparse is None:
        (low, high), p, doubt = map(as_float, found.interval()), two_sided(found), found.doubt(two_sided)
    repeat_range, repeated = nan, None
    if found is not None and pairs.method is Method.repeats and pairs.samples is not None:
        repeat_range = as_float(found.interval()[1] - found.mean)
        repeated = of if pairs.samples.sides[0].n > pairs.samples.sides[1].n else against
    lowered = [each for check, each in (found.checks if found else ()) if check.above and not check.below]
    notes = pairs.notes if pairs.sparse is None else (f"not tested: {pairs.sparse}", *pairs.notes)
    without = None
    if pairs.without is not None:
        without = paired_difference(of, against, endpoint, budget, pairs.without, looks, scale)
    return PairedDifference(
        *(of, against, endpoint.words + budget.at_equal, endpoint.unit),
        *(nan if found is None else as_float(found.mean), low, high, p),
        n=pairs.n,
        units=pd.DataFrame({"base": list(pairs.bases), "seed": list(pairs.seeds), "difference": pairs.values}),
        left_out=(*pairs.lost, *accounts.thin(pairs.accounts)),
        budget=budget,
        notes=notes or (() if pairs.missing is None else (f"not compared: {pairs.missing}",)),
        untested=pairs.missing or pairs.sparse,
        doubt=doubt,
        worst=as_float(lowered[0].mean) if lowered and more_is_better(endpoint) else nan,
        accounts=pairs.accounts,
        found=found,
        scale=scale,
        method=pairs.method,
        counts=pairs.counts,
        repeat_range=repeat_range,
        repeated=repeated,
        without_collapsed=without,
    )
