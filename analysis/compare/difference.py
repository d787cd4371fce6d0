"""The result of a comparison, as all tables, figures and Python users get it."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import lru_cache
from math import exp, inf, isfinite, nan
from typing import NamedTuple

import pandas as pd

from minrl.analysis.compare import run_usage
from minrl.analysis.compare.comparing import Comparison
from minrl.analysis.compare.conditions import Condition, merge_failed_conditions
from minrl.analysis.compare.cost_ratio import CostRatio
from minrl.analysis.compare.estimator import ComparisonMethod, Doubt, find_main_doubt, two_sided_p_value
from minrl.analysis.compare.notes import ComparisonNote, NoteKind
from minrl.analysis.compare.over_problems import ProblemInterval
from minrl.analysis.compare.run_usage import RunUsage
from minrl.analysis.compare.unit_differences import UnitDifferences
from minrl.analysis.measures.endpoints import ENDPOINTS, LOG_RATIO, Endpoint
from minrl.analysis.measures.headlines import infer_better_direction, is_higher_better
from minrl.analysis.measures.number_format import format_metric_value
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.statistics.looks import PlannedLooks
from minrl.analysis.statistics.means import (
    ALPHA,
    MIN_UNITS,
    MeanEstimate,
    as_float,
    choose_inference_scope,
    estimate_mean,
)
from minrl.records.display_names import NO_DISPLAY_NAMES, DisplayNames

RUN_COLUMNS = ["run_id", "variant", "point", "base", "seed", "condition", "step", "used", "unused", "collapsed"]
PLUS_MINUS = "\N{PLUS-MINUS SIGN}"
TIMES = "\N{MULTIPLICATION SIGN}"
LUCK_MARK = "corrected for luck in the choice of values"  # for a difference that is not that of the two means
_CORRECTIONS = {NoteKind.earlier_looks: "earlier looks", NoteKind.tries: "earlier tries"}


class GeometricMeanRatio(NamedTuple):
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
    holds_at: str = ""
    definition: Endpoint = field(default=ENDPOINTS["score"], compare=False)
    scale: float = 1.0
    display_names: DisplayNames = field(default=NO_DISPLAY_NAMES, compare=False)


@dataclass(frozen=True, kw_only=True)
class _Effect:
    """The fields of the estimate and its uncertainty.

    `PairedDifference` documents them.
    """

    effect: float
    low: float
    high: float
    ratio: GeometricMeanRatio | None = None
    luck: float = 0.0
    worst: float = nan
    repeat_range: float = nan
    repeated: str | None = None
    over_problems: ProblemInterval | None = None
    cost: CostRatio | None = None
    estimate: MeanEstimate | None = field(default=None, compare=False)


@dataclass(frozen=True, kw_only=True)
class _Significance:
    """The fields of the significance test.

    `PairedDifference` documents them.
    """

    method: ComparisonMethod = ComparisonMethod.paired
    p: float
    doubt: Doubt | None = None
    unchecked: float = field(default=1.0, compare=False)
    interval_p: float = field(default=1.0, compare=False)
    conditions: tuple[Condition, ...] = ()
    untested: str | None = None
    num_tries: int = 0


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
    notes: tuple[ComparisonNote, ...] = ()
    is_checked: bool = field(default=False, compare=False)
    without_collapsed: PairedDifference | None = None
    accounts: tuple[RunUsage, ...] = ()
    by_run: Mapping[str, float] = field(default_factory=dict, compare=False)


# A dataclass takes the fields of its last base class first.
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
        effect: The mean of `of` minus `against`, without `luck`.
        low: The lower end of the two-sided 95% t interval.
        high: The upper end of that interval.
        p: The two-sided p-value. It is corrected for earlier looks and tries, but not for the table's other rows.
            Failed runs count against the difference. So p can be large although the interval excludes 0.
        interval_p: The p-value that belongs to the interval, or to that of `ratio`. It has no such correction.
        num_tries: How many removed variants and earlier versions a table counts as further rows.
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
        holds_at: How the variants' settings were chosen, such as "at their best lr_scale" or "at the tuned values".
            Empty if they were not.
        ratio: The ratio's ``value``, ``low`` and ``high``, for KL and endpoints such as length_ratio. `p` then belongs
            to the ratio.
        luck: How much the choice of best values has raised the measured difference, in `unit`. 0 without a choice.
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
        display_names: The record behind `names`. It may change between releases.
        estimate: The record behind `effect` and its interval. It may change between releases.
        unchecked: The p-value without `doubt`. It may change between releases, so use `unchecked_p`.
        accounts: The records behind `runs`. They may change between releases.
        by_run: The value of each run. It may change between releases.
    """

    @property
    def label(self) -> str:
        """What was measured, as tables name it."""
        return self.definition.shown_as or self.endpoint

    @property
    def names(self) -> tuple[str, str]:
        """`of` and `against` with the display names of their variants."""
        of, against = (format_side_name(self.display_names.name_variants(side)) for side in self.sides)
        return of, against

    @property
    def failure(self) -> Condition | None:
        """All failed `conditions`, merged under the name of the first. None if all hold."""
        return merge_failed_conditions(self.conditions)

    @property
    def is_tested(self) -> bool:
        """Whether there is an interval and a p-value, which needs enough units and no failed condition."""
        return self.has_interval and self.untested is None

    @property
    def has_numbers(self) -> bool:
        """Whether `effect` means something. It still does if the runs only differ in their origin."""
        return bool(self.n) and (self.failure is None or self.failure.keeps_numbers)

    @property
    def is_corrected(self) -> bool:
        """Whether `luck` was subtracted, so that `effect` is not the difference of the measured means."""
        return self.has_numbers and bool(self.luck)

    @property
    def has_interval(self) -> bool:
        """Whether `low` and `high` are finite. Runs of different origins have an interval, but no test."""
        return isfinite(self.low)

    @property
    def half_width(self) -> float:
        """Half of the interval of the test, or else of that over problems, or else `repeat_range`."""
        interval = self if self.has_interval else self.over_problems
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
        marks = [run_usage.summarize_run_issues(self.accounts, variant, stated=stated) for variant in variants]
        if self.failure:
            marks.append(self.failure.mark)
        return ", ".join(filter(None, marks))

    @property
    def marks(self) -> str:
        """A label like `mark` for both sides, with the name of each variant."""
        marks = run_usage.summarize_issues_by_variant(self.accounts)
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
        if self.method is ComparisonMethod.welch and self.estimate is not None and self.estimate.se:
            return self.effect / as_float(self.estimate.sd)
        bases = list(self.units["base"])
        spread = as_float(estimate_mean(self.units["difference"], bases, choose_inference_scope(bases)).sd)
        if spread:
            return self.effect / spread
        return inf * self.effect if self.effect else 0.0

    def __repr__(self) -> str:
        """One line for a terminal or a notebook."""
        unit = f" {self.unit}" if self.unit else ""
        interval = format_confidence_interval(self)
        if self.ratio:
            unit += f", {TIMES}{self.ratio.value:.2f}"
            interval = f"{self.ratio.low:.2f} to {self.ratio.high:.2f}"
        text = f"{self.of} - {self.against}, {self.endpoint}: {format_in_metric_scale(self, self.effect)}{unit}"
        if self.is_tested:
            text += f" (95% {interval}), p = {format_p_value(self)}"
        elif self.has_interval:
            text += f" (95% {interval})"
        elif self.untested is None:
            text += f" ({format_fallback_interval(self) or f'fewer than {MIN_UNITS} pairs have no interval'})"
        is_paired = self.method is not ComparisonMethod.welch and len(set(self.counts)) == 1
        if is_paired:
            n = str(self.n)
        else:
            n = " and ".join(map(str, self.counts))
            if self.is_tested:
                n += " (Welch)"
        return "; ".join([f"{text}, n = {n}", *self.notes])


