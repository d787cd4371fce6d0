"""The last step of a comparison: estimates the mean difference, as all tables, figures and Python users get it."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from math import exp, inf, isfinite, nan
from typing import NamedTuple

import pandas as pd

from minrl.analysis.compare import accounts
from minrl.analysis.compare.accounts import Account
from minrl.analysis.compare.conditions import Condition, failing
from minrl.analysis.compare.estimator import Doubt, Method, doubt_of, two_sided
from minrl.analysis.compare.notes import Note, NoteKind
from minrl.analysis.compare.over_problems import OverProblems
from minrl.analysis.compare.values import Values
from minrl.analysis.measures.endpoints import ENDPOINTS, LOG_RATIO, Endpoint
from minrl.analysis.measures.headlines import direction, more_is_better
from minrl.analysis.measures.numbers import number
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.statistics.looks import Looks
from minrl.analysis.statistics.means import ALPHA, LEAST, Estimate, as_float, estimate, subject

RUN_COLUMNS = ["run_id", "variant", "point", "base", "seed", "condition", "step", "used", "unused", "collapsed"]
PLUS_MINUS = "\N{PLUS-MINUS SIGN}"
TIMES = "\N{MULTIPLICATION SIGN}"


class Ratio(NamedTuple):
    """The geometric mean of `of` divided by that of `against`, with its 95% interval; 0 and infinity without one."""

    value: float
    low: float
    high: float


@dataclass(frozen=True, repr=False)
class PairedDifference:
    """The mean of `of` minus `against` over units. A unit is a seed on a base model.

    endpoint: a description of what was measured.
    unit: the unit of `effect`, `low` and `high` ("share correct", "nats", "steps"; "" if the metric has none).
    low, high: the two-sided 95% t interval.
    p: two-sided, not corrected for other comparisons. If runs have failed, it is that of the test in which they count
    against the difference, so it can be large although the interval excludes 0 (docs/reference/comparing.md).
    method: paired, welch, repeats, problems or numbers (docs/reference/comparing.md). Only the first two are tests.
    n: the number of pairs, or of units on the smaller side. counts: the units of `of`, and of `against`.
    units: a data frame with the columns base (text), seed (int) and difference, and a row for each unit of `of`.
    Without pairs, the difference is from the mean of `against`.
    repeat_range: for the method repeats, the difference within which 95% of repeats of the variant `repeated` stay.
    over_problems: for the method problems, low, high and the number of problems.
    without_collapsed: the same comparison without the collapsed runs; None if there are none, or no others.
    is_checked: whether the runs have a score in which minrl looks for collapses.
    left_out: the runs that are not used or lack steps, with the reasons.
    budget: what both runs of a pair have spent equally; `endpoint` names it unless it is the step.
    notes: lines with everything that readers must know about the runs. Each also has `kind` and `variants`.
    conditions: what must hold for a test, each with name, state and reason. Empty without runs.
    untested: why there is no test although there may be enough units, such as a condition that fails; otherwise None.
    doubt: what raises p, such as "failed runs" or "values between evaluations"; None if nothing does.
    sides: the variants of `of`, and those of `against`. A contrast has several on a side.
    metric: the name of the endpoint. direction: 1 if higher values are better, -1 if lower ones are, 0 if unknown.
    ratio: for KL and for endpoints such as length_ratio: value, low and high. p is then that of the ratio.
    worst: the effect of an accuracy or a reward if failed runs of `of` count as 0; NaN if nothing changes.
    has_pairs: whether all used runs form pairs. until: the last compared step, if some runs are longer.
    accounts, by_run, estimate, unchecked, scale: the records behind `runs`, the value of each run, the estimate, its p
    without `doubt`, and the size of the compared values. These may change between releases.
    definition: the endpoint as data. It may change, too.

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
    notes: tuple[Note, ...] = ()
    untested: str | None = None
    doubt: Doubt | None = None
    worst: float = nan
    accounts: tuple[Account, ...] = ()
    estimate: Estimate | None = field(default=None, compare=False)
    scale: float = 1.0
    method: Method = Method.paired
    counts: tuple[int, int] = (0, 0)
    repeat_range: float = nan
    repeated: str | None = None
    over_problems: OverProblems | None = None
    without_collapsed: PairedDifference | None = None
    is_checked: bool = field(default=False, compare=False)
    conditions: tuple[Condition, ...] = ()
    metric: str = ""
    direction: int = 0
    ratio: Ratio | None = None
    by_run: Mapping[str, float] = field(default_factory=dict, compare=False)
    sides: tuple[tuple[str, ...], tuple[str, ...]] = ((), ())
    unchecked: float = field(default=1.0, compare=False)
    has_pairs: bool = False
    until: int | None = None
    definition: Endpoint = field(default=ENDPOINTS["score"], compare=False)

    @property
    def found(self) -> Estimate | None:
        """The former name of `estimate`. Raises nothing."""
        return self.estimate

    @property
    def failure(self) -> Condition | None:
        """The first of `conditions` that fails; None if none does. Raises nothing."""
        return failing(self.conditions)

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
        return self.p if self.doubt is None else self.unchecked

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
        return self.mark_without(())

    def mark_without(self, stated: Collection[str]) -> str:
        """`mark` for a row that already shows these statuses."""
        variants = dict.fromkeys(each.variant for each in self.accounts if each.variant in self.sides[0])
        marks = [accounts.mark(self.accounts, variant, stated=stated) for variant in variants]
        return ", ".join(filter(None, (*marks, self.failure.mark if self.failure else None)))

    @property
    def marks(self) -> str:
        """``raft: 2 diverged; grpo: 1 missing``: the same for both sides, for a row of both. Raises nothing."""
        return "; ".join([*accounts.marks(self.accounts), *([self.failure.mark] if self.failure else [])])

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
        if self.method is Method.welch and self.estimate is not None and self.estimate.se:
            return self.effect / as_float(self.estimate.sd)
        bases = list(self.units["base"])
        spread = as_float(estimate(self.units["difference"], bases, subject(bases)).sd)
        return self.effect / spread if spread else inf * self.effect if self.effect else 0.0

    def __repr__(self) -> str:
        """One line for a terminal or a notebook."""
        unit = f" {self.unit}" if self.unit else ""
        unit += f", {TIMES}{self.ratio.value:.2f}" if self.ratio else ""
        text = f"{self.of} - {self.against}, {self.endpoint}: {written(self, self.effect)}{unit}"
        if self.is_tested:
            doubt = f" (it depends on {self.doubt})" if self.is_in_doubt else ""
            text += f" (95% {interval_text(self)}), p = {self.p:.2g}{doubt}"
        elif self.untested is None:
            text += f" ({spread(self, 4) or f'fewer than {LEAST} pairs have no interval'})"
        is_paired = self.method is not Method.welch and len({*self.counts}) == 1
        n = str(self.n) if is_paired else " and ".join(map(str, self.counts)) + " (Welch)" * self.is_tested
        return "; ".join([f"{text}, n = {n}", *self.notes])


