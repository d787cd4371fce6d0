"""Finds the runs that would add most to a comparison, and what new seeds would give."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum

import numpy as np

from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.difference import PairedDifference
from minrl.analysis.compare.estimator import Method, is_interim
from minrl.analysis.compare.more_seeds import NewSeeds, design, forecast, is_narrower, most_seeds
from minrl.analysis.compare.points import per_point
from minrl.analysis.compare.ranking import Ranked
from minrl.analysis.measures.statuses import FAILED, Status
from minrl.analysis.runs.untrained import UNTRAINED_VARIANT
from minrl.analysis.statistics.means import LEAST
from minrl.core.values import plural

ALONE = "Test them alone, with --only-seeds."


class Action(StrEnum):
    """The kinds of next steps, with the most urgent first.

    finish: planned runs are left. inspect: runs have failed or collapsed. evaluate: a condition fails.
    repeat: there are too few runs for a test. new_seeds: ten would add precision. stop: they would add too little.
    """

    finish = "finish"
    inspect = "inspect"
    evaluate = "evaluate"
    repeat = "repeat"
    new_seeds = "new_seeds"
    stop = "stop"


@dataclass(frozen=True)
class NextStep:
    action: Action
    text: str
    chances: tuple[NewSeeds, ...] = ()


def next_step(ranked: Ranked, seconds: float | None = None) -> NextStep | None:
    """What would decide this difference; None if it is decided, or cannot be compared. seconds: as in `forecast`."""
    difference = ranked.difference
    if any(run.condition in (Status.unfinished, Status.missing) for run in difference.accounts):
        return NextStep(Action.finish, f"finish the planned runs of {difference.of} and {difference.against}.")
    if ranked.is_clear or difference.estimate is None:
        return None
    if difference.failure is not None:
        return NextStep(Action.evaluate, f"{difference.failure.remedy}.")
    if (failed_variants := _failed_variants(difference)) and (
        difference.is_tested or difference.method is Method.repeats
    ):
        return NextStep(
            Action.inspect, f"find out why runs of {failed_variants} failed or collapsed, before you add seeds."
        )
    if ranked.is_in_doubt and (doubt := difference.doubt) is not None:
        return NextStep(Action.inspect, f"the difference of {difference.of} depends on {doubt}: {doubt.remedy}.")
    if difference.is_tested and is_interim(difference.estimate, difference.n):
        return NextStep(Action.finish, "continue the sweep to its next planned look.")
    forecasts = forecast(difference, seconds)
    if not difference.is_tested:
        return NextStep(Action.repeat, repeats_needed(difference), forecasts)
    if not forecasts:
        return NextStep(Action.inspect, f"check that the seed changes the runs of {difference.of}: they do not vary.")
    if per_point(difference) is not None and 2 * difference.half_width <= forecasts[-1].difference:
        return NextStep(Action.stop, f"report the interval of {difference.of}: it is already narrow.", forecasts)
    if is_narrower(design(difference.estimate, forecasts[-1].seeds), difference.estimate):
        trained = dict.fromkeys(name for name in (difference.of, difference.against) if name != UNTRAINED_VARIANT)
        sentence = most_seeds(difference, forecasts, f"new seeds of {' and '.join(trained)}")
        return NextStep(Action.new_seeds, f"{sentence}. {ALONE}", forecasts)
    sentence = most_seeds(difference, forecasts, "new seeds")
    return NextStep(Action.stop, f"report the interval of {difference.of}: {sentence}.", forecasts)


def _failed_variants(difference: PairedDifference) -> str:
    variants = (run.variant for run in difference.accounts if run.collapse or run.condition in FAILED)
    return " and ".join(dict.fromkeys(variants))


def repeats_needed(difference: PairedDifference) -> str:
    """A sentence on which runs to add to a comparison that has too few for a test."""
    num_runs, num_baseline_runs = difference.counts
    is_baseline_trained = not any(run.is_untrained for run in difference.accounts if run.variant == difference.against)
    if min(num_runs, num_baseline_runs) >= LEAST:
        return f"run {difference.of} and {difference.against} on the same base models."
    if num_baseline_runs < LEAST and is_baseline_trained:
        gain = "gives a test" if num_runs >= LEAST else "shows how much runs differ by chance, for all variants"
        times = _times(LEAST - num_baseline_runs)
        return f"repeat the baseline {difference.against} {times} with other seeds. This {gain}."
    return f"repeat {difference.of} {_times(LEAST - num_runs)} with other seeds. This gives a test."


def _times(number: int) -> str:
    return {1: "once", 2: "twice"}.get(number, plural(number, "time"))


def most_useful(comparisons: Comparisons, ranked: Sequence[Ranked]) -> NextStep | None:
    """The most urgent kind of step, for the variant with the largest gain."""
    steps = []
    for result in ranked:
        difference = result.difference
        if step := next_step(result, comparisons.seconds_per_seed(*difference.sides[0], *difference.sides[1])):
            gain = np.nan_to_num(difference.effect) * (difference.direction or 1)
            steps.append(((list(Action).index(step.action), -gain), step))
    return min(steps, key=lambda candidate: candidate[0])[1] if steps else None


def closing_lines(comparisons: Comparisons, ranked: Sequence[Ranked]) -> list[str]:
    """The line with the next step, if there is one."""
    step = most_useful(comparisons, ranked)
    return [f"Next: {step.text}"] if step else []
