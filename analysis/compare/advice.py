"""Finds the runs that would add most to a comparison, and what new seeds would give."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import partial

import numpy as np

from minrl.analysis.compare.best_value_notes import advise_wider_axes
from minrl.analysis.compare.comparisons import Comparisons, select_best_runs
from minrl.analysis.compare.difference import PairedDifference
from minrl.analysis.compare.estimator import ComparisonMethod, is_interim_look
from minrl.analysis.compare.more_seeds import (
    MIN_USEFUL_POWER,
    SeedAdvice,
    SeedForecast,
    SeedQuestion,
    advise_seeds,
    can_pool_new_seeds,
    choose_next_seeds,
    describe_seed_forecasts,
    format_plus_minus,
    has_variance_estimate,
)
from minrl.analysis.compare.percentage_points import format_in_points, get_display_unit, percentage_point_size
from minrl.analysis.compare.ranking import AdjustedDifference
from minrl.analysis.compare.selection import select_compared_runs
from minrl.analysis.measures.cost import estimate_training_seconds
from minrl.analysis.measures.statuses import FAILED_STATUSES, PENDING_STATUSES
from minrl.analysis.runs import Runs
from minrl.analysis.runs.searches import list_searches
from minrl.analysis.runs.untrained import UNTRAINED_VARIANT
from minrl.analysis.statistics.means import ALPHA, MIN_UNITS, MeanEstimate, as_float
from minrl.core.values import pluralize

DEFAULT_EFFECT_POINTS = 2  # without a margin, the power for an accuracy is that at this difference


class NextStepKind(StrEnum):
    """The kinds of next steps, with the most urgent first.

    finish: planned runs are left. extend: a best value is at the edge of its axis.
    inspect: runs have failed or collapsed. evaluate: a condition fails.
    repeat: there are too few runs for a test. new_seeds: more would add precision. stop: they would add too little.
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


@dataclass(frozen=True)
class SeedSupply:
    """How a comparison gets more seeds.

    seconds: the time of one; None if it is not known. sweep: the one to add them to, if its seeds can be kept.
    """

    seconds: float | None = None
    sweep: Runs | None = None


UNKNOWN_SUPPLY = SeedSupply()


def find_seed_supply(comparisons: Comparisons, difference: PairedDifference) -> SeedSupply:
    """A sweep trains an added seed for all of its variants. Seeds that are tested alone need only the compared ones."""
    trained = [name for side in difference.sides for name in side if name != UNTRAINED_VARIANT]
    sources = [source for source in comparisons.sources if not set(trained).isdisjoint(source.variants)]
    if difference.is_tested and len(sources) == 1 and can_pool_new_seeds(sweep := sources[0]):
        return SeedSupply(sweep.cached(SeedSupply, partial(_time_sweep, sweep)) or None, sweep)
    seconds = [
        comparisons.runs.cached((SeedSupply, name), partial(_time_variant, comparisons, name)) for name in trained
    ]
    return SeedSupply(sum(seconds) if all(seconds) else None)


def _time_sweep(sweep: Runs) -> float:
    """A search trains an added seed only at the best values."""
    among = select_best_runs(sweep).read_column("run_id") if list_searches(sweep) else ()
    return estimate_training_seconds(sweep, None, among)


def _time_variant(comparisons: Comparisons, variant: str) -> float:
    source = next((source for source in comparisons.sources if variant in source.variants), None)
    run_ids = select_compared_runs(comparisons.runs, [variant], ()).run_ids
    return 0.0 if source is None else estimate_training_seconds(source, [variant], run_ids)


def suggest_next_step(ranked: AdjustedDifference, supply: SeedSupply = UNKNOWN_SUPPLY) -> NextStep | None:
    """What would decide this difference; None if it is decided, or cannot be compared."""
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
    return _suggest_fresh_seeds(ranked, supply) or suggest_more_runs(difference, supply)


def _suggest_fresh_seeds(ranked: AdjustedDifference, supply: SeedSupply) -> NextStep | None:
    """After earlier tries, new seeds are tested alone. They have had no part in the choice, and need no correction."""
    difference, estimate = ranked.difference, ranked.difference.estimate
    if not (difference.num_tries and difference.is_tested and supply.sweep and estimate):
        return None
    if not has_variance_estimate(estimate) or is_interim_look(estimate, difference.n):
        return None
    question = replace(_ask_for_seeds(difference, estimate), alpha_now=ALPHA / 2 / ranked.num_tests)
    advice = advise_seeds(question, pooled=False, seconds=supply.seconds)
    if advice.seeds is None:
        return None
    seeds = choose_next_seeds(supply.sweep, advice.seeds)
    span = f"{seeds[0]}-{seeds[-1]}"
    text = (
        f"{_describe_forecast(difference, advice.shown)}, and need no correction for earlier tries. "
        f"Run the sweep with --add-seeds {span}, and compare with --only-seeds {span}."
    )
    return NextStep(NextStepKind.new_seeds, text, advice.options)


