"""Describes the result of a requirement: its answer, its warnings, and the next step."""

from collections.abc import Iterator, Sequence

from minrl.analysis.compare.advice import NextStep, NextStepKind, suggest_more_runs
from minrl.analysis.compare.conditions import ALL_RUNS, merge_failed_conditions
from minrl.analysis.compare.difference import (
    format_confidence_interval,
    format_fallback_interval,
    format_in_metric_scale,
)
from minrl.analysis.compare.estimator import ComparisonMethod
from minrl.analysis.measures.statuses import CompletionStatus
from minrl.analysis.statistics.means import ALPHA, MIN_UNITS
from minrl.analysis.statistics.power import TARGET_POWER
from minrl.core.values import pluralize
from minrl.extras.gate.new_runs import list_new_runs
from minrl.extras.gate.requirements import GateOutcome, RequirementResult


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
        if any(run.condition is CompletionStatus.not_run for run in list_new_runs(difference)):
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
    margin = result.requirement.margin
    # If the requirement asks for a gain, an unchanged trainer shows its opposite.
    wants_gain = margin > 0 if result.requirement.at_least else margin < 0
    return suggest_more_runs(difference, result.supply, margin, ALPHA / (result.num_requirements if wants_gain else 1))