def format_in_metric_scale(difference: PairedDifference, value: float, digits: int = 4, sign: str = "+") -> str:
    """A number of this comparison as text. A share gets `digits` decimals."""
    return format_metric_value(value, difference.scale, digits, sign)


def describe_endpoint(difference: PairedDifference) -> str:
    """The endpoint without its budget, for texts that name the budget only once."""
    return difference.definition.label


def format_ratio_and_interval(difference: PairedDifference) -> tuple[str, str]:
    """The ratio and its interval, which is "" if there is none."""
    assert difference.ratio is not None
    value, low, high = difference.ratio
    interval = f"({low:.2f} to {high:.2f})" if difference.has_interval else ""
    return f"{TIMES}{value:.2f}", interval


def format_confidence_interval(difference: PairedDifference) -> str:
    """Formats the 95% interval as ``+0.0149 to +0.0255``."""
    return " to ".join(format_in_metric_scale(difference, end) for end in (difference.low, difference.high))


def format_p_value(difference: PairedDifference) -> str:
    """The p of the printed interval, and then that of the test if it is larger: ``0.02 (0.06 after ...)``."""
    own, tested = f"{difference.interval_p:.2g}", f"{difference.p:.2g}"
    causes = [words for kind, words in _CORRECTIONS.items() if any(note.kind is kind for note in difference.notes)]
    if difference.doubt is not None:
        causes.append(str(difference.doubt))
    if difference.is_in_doubt and own == tested:
        return f"{own} (it depends on {difference.doubt})"
    if own == tested or not causes:
        return own
    return f"{own} ({tested} after allowing for {run_usage.join_with_conjunction(causes)})"


