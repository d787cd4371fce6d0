"""Finds the runs that would add most to a comparison, and what new seeds would give."""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum

import numpy as np

from minrl.analysis.compare.best_value_notes import advise_wider_axes
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.difference import PairedDifference
from minrl.analysis.compare.estimator import ComparisonMethod, is_interim_look
from minrl.analysis.compare.more_seeds import (
    SeedForecast,
    describe_largest_forecast,
    design_follow_up,
    forecast_new_seeds,
    narrows_interval,
)
from minrl.analysis.compare.percentage_points import percentage_point_size
from minrl.analysis.compare.ranking import AdjustedDifference
from minrl.analysis.measures.statuses import FAILED_STATUSES, PENDING_STATUSES
from minrl.analysis.runs.untrained import UNTRAINED_VARIANT
from minrl.analysis.statistics.means import MIN_UNITS
from minrl.core.values import pluralize

TEST_SEPARATELY = "Test them alone, with --only-seeds."


class NextStepKind(StrEnum):
    """The kinds of next steps, with the most urgent first.

    finish: planned runs are left. extend: a best value is at the edge of its axis.
    inspect: runs have failed or collapsed. evaluate: a condition fails.
    repeat: there are too few runs for a test. new_seeds: ten would add precision. stop: they would add too little.
    """

    finish = "finish"
    extend = "extend"
    inspect = "inspect"
    evaluate = "evaluate"
    repeat = "repeat"
    new_seeds = "new_seeds"
    stop = "stop"


@dataclass(frozen=True)
class NextStep:
    action: NextStepKind
    text: str
    chances: tuple[SeedForecast, ...] = ()


def suggest_next_step(ranked: AdjustedDifference, seconds: float | None = None) -> NextStep | None:
    """What would decide this difference; None if it is decided, or cannot be compared. seconds: as in
    `forecast_new_seeds`.
    """
    difference = ranked.difference
    of, against = difference.names
    if any(run.condition in PENDING_STATUSES for run in difference.accounts):
        return NextStep(NextStepKind.finish, f"finish the planned runs of {of} and {against}.")
    if ranked.is_clear or difference.estimate is None:
        return None
    if difference.failure is not None:
        return NextStep(NextStepKind.evaluate, f"{difference.failure.remedy}.")
    if (failed_variants := _format_failed_variants(difference)) and (
        difference.is_tested or difference.method is ComparisonMethod.repeats
    ):
        return NextStep(
            NextStepKind.inspect, f"find out why runs of {failed_variants} failed or collapsed, before you add seeds."
        )
    if ranked.is_in_doubt and (doubt := difference.doubt) is not None:
        return NextStep(NextStepKind.inspect, f"the difference of {of} depends on {doubt}: {doubt.remedy}.")
    if difference.is_tested and is_interim_look(difference.estimate, difference.n):
        return NextStep(NextStepKind.finish, "continue the sweep to its next planned look.")
    forecasts = forecast_new_seeds(difference, seconds)
    if not difference.is_tested:
        return NextStep(NextStepKind.repeat, describe_needed_repeats(difference), forecasts)
    if not forecasts:
        return NextStep(NextStepKind.inspect, f"check that the seed changes the runs of {of}: they do not vary.")
    if percentage_point_size(difference) is not None and 2 * difference.half_width <= forecasts[-1].difference:
        return NextStep(NextStepKind.stop, f"report the interval of {of}: it is already narrow.", forecasts)
    if narrows_interval(design_follow_up(difference.estimate, forecasts[-1].seeds), difference.estimate):
        sides = {difference.of: of, difference.against: against}
        trained = [name for side, name in sides.items() if side != UNTRAINED_VARIANT]
        sentence = describe_largest_forecast(difference, forecasts, f"new seeds of {' and '.join(trained)}")
        return NextStep(NextStepKind.new_seeds, f"{sentence}. {TEST_SEPARATELY}", forecasts)
    sentence = describe_largest_forecast(difference, forecasts, "new seeds")
    return NextStep(NextStepKind.stop, f"report the interval of {of}: {sentence}.", forecasts)


def _format_failed_variants(difference: PairedDifference) -> str:
    variants = (run.variant for run in difference.accounts if run.collapse or run.condition in FAILED_STATUSES)
    return " and ".join(difference.display_names.name_variants(dict.fromkeys(variants)))


def describe_needed_repeats(difference: PairedDifference) -> str:
    """A sentence on which runs to add to a comparison that has too few for a test."""
    num_runs, num_baseline_runs = difference.counts
    of, against = difference.names
    is_baseline_trained = not any(run.is_untrained for run in difference.accounts if run.variant == difference.against)
    if min(num_runs, num_baseline_runs) >= MIN_UNITS:
        return f"run {of} and {against} on the same base models."
    if num_baseline_runs < MIN_UNITS and is_baseline_trained:
        gain = "gives a test" if num_runs >= MIN_UNITS else "shows how much runs differ by chance, for all variants"
        times = _format_repeat_count(MIN_UNITS - num_baseline_runs)
        return f"repeat the baseline {against} {times} with other seeds. This {gain}."
    return f"repeat {of} {_format_repeat_count(MIN_UNITS - num_runs)} with other seeds. This gives a test."


def _format_repeat_count(number: int) -> str:
    return {1: "once", 2: "twice"}.get(number, pluralize(number, "time"))


def choose_most_urgent_step(comparisons: Comparisons, ranked: Sequence[AdjustedDifference]) -> NextStep | None:
    """The most urgent kind of step, for the variant with the largest gain. A control only needs to finish."""
    steps = []
    for result in ranked:
        difference = result.difference
        step = suggest_next_step(result, comparisons.seconds_per_seed(*difference.sides[0], *difference.sides[1]))
        if step and (not result.is_control or step.action is NextStepKind.finish):
            gain = np.nan_to_num(difference.effect) * (difference.direction or 1)
            steps.append(((list(NextStepKind).index(step.action), -gain), step))
    if comparisons.best is not None and (advice := advise_wider_axes(comparisons.best, comparisons.runs)):
        steps.append(((list(NextStepKind).index(NextStepKind.extend), 0.0), NextStep(NextStepKind.extend, advice)))
    return min(steps, key=lambda candidate: candidate[0])[1] if steps else None


def format_next_step_lines(comparisons: Comparisons, ranked: Sequence[AdjustedDifference]) -> list[str]:
    """The line with the next step, if there is one."""
    step = choose_most_urgent_step(comparisons, ranked)
    return [f"Next: {step.text}"] if step else []
