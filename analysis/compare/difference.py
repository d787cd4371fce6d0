"""The last step of a comparison: estimates the mean difference, as all tables, figures and Python users get it."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from math import exp, inf, isfinite, nan
from typing import NamedTuple

import pandas as pd

from minrl.analysis.compare import accounts
from minrl.analysis.compare.accounts import Account
from minrl.analysis.compare.conditions import Condition, failing
from minrl.analysis.compare.cost_ratio import CostRatio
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
from minrl.core.positional import accept_positional

RUN_COLUMNS = ["run_id", "variant", "point", "base", "seed", "condition", "step", "used", "unused", "collapsed"]
PLUS_MINUS = "\N{PLUS-MINUS SIGN}"
TIMES = "\N{MULTIPLICATION SIGN}"


class Ratio(NamedTuple):
    """The geometric mean of `of` divided by that of `against`, with its 95% interval; 0 and infinity without one."""

    value: float
    low: float
    high: float


@dataclass(frozen=True, kw_only=True)
class _Subject:
    """The fields that describe what is compared.

    `PairedDifference` documents them.
    """

    of: str
    against: str
    sides: tuple[tuple[str, ...], tuple[str, ...]] = ((), ())
    endpoint: str
    metric: str = ""
    unit: str
    direction: int = 0
    budget: XAxis = XAxis.step
    until: int | None = None
    definition: Endpoint = field(default=ENDPOINTS["score"], compare=False)
    scale: float = 1.0


@dataclass(frozen=True, kw_only=True)
class _Effect:
    """The fields of the estimate and its uncertainty.

    `PairedDifference` documents them.
    """

    effect: float
    low: float
    high: float
    ratio: Ratio | None = None
    worst: float = nan
    repeat_range: float = nan
    repeated: str | None = None
    over_problems: OverProblems | None = None
    cost: CostRatio | None = None
    estimate: Estimate | None = field(default=None, compare=False)


@dataclass(frozen=True, kw_only=True)
class _Significance:
    """The fields of the significance test.

    `PairedDifference` documents them.
    """

    method: Method = Method.paired
    p: float
    doubt: Doubt | None = None
    unchecked: float = field(default=1.0, compare=False)
    conditions: tuple[Condition, ...] = ()
    untested: str | None = None


@dataclass(frozen=True, kw_only=True)
class _ComparedRuns:
    """The fields that describe the runs behind the estimate.

    `PairedDifference` documents them.
    """

    n: int
    counts: tuple[int, int] = (0, 0)
    has_pairs: bool = False
    units: pd.DataFrame
    left_out: tuple[str, ...]
    notes: tuple[Note, ...] = ()
    is_checked: bool = field(default=False, compare=False)
    without_collapsed: PairedDifference | None = None
    accounts: tuple[Account, ...] = ()
    by_run: Mapping[str, float] = field(default_factory=dict, compare=False)


# A dataclass takes the fields of its last base class first.
@accept_positional(
    "of against endpoint unit effect low high p n units left_out budget notes untested doubt worst accounts estimate "
    "scale method counts repeat_range repeated over_problems without_collapsed is_checked conditions metric direction "
    "ratio by_run sides unchecked has_pairs until"
)
@dataclass(frozen=True, kw_only=True, repr=False)
class PairedDifference(_ComparedRuns, _Significance, _Effect, _Subject):
    """The mean difference between two variants, as `Study.compare` returns it.

    The mean is over units. A unit is a seed on a base model. With fewer than 3 units on a side, the interval is
    infinite and p is 1. Depending on the design, the interval applies to these base models only, or to all that are
    trained the same way. docs/reference/comparing.md explains the methods.

    Example:
        >>> difference = study.compare("raftpp", "grpo")
        >>> round(difference.low, 3), round(difference.high, 3), difference.n
        (0.015, 0.055, 10)

    Attributes:
        effect: The mean of `of` minus `against`.
        low: The lower end of the two-sided 95% t interval.
        high: The upper end of that interval.
        p: The two-sided p-value, not corrected for other comparisons. Failed runs count against the difference, so p
            can be large although the interval excludes 0.
        n: The number of pairs, or of units on the smaller side.
        of: The name of the compared side.
        against: The name of the baseline.
        sides: The variants of `of`, and those of `against`. A contrast has several on a side.
        endpoint: A description of what was measured.
        metric: The name of the endpoint.
        unit: The unit of `effect`, `low` and `high`, such as "share correct" or "nats". Empty if there is none.
        direction: 1 if higher values are better, -1 if lower ones are, and 0 if this is unknown.
        budget: What both runs of a pair have spent equally. `endpoint` names it, unless it is the step.
        until: The last compared step, if some runs are longer.
        ratio: The ratio's ``value``, ``low`` and ``high``, for KL and endpoints such as length_ratio. `p` then belongs
            to the ratio.
        worst: The effect on an accuracy or a reward if failed runs of `of` count as 0. NaN if nothing changes.
        repeat_range: For the method "repeats", the difference within which 95% of a variant's repeats stay.
        repeated: The variant that `repeat_range` describes.
        over_problems: For the method "problems", the interval and the number of problems.
        cost: What `of` has spent divided by what `against` has, at equal steps, with ``value`` and ``resource``. None
            if it was not logged.
        method: "paired", "welch", "repeats", "problems" or "numbers". Only the first two are tests.
        doubt: What raises `p`, such as "failed runs" or "values between evaluations". None if nothing does.
        conditions: What must hold for a test, each with ``name``, ``state`` and ``reason``. Empty without runs.
        untested: Why there is no test although there may be enough units, such as a failed condition.
        counts: The number of units of `of`, and that of `against`.
        has_pairs: Whether all used runs form pairs.
        units: A table with one row per unit of `of`, and the columns base, seed and difference. Without pairs, the
            difference is from the mean of `against`.
        left_out: The runs that are not used or lack steps, with the reasons.
        notes: Caveats about the runs. Each is a string that also has ``kind`` and ``variants``.
        is_checked: Whether the runs have a score in which minrl looks for collapses.
        without_collapsed: The same comparison without the collapsed runs. None if no run or every run has collapsed.
        definition: The endpoint as data. It may change between releases.
        scale: The size of the compared values. It may change between releases.
        estimate: The record behind `effect` and its interval. It may change between releases.
        unchecked: The p-value without `doubt`. It may change between releases, so use `unchecked_p`.
        accounts: The records behind `runs`. They may change between releases.
        by_run: The value of each run. It may change between releases.
    """

    @property
    def found(self) -> Estimate | None:
        """The former name of `estimate`."""
        return self.estimate

    @property
    def failure(self) -> Condition | None:
        """All failed `conditions`, merged under the name of the first. None if all hold."""
        return failing(self.conditions)

    @property
    def is_tested(self) -> bool:
        """Whether there is an interval and a p-value, which needs enough units."""
        return isfinite(self.low)

    @property
    def half_width(self) -> float:
        """Half of the interval of the test, or else of that over problems, or else `repeat_range`."""
        interval = self if self.is_tested else self.over_problems
        return self.repeat_range if interval is None else (interval.high - interval.low) / 2

    @property
    def unchecked_p(self) -> float:
        """The p-value of the mean and its interval. It differs from `p` only if there is a `doubt`."""
        return self.p if self.doubt is None else self.unchecked

    @property
    def is_in_doubt(self) -> bool:
        """Whether the interval of the mean excludes 0, but `doubt` takes the significance away.

        A reversal along an axis counts even if the mean is near 0.
        """
        return self.doubt is Doubt.reversal or self.unchecked_p < ALPHA <= self.p

    @property
    def runs(self) -> pd.DataFrame:
        """One row for each run of both variants, and for each run that is missing.

        Columns: run_id (missing: NA), variant, point, base (text; NA if all have the same), seed (int), condition
        (complete, diverged, stopped, ended early, ...), step (the last one), used (bool), unused (the reason, or ""),
        collapsed (bool).
        """
        rows = [
            vars(run) | {"used": run.used, "condition": str(run.condition), "collapsed": bool(run.collapse)}
            for run in self.accounts
        ]
        return pd.DataFrame(rows, columns=RUN_COLUMNS).astype({"step": "Int64", "unused": str})

    @property
    def mark(self) -> str:
        """A label for the incomplete or unused runs of `of`, such as "2 diverged"."""
        return self.mark_without(())

    def mark_without(self, stated: Collection[str]) -> str:
        """Returns `mark` without the statuses that a table already shows.

        Args:
            stated: The statuses to leave out.

        Returns:
            The label, which may be empty.
        """
        variants = dict.fromkeys(run.variant for run in self.accounts if run.variant in self.sides[0])
        marks = [accounts.mark(self.accounts, variant, stated=stated) for variant in variants]
        if self.failure:
            marks.append(self.failure.mark)
        return ", ".join(filter(None, marks))

    @property
    def marks(self) -> str:
        """A label like `mark` for both sides, with the name of each variant."""
        marks = accounts.marks(self.accounts)
        if self.failure:
            marks.append(self.failure.mark)
        return "; ".join(marks)

    @property
    def by_base(self) -> dict[str, float]:
        """The mean difference on each base model, in `unit`."""
        means = self.units.groupby("base", sort=False)["difference"].mean()
        return {str(base): float(mean) for base, mean in means.items()}

    @property
    def standardised(self) -> float:
        """The mean difference divided by the standard deviation of the units' differences (Cohen's d_z).

        NaN for one unit. If all differences are equal, it is infinite, or 0 if they are 0.
        """
        if self.n < 2:
            return nan
        if self.method is Method.welch and self.estimate is not None and self.estimate.se:
            return self.effect / as_float(self.estimate.sd)
        bases = list(self.units["base"])
        spread = as_float(estimate(self.units["difference"], bases, subject(bases)).sd)
        if spread:
            return self.effect / spread
        return inf * self.effect if self.effect else 0.0

    def __repr__(self) -> str:
        """One line for a terminal or a notebook."""
        unit = f" {self.unit}" if self.unit else ""
        if self.ratio:
            unit += f", {TIMES}{self.ratio.value:.2f}"
        text = f"{self.of} - {self.against}, {self.endpoint}: {written(self, self.effect)}{unit}"
        if self.is_tested:
            doubt = f" (it depends on {self.doubt})" if self.is_in_doubt else ""
            text += f" (95% {interval_text(self)}), p = {self.p:.2g}{doubt}"
        elif self.untested is None:
            text += f" ({spread(self, 4) or f'fewer than {LEAST} pairs have no interval'})"
        is_paired = self.method is not Method.welch and len(set(self.counts)) == 1
        if is_paired:
            n = str(self.n)
        else:
            n = " and ".join(map(str, self.counts))
            if self.is_tested:
                n += " (Welch)"
        return "; ".join([f"{text}, n = {n}", *self.notes])


def written(difference: PairedDifference, value: float, digits: int = 4, sign: str = "+") -> str:
    """A number of this comparison as text. A share gets `digits` decimals."""
    return number(value, difference.scale, digits, sign)


def size(difference: PairedDifference, digits: int = 3) -> str:
    """Formats the effect as ``+0.018 ± 0.008``, with half of the 95% or fallback interval; a dash without runs."""
    if not difference.n:
        return "-"
    effect = written(difference, difference.effect, digits)
    if difference.is_tested:
        return f"{effect} {_plus_minus(difference, digits)}"
    return f"{effect} ({fallback})" if (fallback := spread(difference, digits)) else effect


def interval_text(difference: PairedDifference) -> str:
    """Formats the 95% interval as ``+0.0149 to +0.0255``."""
    return f"{written(difference, difference.low)} to {written(difference, difference.high)}"


def endpoint_words(difference: PairedDifference) -> str:
    """The endpoint without its budget, for texts that name the budget only once."""
    return difference.definition.words


def ratio_text(difference: PairedDifference) -> tuple[str, str]:
    """The ratio and its interval, which is "" without a test."""
    assert difference.ratio is not None
    value, low, high = difference.ratio
    interval = f"({low:.2f} to {high:.2f})" if difference.is_tested else ""
    return f"{TIMES}{value:.2f}", interval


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
    estimated = values.estimate(looks) if len(values.values) else None
    log_ratio = _estimate_of_logs(endpoint, values, estimated, looks)
    failure = values.failure

    test = _Test()
    ratio = None
    repeat_range, repeated = nan, None
    if failure is None:
        test = _test(estimated, log_ratio)
        ratio = _ratio(log_ratio, test)
        repeat_range, repeated = _repeats(of, against, values, estimated)

    without_collapsed = None
    if values.without is not None:
        without_collapsed = paired_difference(of, against, endpoint, budget, values.without, looks, scale)

    return PairedDifference(
        of=side_name(of),
        against=side_name(against),
        sides=(tuple(of), tuple(against)),
        endpoint=endpoint.words + budget.at_equal,
        unit=endpoint.unit,
        direction=direction(endpoint),
        budget=budget,
        until=values.until,
        definition=endpoint,
        scale=scale,
        effect=nan if estimated is None else as_float(estimated.mean),
        low=test.low,
        high=test.high,
        ratio=ratio,
        worst=_worst(endpoint, estimated),
        repeat_range=repeat_range,
        repeated=repeated,
        cost=values.cost,
        estimate=estimated,
        method=values.method,
        p=test.p,
        doubt=test.doubt,
        unchecked=test.unchecked,
        conditions=values.conditions,
        untested=values.missing or (str(failure) if failure else None),
        n=values.n,
        counts=values.counts,
        has_pairs=bool(values.weights),
        units=_make_unit_table(tuple(values.bases), tuple(values.seeds)).assign(difference=values.values),
        left_out=(*values.lost, *accounts.thin(values.accounts)),
        notes=(*_notes([*of, *against], values), *_further_doubts([*of, *against], test)),
        without_collapsed=without_collapsed,
        accounts=values.accounts,
        by_run=values.by_run,
    )


@lru_cache(64)  # most comparisons of a study have the same units
def _make_unit_table(bases: tuple[str, ...], seeds: tuple[int, ...]) -> pd.DataFrame:
    return pd.DataFrame({"base": list(bases), "seed": list(seeds), "difference": nan})


def _estimate_of_logs(endpoint: Endpoint, values: Values, estimated: Estimate | None, looks: Looks) -> Estimate | None:
    """The mean difference of the logarithms; None unless the endpoint is compared as a ratio."""
    if endpoint.unit == LOG_RATIO:
        return estimated
    return values.ratio.estimate(looks) if values.ratio else None


class _Test(NamedTuple):
    """An interval with its p-values. The defaults stand for no test."""

    low: float = -inf
    high: float = inf
    p: float = 1.0
    unchecked: float = 1.0
    doubt: Doubt | None = None
    all_doubts: Sequence[str] = ()


def _test(estimated: Estimate | None, log_ratio: Estimate | None) -> _Test:
    """The interval of the difference. The p-values are those of the ratio, if it points in the same direction."""
    if estimated is None or not estimated.has_enough_units:
        return _Test()
    tested = estimated
    if log_ratio is not None and log_ratio.mean * estimated.mean > 0:
        tested = log_ratio
    low, high = map(as_float, estimated.interval())
    has_reversal = any(check.doubt is Doubt.reversal for check in tested.checks)
    return _Test(
        low=low,
        high=high,
        p=two_sided(tested),
        unchecked=two_sided(tested.unchecked),
        doubt=Doubt.reversal if has_reversal else doubt_of(tested, two_sided),
        all_doubts=tested.list_doubts(two_sided),
    )


def _ratio(log_ratio: Estimate | None, test: _Test) -> Ratio | None:
    """The ratio has an interval only if the difference has one."""
    if log_ratio is None:
        return None
    low, high = test.low, test.high
    if isfinite(test.low):
        low, high = map(as_float, log_ratio.interval())
    return Ratio(exp(as_float(log_ratio.mean)), exp(low), exp(high))


def _repeats(
    of: Sequence[str], against: Sequence[str], values: Values, estimated: Estimate | None
) -> tuple[float, str | None]:
    """`repeat_range` and `repeated`, which is the side with more runs. NaN and None for other methods."""
    if estimated is None or values.method is not Method.repeats or values.samples is None:
        return nan, None
    repeat_range = as_float(estimated.interval()[1] - estimated.mean)
    repeated = against if values.samples.sides[0].n <= values.samples.sides[1].n else of
    return repeat_range, side_name(repeated)


def _worst(endpoint: Endpoint, estimated: Estimate | None) -> float:
    """The effect if failed runs count against `of`; NaN if there is no such check, or if more is not better."""
    if estimated is None or not more_is_better(endpoint):
        return nan
    for check in estimated.checks:
        if check.above and not check.below:
            return as_float(check.estimate.mean)
    return nan


def _notes(variants: Sequence[str], values: Values) -> tuple[Note, ...]:
    """The notes on the runs, and why there is no test or no comparison."""
    notes = values.notes
    if values.failure is not None:
        return (Note(NoteKind.not_tested, variants, str(values.failure), "not tested"), *notes)
    if not notes and values.missing is not None:
        return (Note(NoteKind.not_compared, variants, values.missing, "not compared"),)
    return notes


def _further_doubts(variants: Sequence[str], test: _Test) -> list[Note]:
    doubts = [doubt for doubt in test.all_doubts if doubt != test.doubt]
    return [Note(NoteKind.further_doubts, variants, str(doubt), "the difference also depends on") for doubt in doubts]


def side_name(variants: Sequence[str]) -> str:
    """``grpo``, or ``raft and raftpp`` for their mean."""
    return " and ".join(variants)