def written(difference: PairedDifference, value: float, digits: int = 4, sign: str = "+") -> str:
    """A number of this comparison as text. A share gets `digits` decimals."""
    return number(value, difference.scale, digits, sign)


def size(difference: PairedDifference, digits: int = 3) -> str:
    """``+0.018 ± 0.008``, with half of the 95% interval if there is one, or else its `spread`; a dash without runs."""
    if not difference.n:
        return "-"
    effect = written(difference, difference.effect, digits)
    if difference.is_tested:
        return f"{effect} {_plus_minus(difference, digits)}"
    return f"{effect} ({stand_in})" if (stand_in := spread(difference, digits)) else effect


def interval_text(difference: PairedDifference) -> str:
    """``+0.0149 to +0.0255``."""
    return f"{written(difference, difference.low)} to {written(difference, difference.high)}"


def endpoint_words(difference: PairedDifference) -> str:
    """The endpoint without its budget, for texts that name the budget only once."""
    return difference.definition.words


def ratio_text(difference: PairedDifference) -> tuple[str, str]:
    """The ratio and its interval, which is "" without a test."""
    assert difference.ratio is not None
    value, low, high = difference.ratio
    return f"{TIMES}{value:.2f}", f"({low:.2f} to {high:.2f})" * difference.is_tested


