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
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import IntEnum

import numpy as np

from minrl.analysis.compare.advice import TEST_SEPARATELY, NextStep, NextStepKind, describe_needed_repeats
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.conditions import ALL_RUNS, check_all_runs_present, merge_failed_conditions
from minrl.analysis.compare.difference import (
    PairedDifference,
    format_confidence_interval,
    format_fallback_interval,
    format_in_metric_scale,
)
from minrl.analysis.compare.estimator import ComparisonMethod, Doubt, find_main_doubt, is_interim_look
from minrl.analysis.compare.more_seeds import (
    MIN_USEFUL_POWER,
    SeedForecast,
    describe_largest_forecast,
    design_follow_up,
    forecast_new_seeds,
    narrows_interval,
)
from minrl.analysis.compare.percentage_points import percentage_point_size
from minrl.analysis.compare.run_usage import (
    NO_PARTNER,
    RunUsage,
    count_collapses,
    describe_collapsed_runs,
    describe_runs_by_reason,
)
from minrl.analysis.measures.collapses import CollapseDetector
from minrl.analysis.measures.end_scores import FINAL_EVAL_ENDPOINTS
from minrl.analysis.measures.endpoints import METRIC_PREFIX, get_endpoint
from minrl.analysis.measures.histories import STEP_TOLERANCE, complete_metric_key
from minrl.analysis.measures.metric_aliases import split_into_word_set
from minrl.analysis.measures.statuses import CompletionStatus, find_endpoint_statuses
from minrl.analysis.statistics.means import ALPHA, MIN_UNITS, Array, MeanEstimate, as_float
from minrl.analysis.statistics.power import TARGET_POWER, power_at_noncentrality, required_noncentrality
from minrl.core.errors import ConfigError
from minrl.core.values import pluralize

_SUSPICIOUS_MARGIN = 25  # points; such a margin was probably meant as 0.25 points
_TRAINING_METRIC = re.compile(r"(\w+/)?(loss|grad_norm|reward)(/mean)?")  # logged until training breaks down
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

    chances: what further seeds would give. adds: whether they are added to the runs, because more looks are planned.
    Otherwise they form a new comparison.
    flaws: the runs of the new variant that have failed or are missing. collapses: those that have collapsed.
    cautions: warnings about a margin that is probably a mistake.
    doubt: what keeps it undecided, although the interval would decide it. It is the largest of `all_doubts`.
    alarm: without a test, the difference beyond which the answer is `opposite`; None if the spread is not known.
    fit: how the margin suits the baseline. is_counted: whether the number of new runs is known in advance.
    """

    requirement: Requirement
    difference: PairedDifference
    answer: GateOutcome
    chances: tuple[SeedForecast, ...] = ()
    adds: bool = False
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
    results = []
    sources = [source for source in comparisons.sources if of in set(source.runs["variant"])]
    is_counted = runs is not None or all(source.plan is not None and "trials" in source.plan for source in sources)
    for requirement in requirements:
        difference = comparisons.try_compare(of, against, requirement.metric)
        new_runs = _list_new_runs(difference)
        absent = [(run, run.flaw) for run in new_runs if run.condition is CompletionStatus.not_run and not is_counted]
        if any(run.unused == NO_PARTNER for run in new_runs):  # pairs would leave out new runs
            difference = comparisons.with_options(unpaired=True).try_compare(of, against, requirement.metric)
        flaws = (
            *_check_run_count(difference, runs),
            *describe_runs_by_reason(
                [*absent, *_find_incomplete_new_runs(comparisons, difference, requirement.metric)]
            ),
        )
        if not flaws or not (difference.n or _has_failed_new_run(difference)):
            comparisons.difference(of, against, requirement.metric)  # raises if nothing can be compared
        _check_margin(requirement, difference)
        others = (condition for condition in difference.conditions if condition.name != ALL_RUNS)
        conditions = (*others, check_all_runs_present(is_counted, flaws))
        result = RequirementResult(
            requirement, replace(difference, conditions=conditions), GateOutcome.opposite, flaws=flaws
        )
        result = replace(result, collapses=_describe_excess_collapses(comparisons, difference), is_counted=is_counted)
        if not result.collapses and result.difference.failure is None:
            result = decide_requirement(requirement, result.difference, len(requirements))
            result = _with_seed_forecasts(result, len(requirements), comparisons.seconds_per_seed(of, against))
            fit = estimate_margin_power(requirement, difference, comparisons.variant_sd(against, requirement.metric))
            cautions = tuple(_list_margin_warnings(requirement, difference, requirements))
            result = replace(result, fit=fit, is_counted=is_counted, cautions=cautions)
        results.append(result)
    return results


def _list_new_runs(difference: PairedDifference) -> list[RunUsage]:
    return [run for run in difference.accounts if run.variant == difference.of]


def _describe_excess_collapses(comparisons: Comparisons, difference: PairedDifference) -> tuple[str, ...]:
    """The collapsed runs of the new variant, unless as large a share of the baseline's has collapsed."""
    new_collapses, new_runs = count_collapses(difference.accounts, difference.of)
    new_collapses -= sum(_collapsed_but_ahead(comparisons, difference, run) for run in _list_new_runs(difference))
    old_collapses, old_runs = count_collapses(difference.accounts, difference.against)
    if not new_collapses or (old_collapses and new_collapses * old_runs <= old_collapses * new_runs):
        return ()
    return describe_collapsed_runs(_list_new_runs(difference))


