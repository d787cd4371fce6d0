"""Tests a requirement on a difference, such as ``accuracy >= -0.01``.

It is a non-inferiority test: the difference is the new variant minus the baseline, and the number is the margin. The
result is that the requirement holds, that its opposite holds, or neither. Both statements are tested one-sided at 5%.
At most one of them can be wrong, so the chance of a wrong answer is 5% if the differences are normal.

With one or two runs on a side, the opposite is tested with the spread of the other side. This can raise an alarm. But
the new runs may vary more than the baseline's, so they can never pass.

A requirement holds only on positive evidence: no condition of the comparison fails, all runs of the new variant are in
the test, none of them has failed, and they collapse no more often than the baseline's. A run that still ends
ahead of every run of the baseline does not count as a collapse.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import IntEnum

import numpy as np

from minrl.analysis.compare.advice import (
    UNKNOWN_SUPPLY,
    SeedSupply,
    find_seed_supply,
)
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.conditions import ALL_RUNS, check_all_runs_present
from minrl.analysis.compare.difference import (
    PairedDifference,
)
from minrl.analysis.compare.estimator import ComparisonMethod, Doubt, find_main_doubt
from minrl.analysis.compare.percentage_points import percentage_point_size
from minrl.analysis.compare.run_usage import (
    NO_PARTNER,
    describe_runs_by_reason,
)
from minrl.analysis.measures.metric_aliases import split_into_word_set
from minrl.analysis.measures.statuses import CompletionStatus
from minrl.analysis.statistics.means import ALPHA, Array, MeanEstimate, as_float
from minrl.analysis.statistics.power import TARGET_POWER, power_at_noncentrality, required_noncentrality
from minrl.core.errors import ConfigError
from minrl.extras.gate.new_runs import (
    check_run_count,
    describe_excess_collapses,
    find_incomplete_new_runs,
    has_failed_new_run,
    list_new_runs,
)

_SUSPICIOUS_MARGIN = 25  # points; such a margin was probably meant as 0.25 points
_REQUIREMENT_PATTERN = re.compile(
    r"\s*(?P<metric>.+?)\s*(?P<sign>>=|<=)\s*(?P<margin>[-+]?(?:\d+\.?\d*|\.\d+)(?:[eE][-+]?\d+)?)\s*"
)


class GateOutcome(IntEnum):
    """The result, as an exit code. Runs that cannot be trusted count as `opposite`: some jobs let `undecided` pass."""

    shown = 0
    opposite = 3
    undecided = 4


@dataclass(frozen=True)
class Requirement:
    """``metric >= margin``, or ``<=`` if `at_least` is false, for the new variant minus the baseline."""

    metric: str
    at_least: bool
    margin: float

    def __str__(self) -> str:
        return f"{self.metric} {'>=' if self.at_least else '<='} {self.margin:g}"


@dataclass(frozen=True)
class MarginPower:
    """How well a margin suits a CI job, if its new runs have the baseline's standard deviation `sd`.

    passing: the chance that an unchanged trainer passes a test. margin: the one that raises this chance to 80%.
    detectable_loss: the loss that fails the job with a chance of 80%.
    """

    sd: float
    passing: float
    margin: float
    detectable_loss: float

    @property
    def is_too_small(self) -> bool:
        return self.passing < TARGET_POWER


@dataclass(frozen=True)
class RequirementResult:
    """A requirement with its result.

    supply: how it gets more seeds. num_requirements: the number that are tested together.
    flaws: the runs of the new variant that have failed or are missing. collapses: those that have collapsed.
    cautions: warnings about a margin that is probably a mistake.
    doubt: what keeps it undecided, although the interval would decide it. It is the largest of `all_doubts`.
    alarm: without a test, the difference beyond which the answer is `opposite`; None if the spread is not known.
    fit: how the margin suits the baseline. is_counted: whether the number of new runs is known in advance.
    """

    requirement: Requirement
    difference: PairedDifference
    answer: GateOutcome
    supply: SeedSupply = UNKNOWN_SUPPLY
    num_requirements: int = 1
    flaws: tuple[str, ...] = ()
    doubt: Doubt | None = None
    alarm: float | None = None
    fit: MarginPower | None = None
    is_counted: bool = True
    collapses: tuple[str, ...] = ()
    cautions: tuple[str, ...] = ()
    all_doubts: tuple[str, ...] = ()


def parse_requirement(text: str) -> Requirement:
    """Parses a text such as ``accuracy >= -0.01``. Raises `ConfigError` if it has another form."""
    match = _REQUIREMENT_PATTERN.fullmatch(text)
    if match is None:
        raise ConfigError(f"--require {text!r} must be METRIC >= NUMBER or METRIC <= NUMBER, as in 'accuracy >= -0.01'")
    return Requirement(match["metric"], match["sign"] == ">=", float(match["margin"]))


def evaluate_requirements(
    comparisons: Comparisons, of: str, against: str, requirements: Sequence[Requirement], runs: int | None = None
) -> list[RequirementResult]:
    """Tests every requirement on `of` minus `against`.

    runs: how many runs `of` must have. By default it must have all that its sweep has planned, or without a plan one
    for each run of the baseline.

    Raises `ConfigError` if `of` has more runs than that, if there is no pair of runs although none has failed, and for
    a margin that does not suit the metric's unit.
    """
    comparisons = comparisons.with_options(trusts_names=False)
    sources = [source for source in comparisons.sources if of in set(source.runs["variant"])]
    is_counted = runs is not None or all(source.plan is not None and "trials" in source.plan for source in sources)
    results = []
    for requirement in requirements:
        difference, flaws = _compare_all_new_runs(comparisons, of, against, requirement.metric, runs, is_counted)
        _check_margin(requirement, difference)
        others = (condition for condition in difference.conditions if condition.name != ALL_RUNS)
        difference = replace(difference, conditions=(*others, check_all_runs_present(is_counted, flaws)))
        collapses = describe_excess_collapses(comparisons, difference)
        if collapses or difference.failure is not None:
            result = RequirementResult(requirement, difference, GateOutcome.opposite, flaws=flaws, collapses=collapses)
        else:
            result = replace(
                decide_requirement(requirement, difference, len(requirements)),
                supply=find_seed_supply(comparisons, difference),
                fit=estimate_margin_power(requirement, difference, comparisons.variant_sd(against, requirement.metric)),
                cautions=tuple(_list_margin_warnings(requirement, difference, requirements)),
            )
        results.append(replace(result, is_counted=is_counted))
    return results


def _compare_all_new_runs(
    comparisons: Comparisons, of: str, against: str, metric: str, expected: int | None, is_counted: bool
) -> tuple[PairedDifference, tuple[str, ...]]:
    """The difference, without pairs if these would leave out a new run. Also the new runs that are not complete."""
    difference = comparisons.try_compare(of, against, metric)
    new_runs = list_new_runs(difference)
    absent = [(run, run.flaw) for run in new_runs if run.condition is CompletionStatus.not_run and not is_counted]
    if any(run.unused == NO_PARTNER for run in new_runs):
        difference = comparisons.with_options(unpaired=True).try_compare(of, against, metric)
    miscounted = check_run_count(difference, expected)
    flaws = (
        *miscounted,
        *describe_runs_by_reason([*absent, *find_incomplete_new_runs(comparisons, difference, metric)]),
    )
    if not flaws or not (difference.n or has_failed_new_run(difference)):
        comparisons.difference(of, against, metric)  # raises if nothing can be compared
    return difference, flaws


def _value_range(difference: PairedDifference) -> float | None:
    """1 for shares and 100 for percentages, whose differences cannot be larger. None if the values have no limit."""
    if (point := percentage_point_size(difference)) is not None:
        return 100 * point
    values = [value for value in difference.by_run.values() if not np.isnan(value)]
    is_error_rate = difference.direction < 0 and split_into_word_set(difference.metric) & {"rate", "error", "wer"}
    is_score = difference.direction > 0 or is_error_rate
    return 1.0 if is_score and values and min(values) >= 0 and max(values) <= 1 else None


def _check_margin(requirement: Requirement, difference: PairedDifference) -> None:
    size, margin = _value_range(difference), requirement.margin
    if size is not None and abs(margin) >= size and difference.failure is None:
        is_share = size == 1 and not difference.definition.is_mean_score
        advice = f"write {margin / 100:g} for {abs(margin):g} points" if is_share else "choose a smaller one"
        reason = f"{requirement.metric} is between 0 and {size:g} here"
        raise ConfigError(f"--require '{requirement}' tests nothing, because {reason}: {advice}")


def _list_margin_warnings(
    requirement: Requirement, difference: PairedDifference, requirements: Sequence[Requirement]
) -> Iterator[str]:
    """Yields warnings about margins that are valid, but probably a mistake."""
    metric, margin = requirement.metric, requirement.margin
    sides = {other.at_least for other in requirements if other.metric == metric}
    if difference.direction and sides == {difference.direction < 0}:
        better, sign = ("lower", "<=") if difference.direction < 0 else ("higher", ">=")
        yield f"{better} is better for {metric}, so any harm passes: did you mean {sign} {-margin:g}?"
    if (point := percentage_point_size(difference)) == 1 and 0 < abs(margin) < 0.1:
        yield f"{metric} is in percent, so the margin is {abs(margin):g} points."
    elif point is not None and abs(margin) >= _SUSPICIOUS_MARGIN * point:
        yield f"the margin is {abs(margin) / point:g} points."


def combine_gate_outcomes(results: Sequence[RequirementResult]) -> GateOutcome:
    """All requirements must hold. One whose opposite holds is enough to fail."""
    answers = {result.answer for result in results}
    return next(
        (answer for answer in (GateOutcome.opposite, GateOutcome.undecided) if answer in answers), GateOutcome.shown
    )


def decide_requirement(
    requirement: Requirement, difference: PairedDifference, num_requirements: int = 1
) -> RequirementResult:
    """Tests a requirement on complete runs. The test of its opposite is corrected for `num_requirements`."""
    estimate = difference.estimate
    assert estimate is not None
    result = RequirementResult(requirement, difference, GateOutcome.undecided, num_requirements=num_requirements)
    tests = _build_one_sided_tests(requirement, num_requirements)
    if not (difference.is_tested or difference.method is ComparisonMethod.repeats):
        return result
    if not difference.is_tested:
        half_width = as_float(estimate.interval(1 - 2 * ALPHA / num_requirements)[1] - estimate.mean)
        result = replace(result, alarm=requirement.margin + (-half_width if requirement.at_least else half_width))
        del tests[GateOutcome.shown]
    # A gain at one value of an axis does not excuse a loss on average.
    on_average = replace(estimate, checks=tuple(check for check in estimate.checks if check.doubt != Doubt.reversal))
    for answer, p_value in tests.items():
        if p_value(on_average if answer is GateOutcome.opposite else estimate) <= ALPHA:
            return replace(result, answer=answer)
        if p_value(estimate.unchecked) <= ALPHA:
            return replace(
                result, doubt=find_main_doubt(estimate, p_value), all_doubts=tuple(estimate.list_doubts(p_value))
            )
    return result


def _build_one_sided_tests(
    requirement: Requirement, num_requirements: int
) -> dict[GateOutcome, Callable[[MeanEstimate], Array]]:
    """The p-value of each answer. One failed requirement is enough to fail, so each opposite gets its share of 5%."""
    margin = requirement.margin
    if requirement.at_least:
        return {
            GateOutcome.shown: lambda estimate: estimate.p_value_above(margin),
            GateOutcome.opposite: lambda estimate: num_requirements * estimate.p_value_below(margin),
        }
    return {
        GateOutcome.shown: lambda estimate: estimate.p_value_below(margin),
        GateOutcome.opposite: lambda estimate: num_requirements * estimate.p_value_above(margin),
    }


def estimate_margin_power(requirement: Requirement, difference: PairedDifference, sd: float) -> MarginPower | None:
    """Estimates how well the margin suits a baseline with the standard deviation `sd`.

    None if the baseline's runs show no spread, or if the requirement asks for a gain.
    """
    estimate = difference.estimate
    allowed_drop = -requirement.margin if requirement.at_least else requirement.margin
    if estimate is None or not estimate.df or not sd > 0 or allowed_drop < 0:
        return None
    se: float = sd * np.sqrt(sum(1 / count for count in difference.counts))
    if difference.method is ComparisonMethod.paired:  # pairing may remove much of the spread
        se = min(se, as_float(estimate.se))
    return compute_margin_power(allowed_drop, sd, se, estimate.df) if se else None


def compute_margin_power(allowed_drop: float, sd: float, se: float, df: float) -> MarginPower:
    """The power of a gate that accepts a drop of `allowed_drop`. `se` and `df` are those of the difference."""
    needed_margin = float(se * required_noncentrality(df))
    return MarginPower(sd, power_at_noncentrality(allowed_drop / se, df), needed_margin, allowed_drop + needed_margin)