def spread(difference: PairedDifference, digits: int = 3) -> str:
    """``repeats ± 0.031`` or ``problems ± 0.020``: what stands in for the interval of a test; "" if nothing does."""
    kind = spread_kind(difference)
    return f"{kind} {_plus_minus(difference, digits)}" if kind else ""


def spread_kind(difference: PairedDifference) -> str:
    """What `spread` is over: "problems", "repeats" or ""."""
    if difference.over_problems is not None:
        return "problems"
    return "repeats" if isfinite(difference.repeat_range) else ""


def _plus_minus(difference: PairedDifference, digits: int) -> str:
    return f"{PLUS_MINUS} {written(difference, difference.half_width, digits, '')}"


def paired_difference(
    of: Sequence[str],
    against: Sequence[str],
    endpoint: Endpoint,
    budget: XAxis,
    values: Values,
    looks: Looks,
    scale: float = 1.0,
) -> PairedDifference:
    """The estimate from the units' differences. Without any, the effect is NaN, and `untested` has the reason."""
    estimated, failure = values.estimate(looks) if len(values.values) else None, values.failure
    of_logs = estimated if endpoint.unit == LOG_RATIO else values.ratio.estimate(looks) if values.ratio else None
    low, high, p, unchecked, doubt = -inf, inf, 1.0, 1.0, None
    if estimated is not None and estimated.is_shown and failure is None:
        tested = of_logs if of_logs is not None and of_logs.mean * estimated.mean > 0 else estimated
        (low, high), p, unchecked = map(as_float, estimated.interval()), two_sided(tested), two_sided(tested.unchecked)
        doubt = doubt_of(tested, two_sided)
    ratio = None
    if of_logs is not None and failure is None:
        ratio = Ratio(*map(exp, map(as_float, (of_logs.mean, *(of_logs.interval() if isfinite(low) else (low, high))))))
    names = side_name(of), side_name(against)
    repeat_range, repeated = nan, None
    if estimated is not None and values.method is Method.repeats and values.samples is not None and failure is None:
        repeat_range = as_float(estimated.interval()[1] - estimated.mean)
        repeated = names[values.samples.sides[0].n <= values.samples.sides[1].n]
    lowered = [each.estimate for each in (estimated.checks if estimated else ()) if each.above and not each.below]
    notes = values.notes
    if failure is not None:
        notes = (Note(NoteKind.not_tested, [*of, *against], str(failure), "not tested"), *notes)
    elif not notes and values.missing is not None:
        notes = (Note(NoteKind.not_compared, [*of, *against], values.missing, "not compared"),)
    without = None
    if values.without is not None:
        without = paired_difference(of, against, endpoint, budget, values.without, looks, scale)
    return PairedDifference(
        *(*names, endpoint.words + budget.at_equal, endpoint.unit),
        *(nan if estimated is None else as_float(estimated.mean), low, high, p),
        n=values.n,
        units=pd.DataFrame({"base": list(values.bases), "seed": list(values.seeds), "difference": values.values}),
        left_out=(*values.lost, *accounts.thin(values.accounts)),
        budget=budget,
        notes=notes,
        untested=values.missing or (str(failure) if failure else None),
        doubt=doubt,
        worst=as_float(lowered[0].mean) if lowered and more_is_better(endpoint) else nan,
        accounts=values.accounts,
        estimate=estimated,
        scale=scale,
        method=values.method,
        counts=values.counts,
        repeat_range=repeat_range,
        repeated=repeated,
        without_collapsed=without,
        conditions=values.conditions,
        direction=direction(endpoint),
        ratio=ratio,
        by_run=values.by_run,
        sides=(tuple(of), tuple(against)),
        unchecked=unchecked,
        has_pairs=bool(values.weights),
        until=values.until,
        definition=endpoint,
    )


def side_name(variants: Sequence[str]) -> str:
    """``grpo``, or ``raft and raftpp`` for their mean."""
    return " and ".join(variants)