def format_fallback_interval(difference: PairedDifference) -> str:
    """``repeats ± 0.0310`` or ``problems ± 0.0200``: what stands in for the interval of a test; "" if nothing does."""
    kind = fallback_interval_kind(difference)
    return f"{kind} {PLUS_MINUS} {format_in_metric_scale(difference, difference.half_width, sign='')}" if kind else ""


def fallback_interval_kind(difference: PairedDifference) -> str:
    """What `format_fallback_interval` is over: "problems", "repeats" or ""."""
    if difference.over_problems is not None:
        return "problems"
    return "repeats" if isfinite(difference.repeat_range) else ""


def build_difference(comparison: Comparison, endpoint: Endpoint, scale: float = 1.0) -> PairedDifference:
    """The two-sided test of a comparison. Without a unit, the effect is NaN, and `untested` has the reason."""
    of, against, budget = comparison.request.of, comparison.request.against, comparison.request.budget
    values, estimated, looks = comparison.values, comparison.estimate, comparison.looks
    log_ratio = _estimate_log_ratio(endpoint, values, estimated, looks)
    failure = values.failure

    test = _TTestResult()
    ratio = None
    repeat_range, repeated = nan, None
    if values.keeps_numbers:
        test = _run_t_test(estimated, log_ratio)
        ratio = _compute_ratio(log_ratio, test)
    if failure is not None:
        test = _TTestResult(test.low, test.high)
    else:
        repeat_range, repeated = _compute_repeat_range(of, against, values, estimated)

    rest = comparison.without_collapsed
    return PairedDifference(
        of=format_side_name(of),
        against=format_side_name(against),
        sides=(tuple(of), tuple(against)),
        endpoint=endpoint.words + budget.at_equal,
        unit=endpoint.unit,
        direction=infer_better_direction(endpoint),
        budget=budget,
        until=values.until,
        definition=endpoint,
        scale=scale,
        effect=nan if estimated is None else as_float(estimated.mean),
        low=test.low,
        high=test.high,
        ratio=ratio,
        luck=values.luck[0] - values.luck[1],
        worst=_find_worst_case_effect(endpoint, estimated),
        repeat_range=repeat_range,
        repeated=repeated,
        cost=values.cost,
        estimate=estimated,
        method=values.method,
        p=test.p,
        doubt=test.doubt,
        unchecked=test.unchecked,
        interval_p=_compute_interval_p(log_ratio or estimated),
        conditions=values.conditions,
        untested=values.missing or (str(failure) if failure else None),
        num_tries=len(values.tries.of_table),
        n=values.n,
        counts=values.counts,
        has_pairs=bool(values.weights),
        units=_make_unit_table(tuple(values.bases), tuple(values.seeds)).assign(difference=values.values),
        left_out=(*values.lost, *run_usage.describe_sparse_runs(values.accounts)),
        notes=(*_collect_notes([*of, *against], values), *_note_further_doubts([*of, *against], test)),
        without_collapsed=None if rest is None else build_difference(rest, endpoint, scale),
        accounts=values.accounts,
        by_run=values.by_run,
    )


@lru_cache(64)  # most comparisons of a study have the same units
def _make_unit_table(bases: tuple[str, ...], seeds: tuple[int, ...]) -> pd.DataFrame:
    return pd.DataFrame({"base": list(bases), "seed": list(seeds), "difference": nan})