def _collapsed_but_ahead(comparisons: Comparisons, difference: PairedDifference, run: RunUsage) -> bool:
    """Whether a run has collapsed, and still ends ahead of every run of the baseline."""
    if run.collapse is None:
        return False
    run_ids = [account.run_id for account in difference.accounts if account.run_id]
    baseline = [old.run_id for old in difference.accounts if old.variant == difference.against and old.run_id]
    collapses = CollapseDetector(comparisons.histories.select_runs(run_ids))
    return collapses.ends_ahead(run.collapse, baseline, difference.definition)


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


def _has_failed_new_run(difference: PairedDifference) -> bool:
    return any(
        run.condition not in (CompletionStatus.complete, CompletionStatus.not_run) for run in _list_new_runs(difference)
    )


def _check_run_count(difference: PairedDifference, expected: int | None) -> list[str]:
    of = difference.of
    count = sum(run.run_id is not None for run in _list_new_runs(difference))
    if expected is not None and count > expected:  # old runs could hide a missing one
        raise ConfigError(f"--expect-runs {expected}, but {of} has {count} runs: remove the runs of earlier jobs")
    return [] if expected in (None, count) else [f"{of} has {pluralize(count, 'run')} instead of {expected}"]


def _find_incomplete_new_runs(
    comparisons: Comparisons, difference: PairedDifference, metric: str
) -> Iterator[tuple[RunUsage, str]]:
    """The runs of the new variant that have failed, are not used or lack values, each with the reason."""
    baseline = [run for run in difference.accounts if run.variant == difference.against]
    length = min((run.length for run in baseline if run.used), default=0)
    baseline_status = min((run.reported for run in baseline if run.run_id), default="")
    unevaluated = _find_runs_without_final_eval(comparisons, difference, metric)
    lacking = _find_runs_lacking_metrics(comparisons, difference)
    for run in _list_new_runs(difference):
        if run.condition is CompletionStatus.not_run:
            continue
        if run.flaw not in ("", CompletionStatus.on_target) and not run.reported == baseline_status == "unfinished":
            yield run, run.flaw
        elif run.unused:
            yield run, run.unused
        elif run.gaps or run.thin:
            yield run, "lacks values"
        elif (1 + STEP_TOLERANCE) * run.length < length and not run.is_planned:
            yield run, f"{run.length} steps, and {difference.against} has {length}"
        elif run.run_id in lacking:
            yield run, lacking[run.run_id]
        elif run.run_id in unevaluated:
            yield run, "no final evaluation; the metric `score` needs none"


def _find_runs_lacking_metrics(comparisons: Comparisons, difference: PairedDifference) -> dict[str | None, str]:
    """New runs of another trainer that lack a benchmark of the baseline, or whose loss or reward ends early."""
    old, new = (
        [str(run.run_id) for run in difference.accounts if run.variant == name and run.run_id]
        for name in (difference.against, difference.of)
    )
    if not new or any(run.is_planned for run in _list_new_runs(difference)):
        return {}
    histories = comparisons.histories.select_runs([*old, *new])
    endpoint = comparisons.get_endpoint_definition(difference.metric)
    reasons: dict[str | None, str] = {}
    parts = {complete_metric_key(part.key, comparisons.runs.logged) for part in endpoint.part_endpoints}
    logged_as = {original for original, minrl_name in comparisons.runs.declared.names.items() if minrl_name in parts}
    benchmarks = find_other_benchmarks(parts | logged_as, comparisons.runs.logged)
    for key in comparisons.runs.logged:
        is_benchmark = key in benchmarks and difference.metric not in comparisons.benchmarks.values()
        if is_benchmark or _TRAINING_METRIC.fullmatch(key):
            status = find_endpoint_statuses(histories, get_endpoint(METRIC_PREFIX + key))
            failing_statuses = [CompletionStatus.ended_early, CompletionStatus.diverged]
            if is_benchmark and all(status[run] is CompletionStatus.complete for run in old):
                failing_statuses.append(CompletionStatus.no_value)
            reasons |= {run: f"{key} is missing or ends early" for run in new if status[run] in failing_statuses}
    return reasons