def suggest_more_runs(
    difference: PairedDifference, supply: SeedSupply, margin: float | None = None, alpha: float = ALPHA / 2
) -> NextStep:
    """The runs to add to an undecided comparison, or that it is time to stop.

    margin: that of a requirement. alpha: the level of its one-sided test.
    """
    estimate, of = difference.estimate, difference.names[0]
    if estimate is not None and difference.is_tested and is_interim_look(estimate, difference.n):
        return NextStep(NextStepKind.finish, "continue the sweep to its next planned look.")
    advice = advise_on_difference(difference, supply, margin, alpha)
    if not difference.is_tested:
        return NextStep(NextStepKind.repeat, _describe_needed_repeats(difference), advice.options if advice else ())
    if advice is None and margin is not None:
        return NextStep(NextStepKind.repeat, "the differences are all equal, so a decision needs 5 seeds and a margin.")
    if advice is None:
        return NextStep(NextStepKind.inspect, f"check that the seed changes the runs of {of}: they do not vary.")
    shown = advice.shown
    if margin is None and percentage_point_size(difference) and 2 * difference.half_width <= shown.difference:
        return NextStep(NextStepKind.stop, f"report the interval of {of}: it is already narrow.", advice.options)
    if advice.seeds is None:
        limit = ", too wide for this margin" if margin is not None and shown.chance < MIN_USEFUL_POWER else ""
        text = f"report the interval of {of}: {_describe_forecast(difference, shown)}{limit}."
        return NextStep(NextStepKind.stop, text, advice.options)
    if supply.sweep is not None:
        seeds = choose_next_seeds(supply.sweep, advice.seeds)
        text = f"{_describe_forecast(difference, shown)}. Run the sweep with --add-seeds {seeds[0]}-{seeds[-1]}."
    else:
        sides = zip((difference.of, difference.against), difference.names, strict=True)
        trained = " and ".join(name for side, name in sides if side != UNTRAINED_VARIANT)
        text = f"{_describe_forecast(difference, shown, f' of {trained}')}. Test them alone, with --only-seeds."
    return NextStep(NextStepKind.new_seeds, text, advice.options)


def advise_on_difference(
    difference: PairedDifference,
    supply: SeedSupply = UNKNOWN_SUPPLY,
    margin: float | None = None,
    alpha: float = ALPHA / 2,
) -> SeedAdvice | None:
    """`advise_seeds` for a difference; None if its spread is not known.

    The power is computed at the difference `margin`. Without one, it is `DEFAULT_EFFECT_POINTS` for an accuracy, and
    otherwise the standard deviation of a pair's difference. Any narrower interval is then worth its seeds.
    """
    estimate = difference.estimate
    if estimate is None or not has_variance_estimate(estimate):
        return None
    return advise_seeds(_ask_for_seeds(difference, estimate, margin, alpha), supply.sweep is not None, supply.seconds)


def _ask_for_seeds(
    difference: PairedDifference, estimate: MeanEstimate, margin: float | None = None, alpha: float = ALPHA / 2
) -> SeedQuestion:
    point_size = percentage_point_size(difference)
    size = abs(margin or 0) or (as_float(estimate.sd) if point_size is None else DEFAULT_EFFECT_POINTS * point_size)
    return SeedQuestion(estimate, size, alpha, min_power=0.0 if margin is None else MIN_USEFUL_POWER)


def _describe_forecast(difference: PairedDifference, option: SeedForecast, of_variants: str = "") -> str:
    formatted = format_in_points(difference, option.half_width, "")
    width = format_plus_minus(option.half_width, formatted, get_display_unit(difference))
    return describe_seed_forecasts([option], [width], f"{'more' if option.pooled else 'new'} seeds{of_variants}")


def _format_failed_variants(difference: PairedDifference) -> str:
    variants = (run.variant for run in difference.accounts if run.collapse or run.condition in FAILED_STATUSES)
    return " and ".join(difference.display_names.name_variants(dict.fromkeys(variants)))


def _describe_needed_repeats(difference: PairedDifference) -> str:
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
        step = suggest_next_step(result, find_seed_supply(comparisons, difference))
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
