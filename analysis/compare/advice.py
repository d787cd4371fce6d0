"""Finds the runs that would add most to a comparison, and the chance that a few more seeds decide it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import StrEnum

import numpy as np
from numpy.typing import NDArray

from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.difference import PairedDifference, written
from minrl.analysis.compare.estimator import Method, is_interim
from minrl.analysis.compare.ranking import Ranked
from minrl.analysis.measures.numbers import percent
from minrl.analysis.measures.statuses import FAILED, Status
from minrl.analysis.statistics.forecast import MORE, WORTH, new_studies
from minrl.analysis.statistics.means import ALPHA, LEAST, Estimate
from minrl.core.durations import rough_duration
from minrl.core.values import plural


class Action(StrEnum):
    """The kinds of next steps, with the most urgent first.

    finish: planned runs are left. inspect: runs have failed or collapsed. evaluate: a condition fails.
    repeat: there are too few runs for a test. new_seeds: they would probably decide. stop: ten probably would not.
    """

    finish = "finish"
    inspect = "inspect"
    evaluate = "evaluate"
    repeat = "repeat"
    new_seeds = "new_seeds"
    stop = "stop"


@dataclass(frozen=True)
class Chance:
    """The probability that this many new seeds of both variants decide, and their time; None if it is not known."""

    seeds: int
    chance: float
    seconds: float | None = None


@dataclass(frozen=True)
class NextStep:
    action: Action
    text: str
    chances: tuple[Chance, ...] = ()


def chances(
    found: Estimate, decides: Callable[[Estimate], NDArray[np.bool_]], seconds: float | None, pooled: bool = False
) -> tuple[Chance, ...]:
    """For each number of `MORE` seeds. seconds: of one seed of both variants. Empty if the spread is not known."""
    if found.df < LEAST - 1 or not found.se:
        return ()
    return tuple(
        Chance(more, float(decides(new_studies(found, more, pooled)).mean()), seconds * more if seconds else None)
        for more in MORE
    )


def has_star(found: Estimate) -> NDArray[np.bool_]:
    return np.asarray(2 * np.minimum(found.above(), found.below()) < ALPHA)


def as_text(found: Sequence[Chance]) -> str:
    """``3 seeds 21% (2 h), 5 seeds 38% (3 h), 10 seeds 57% (6 h)``."""
    return ", ".join(
        f"{each.seeds} seeds {percent(each.chance)}" + (f" ({rough_duration(each.seconds)})" if each.seconds else "")
        for each in found
    )


def next_step(ranked: Ranked, seconds: float | None = None) -> NextStep | None:
    """What would decide this difference; None if it is decided, or cannot be compared."""
    found = ranked.difference
    if any(run.condition in (Status.unfinished, Status.missing) for run in found.accounts):
        return NextStep(Action.finish, f"finish the planned runs of {found.of} and {found.against}.")
    if ranked.is_clear or found.found is None:
        return None
    if found.failure is not None:
        return NextStep(Action.evaluate, f"{found.failure.remedy}.")
    if (broken := _broken(found)) and (found.is_tested or found.method is Method.repeats):
        return NextStep(Action.inspect, f"find out why runs of {broken} failed or collapsed, before you add seeds.")
    if ranked.is_in_doubt and found.doubt is not None:
        return NextStep(Action.inspect, f"the difference of {found.of} depends on {found.doubt}: {found.doubt.remedy}.")
    if found.is_tested and is_interim(found.found, found.n):
        return NextStep(Action.finish, "continue the sweep to its next planned look.")
    odds = chances(found.found, has_star, seconds)
    if not found.is_tested:
        alone = f" Chance that new seeds of both show a difference on their own: {as_text(odds)}." if odds else ""
        return NextStep(Action.repeat, repeats_needed(found) + alone, odds)
    if not odds:
        return NextStep(Action.inspect, f"check that the seed changes the runs of {found.of}: they do not vary.")
    if odds[-1].chance >= WORTH:
        return NextStep(
            Action.new_seeds,
            f"run new seeds of {found.of} and {found.against}. Chance that they show a difference: {as_text(odds)}. "
            f"Test them on their own, with --of and --only-seeds.",
            odds,
        )
    low, high = (written(found, end, 3) for end in (found.low, found.high))
    return NextStep(
        Action.stop,
        f"new seeds of {found.of} would probably not show a difference: {as_text(odds)}. Its runs already exclude "
        f"differences below {low} and above {high}.",
        odds,
    )


def _broken(found: PairedDifference) -> str:
    variants = (run.variant for run in found.accounts if run.collapse or run.condition in FAILED)
    return " and ".join(dict.fromkeys(variants))


def repeats_needed(found: PairedDifference) -> str:
    """The runs that add most to a comparison without a test."""
    of, against = found.counts
    trained = not any(run.is_untrained for run in found.accounts if run.variant == found.against)
    if min(of, against) >= LEAST:
        return f"run {found.of} and {found.against} on the same base models."
    if against < LEAST and trained:
        gain = "gives a test" if of >= LEAST else "shows how much runs differ by chance, for all variants"
        return f"repeat the baseline {found.against} {_times(LEAST - against)} with other seeds. This {gain}."
    return f"repeat {found.of} {_times(LEAST - of)} with other seeds. This gives a test."


def _times(number: int) -> str:
    return {1: "once", 2: "twice"}.get(number, plural(number, "time"))


def most_useful(comparisons: Comparisons, ranked: Sequence[Ranked]) -> NextStep | None:
    """The most urgent kind of step, for the variant with the best chance, or else with the largest gain."""
    steps = []
    for each in ranked:
        found = each.difference
        if step := next_step(each, comparisons.seconds(*found.sides[0], *found.sides[1])):
            chance = step.chances[-1].chance if step.chances and found.is_tested else 0.0
            steps.append((([*Action].index(step.action), -chance, -np.nan_to_num(found.effect)), step))
    return min(steps, key=lambda each: each[0])[1] if steps else None


def closing_lines(comparisons: Comparisons, ranked: Sequence[Ranked]) -> list[str]:
    """The line with the next step, if there is one."""
    step = most_useful(comparisons, ranked)
    return [f"Next: {step.text}"] if step else []