def find_other_benchmarks(metrics: Iterable[str], logged: Iterable[str]) -> list[str]:
    """The logged metrics whose names end like one of these: ``aime/acc`` for ``math/acc``."""
    kinds = {key.rpartition("/")[2] for key in metrics}
    return [key for key in logged if "/" in key and key.rpartition("/")[2] in kinds]


def _find_runs_without_final_eval(
    comparisons: Comparisons, difference: PairedDifference, metric: str
) -> set[str | None]:
    """New runs that lack a final evaluation which they should have. Without it, another measure would be tested."""
    of, against = difference.of, difference.against
    if (
        comparisons.resolve_endpoint(metric) != "score"
        or comparisons.resolve_endpoint(metric, against) not in FINAL_EVAL_ENDPOINTS
    ):
        return set()
    final = [run for run in comparisons.try_compare(of, against, "final_score").accounts if run.run_id]
    has_final_by_run = {run.run_id: run.condition is CompletionStatus.complete for run in final if run.variant == of}
    table = comparisons.runs.runs
    planned = table[table["variant"] == of].get("evaluation.final_k")
    is_due = any(has_final_by_run.values()) or (planned is not None and planned.notna().any())
    return {run for run, has_final in has_final_by_run.items() if is_due and not has_final}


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
    result = RequirementResult(requirement, difference, GateOutcome.undecided)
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


def _with_seed_forecasts(result: RequirementResult, num_requirements: int, seconds: float | None) -> RequirementResult:
    """Adds `chances`, with the power to reach a decision on an unchanged trainer. seconds: as in
    `forecast_new_seeds`.
    """
    estimate, requirement = result.difference.estimate, result.requirement
    if estimate is None or result.answer is not GateOutcome.undecided or result.doubt or result.difference.untested:
        return result
    adds = result.difference.is_tested and is_interim_look(estimate, result.difference.n)
    # If the requirement asks for a gain, an unchanged trainer shows its opposite.
    wants_gain = requirement.margin > 0 if requirement.at_least else requirement.margin < 0
    options = forecast_new_seeds(
        result.difference, seconds, requirement.margin, ALPHA / num_requirements if wants_gain else ALPHA, adds
    )
    return replace(result, chances=options, adds=adds)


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


def format_requirement_result(result: RequirementResult) -> list[str]:
    """The answer, then its limits and what to do."""
    difference = result.difference
    margin = result.requirement.margin
    of = difference.of
    against = difference.against
    heading = f"{result.requirement}{difference.budget.at_equal}"
    texts: list[str] = []
    for reason, details in _describe_failures(result):
        texts.append(f"Also, {reason}" if texts else f"{heading}: failed, because {reason}")
        texts += [f"  {line}" for line in details]
    if texts:
        return texts
    size = f"{of} - {against} = {format_in_metric_scale(difference, difference.effect)} {difference.unit}".rstrip()
    interval = (
        f"95% interval {format_confidence_interval(difference)}"
        if difference.is_tested
        else format_fallback_interval(difference)
    )
    is_paired = difference.method is ComparisonMethod.paired
    runs = pluralize(difference.n, "seed") if is_paired else "{} and {} runs".format(*difference.counts)
    if difference.until is not None:
        runs += f", up to step {difference.until}"
    texts = [f"{heading}: {_describe_outcome(result)} ({', '.join(filter(None, (size, interval, runs)))})"]
    if result.answer is GateOutcome.undecided and result.alarm is not None:
        side = "below" if result.requirement.at_least else "above"
        alarm = format_in_metric_scale(difference, result.alarm)
        texts.append(f"  Fewer than {MIN_UNITS} runs cannot pass. The alarm is raised {side} {alarm}.")
    if step := suggest_gate_next_step(result):
        texts.append(f"  Next: {step.text}")
    elif difference.is_tested and difference.low < margin < difference.high:
        texts.append(f"  The test is one-sided, so it can decide although the two-sided interval includes {margin:g}.")
    return [*texts, *(f"  warning: {line}" for line in list_requirement_warnings(result))]