def _estimate_log_ratio(
    endpoint: Endpoint, values: UnitDifferences, estimated: MeanEstimate | None, looks: PlannedLooks
) -> MeanEstimate | None:
    """The mean difference of the logarithms; None unless the endpoint is compared as a ratio."""
    if endpoint.unit == LOG_RATIO:
        return estimated
    return values.ratio.estimate(looks) if values.ratio else None


class _TTestResult(NamedTuple):
    """An interval with its p-values. The defaults stand for no test."""

    low: float = -inf
    high: float = inf
    p: float = 1.0
    unchecked: float = 1.0
    doubt: Doubt | None = None
    all_doubts: Sequence[str] = ()


def _run_t_test(estimated: MeanEstimate | None, log_ratio: MeanEstimate | None) -> _TTestResult:
    """The interval of the difference. The p-values are those of the ratio, if it points in the same direction."""
    if estimated is None or not estimated.has_enough_units:
        return _TTestResult()
    tested = estimated
    if log_ratio is not None and log_ratio.mean * estimated.mean > 0:
        tested = log_ratio
    low, high = map(as_float, estimated.interval())
    has_reversal = any(check.doubt is Doubt.reversal for check in tested.checks)
    return _TTestResult(
        low=low,
        high=high,
        p=two_sided_p_value(tested),
        unchecked=two_sided_p_value(tested.unchecked),
        doubt=Doubt.reversal if has_reversal else find_main_doubt(tested, two_sided_p_value),
        all_doubts=tested.list_doubts(two_sided_p_value),
    )


def _compute_interval_p(estimated: MeanEstimate | None) -> float:
    """Like the interval, it is corrected only for planned looks."""
    if estimated is None or not estimated.has_enough_units:
        return 1.0
    return two_sided_p_value(replace(estimated.unchecked, looks=PlannedLooks(estimated.looks.sizes)))


def _compute_ratio(log_ratio: MeanEstimate | None, test: _TTestResult) -> GeometricMeanRatio | None:
    """The ratio has an interval only if the difference has one."""
    if log_ratio is None:
        return None
    low, high = test.low, test.high
    if isfinite(test.low):
        low, high = map(as_float, log_ratio.interval())
    return GeometricMeanRatio(exp(as_float(log_ratio.mean)), exp(low), exp(high))


def _compute_repeat_range(
    of: Sequence[str], against: Sequence[str], values: UnitDifferences, estimated: MeanEstimate | None
) -> tuple[float, str | None]:
    """`repeat_range` and `repeated`, which is the side with more runs. NaN and None for other methods."""
    if estimated is None or values.method is not ComparisonMethod.repeats or values.samples is None:
        return nan, None
    repeat_range = as_float(estimated.interval()[1] - estimated.mean)
    repeated = against if values.samples.sides[0].n <= values.samples.sides[1].n else of
    return repeat_range, format_side_name(repeated)


def _find_worst_case_effect(endpoint: Endpoint, estimated: MeanEstimate | None) -> float:
    """The effect if failed runs count against `of`; NaN if there is no such check, or if more is not better."""
    if estimated is None or not is_higher_better(endpoint):
        return nan
    for check in estimated.checks:
        if check.above and not check.below:
            return as_float(check.estimate.mean)
    return nan


def _collect_notes(variants: Sequence[str], values: UnitDifferences) -> tuple[ComparisonNote, ...]:
    """The notes on the runs, and why there is no test or no comparison."""
    notes = values.notes
    if values.failure is not None:
        if not values.failure.keeps_numbers:  # they were not compared at any step
            notes = tuple(note for note in notes if note.kind is not NoteKind.steps)
        return (ComparisonNote(NoteKind.not_tested, variants, str(values.failure), "not tested"), *notes)
    if not notes and values.missing is not None:
        return (ComparisonNote(NoteKind.not_compared, variants, values.missing, "not compared"),)
    return notes


def _note_further_doubts(variants: Sequence[str], test: _TTestResult) -> list[ComparisonNote]:
    doubts = [doubt for doubt in test.all_doubts if doubt != test.doubt]
    return [
        ComparisonNote(NoteKind.further_doubts, variants, str(doubt), "the difference also depends on")
        for doubt in doubts
    ]


def format_side_name(variants: Sequence[str]) -> str:
    """``grpo``, or ``raft and raftpp`` for their mean."""
    return " and ".join(variants)