def _describe_failures(result: RequirementResult) -> Iterator[tuple[str, Sequence[str]]]:
    """Every reason why the requirement fails without a test, with its details."""
    difference = result.difference
    of = difference.of
    if result.flaws:
        details = list(result.flaws)
        if any(run.condition is CompletionStatus.not_run for run in _list_new_runs(difference)):
            details.append(f"If {of} is meant to have fewer runs than {difference.against}, give --expect-runs.")
        yield f"runs of {of} are not complete", details
    if result.collapses:
        yield f"runs of {of} have collapsed", result.collapses
    if failure := merge_failed_conditions(
        condition for condition in difference.conditions if condition.name != ALL_RUNS
    ):
        yield f"{failure}.", ()


def _describe_outcome(result: RequirementResult) -> str:
    if result.alarm is not None:
        return "alarm" if result.answer is GateOutcome.opposite else "undecided, no alarm"
    if result.doubt is not None:
        return f"undecided, because it depends on {' and on '.join(result.all_doubts)}"
    return "the opposite is shown" if result.answer is GateOutcome.opposite else result.answer.name


def list_requirement_warnings(result: RequirementResult) -> list[str]:
    """Whether the margin is too small for the spread of the baseline, and whether a run may be missing."""
    difference = result.difference
    fit = result.fit
    texts = list(result.cautions)
    of, against = difference.of, difference.against
    if fit is not None and fit.is_too_small:
        sd, margin, noticed = (
            format_in_metric_scale(difference, value, 3, "") for value in (fit.sd, fit.margin, fit.detectable_loss)
        )
        if difference.is_tested:
            effect = f"an unchanged trainer passes only {fit.passing:.0%} of such jobs"
            remedy = f"A margin of {margin} would let {TARGET_POWER:.0%} pass"
        else:
            effect = f"only a regression of {noticed} raises the alarm in {TARGET_POWER:.0%} of such jobs"
            remedy = "More runs detect smaller regressions"
        texts.append(f"the margin is small for the spread of {against} (standard deviation {sd}): {effect}. {remedy}.")
    if not result.is_counted and not result.flaws and difference.counts[0] < difference.counts[1]:
        runs = pluralize(difference.counts[0], "run")
        texts.append(f"{of} has {runs}. A run that crashed without a log is noticed only with --expect-runs.")
    return texts


def suggest_gate_next_step(result: RequirementResult) -> NextStep | None:
    """Suggests what to do about a requirement; None if a test has decided it."""
    difference = result.difference
    if result.flaws:
        return NextStep(NextStepKind.inspect, f"find out why runs of {difference.of} are not complete.")
    if result.collapses:
        return NextStep(NextStepKind.inspect, f"find out why runs of {difference.of} collapsed.")
    if difference.failure is not None:
        return NextStep(NextStepKind.evaluate, f"{difference.failure.remedy}.")
    if result.answer is not GateOutcome.undecided:
        remedy = f"look at the runs of {difference.of}, and repeat them."
        return None if difference.is_tested else NextStep(NextStepKind.inspect, remedy)
    if result.doubt is not None:
        return NextStep(NextStepKind.inspect, f"the answer depends on {result.doubt}: {result.doubt.remedy}.")
    if not difference.is_tested:
        return NextStep(NextStepKind.repeat, describe_needed_repeats(difference), result.chances)
    if not result.chances or difference.estimate is None:
        return NextStep(NextStepKind.repeat, "the differences are all equal, so a decision needs 5 seeds and a margin.")
    largest = result.chances[-1]
    forecast_text = describe_largest_forecast(
        difference, result.chances, f"{'more' if result.adds else 'new'} seeds of both"
    )
    if largest.chance < MIN_USEFUL_POWER:
        return NextStep(
            NextStepKind.stop, f"report the interval: {forecast_text}, too wide for this margin.", result.chances
        )
    if not result.adds and not narrows_interval(
        design_follow_up(difference.estimate, largest.seeds), difference.estimate
    ):
        return NextStep(NextStepKind.stop, f"report the interval: {forecast_text}.", result.chances)
    return NextStep(
        NextStepKind.new_seeds,
        f"{forecast_text}." if result.adds else f"{forecast_text}. {TEST_SEPARATELY}",
        result.chances,
    )
