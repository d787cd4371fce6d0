"""Simulates the comparison of two variants at their best values, with a full grid and with a search.

    python -m benchmarks.best_values [--studies 5000]

A run's score is its method's curve at its value, plus Gaussian noise with a standard deviation of 1. The curves of
equal methods have the same highest mean. The race, the choice and the test are minrl's own functions. The runs of a
seed share no noise. That would cancel, except that it would hide collapses from the race.
"""

import argparse
import itertools
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from minrl.analysis.statistics.best_of import compute_choice_means, estimate_luck
from minrl.analysis.statistics.means import Array, MeanEstimate, estimate_mean
from minrl.analysis.statistics.race import run_race
from minrl.core.text_table import align_columns

SEEDS = (3, 5, 10)
DESIGNS = ((3, 3), (5, 5), (7, 7), (7, 3), (3, 1), (5, 1), (7, 1))  # the numbers of listed values of both sides
NUM_FURTHER = 2  # values that a search may add at each end, as by default
GAIN = 2.0  # of the better method, for the power
COLLAPSE = 10.0  # what a collapsed run loses
NUM_PARTNERS = 10
CHUNK = 50  # studies at a time, which fit into a processor's cache


class Curve(NamedTuple):
    """How the score depends on the value.

    curvature: what one step from the peak loses.
    is_beyond: the peak is one or two steps above the listed values, and the grid has the further values, too.
    collapses: the share of all runs that collapse. collapses_above: that of the runs above the peak.
    """

    curvature: float
    is_beyond: bool = False
    collapses: float = 0.0
    collapses_above: float = 0.0


CURVES = {
    "flat": Curve(0.0),
    "gentle": Curve(0.25),
    "peaked": Curve(2.0),
    "beyond the edge": Curve(1.0, is_beyond=True),
    "collapses above": Curve(0.25, collapses_above=0.3),
    "collapses": Curve(0.25, collapses=0.1),
}


class Side(NamedTuple):
    """A variant's scores at its chosen value [studies, seeds], their luck [studies], and its mean number of trials."""

    scores: Array
    luck: Array
    num_trials: float


class Rates(NamedTuple):
    """Of one pair of sides. errors: verdicts on equal methods, and so intervals that miss any true lead.

    bias: the mean lead of equal methods.
    """

    errors: float
    bias: float
    power: float


def draw_scores(rng: np.random.Generator, studies: int, seeds: int, values: int, curve: Curve) -> Array:
    """[studies, values, seeds], with the further values at both ends. The highest true mean is 0."""
    steps = np.arange(-NUM_FURTHER, values + NUM_FURTHER)
    if values == 1:
        peak = np.zeros((studies, 1))
    elif curve.is_beyond:
        peak = rng.uniform(values - 0.5, values - 0.5 + NUM_FURTHER, (studies, 1))
    else:
        peak = rng.uniform(0.5, values - 1.5, (studies, 1))
    means = -curve.curvature * (steps - peak) ** 2
    means += COLLAPSE * curve.collapses - means.max(axis=-1, keepdims=True)
    shape = studies, len(steps), seeds
    risks = curve.collapses + curve.collapses_above * (steps > peak.round())
    return np.asarray(means[..., None] + rng.standard_normal(shape) - COLLAPSE * (rng.random(shape) < risks[..., None]))


def train_grid(scores: Array, has_further_values: bool = False) -> Side:
    trained = scores if has_further_values else scores[:, NUM_FURTHER:-NUM_FURTHER]
    return choose_value(trained, np.zeros(trained.shape[:2], dtype=bool))


def train_search(scores: Array) -> Side:
    """A variant with one value has no search."""
    return train_grid(scores) if scores.shape[1] == 1 + 2 * NUM_FURTHER else choose_value(*run_searches(scores))


def run_searches(scores: Array) -> tuple[Array, NDArray[np.bool_]]:
    """The scores with NaN for each trial that its search does not need, and which values it drops."""
    rows = range(scores.shape[1])
    listed = rows[NUM_FURTHER:-NUM_FURTHER]
    neighbours = [[other for other in (row - 1, row + 1) if other in rows] for row in rows]
    trained, is_dropped = np.full_like(scores, np.nan), np.zeros(scores.shape[:2], dtype=bool)
    for study, gains in enumerate(scores):
        race = run_race(gains, listed, neighbours)
        for row, num_seeds in race.num_seeds.items():
            trained[study, row, :num_seeds] = gains[row, :num_seeds]
        is_dropped[study, list(race.dropped)] = True
    return trained, is_dropped


def choose_value(trained: Array, is_dropped: NDArray[np.bool_]) -> Side:
    best = trained[np.arange(len(trained)), compute_choice_means(trained, is_dropped).argmax(axis=-1)]
    leads = best[:, None] - trained
    luck = [estimate_luck(leads[start : start + CHUNK]) for start in range(0, len(leads), CHUNK)]
    return Side(best, np.concatenate(luck), np.isfinite(trained).sum() / len(trained))


def estimate_lead(of: Side, against: Side, is_corrected: bool = True) -> MeanEstimate:
    estimate = estimate_mean(of.scores - against.scores)
    return estimate.without_luck(of.luck, against.luck) if is_corrected else estimate


def measure_rates(of: Side, against: Side, *, is_corrected: bool = True) -> Rates:
    """Each study of `of` meets several others of `against`, so both may be the same side.

    A true lead moves the interval and nothing else, and a verdict is an interval without 0.
    """
    rates = []
    for shift in range(1, 1 + NUM_PARTNERS):
        partners = Side(np.roll(against.scores, shift, axis=0), np.roll(against.luck, shift), against.num_trials)
        equal = estimate_lead(of, partners, is_corrected)
        low, high = equal.interval()
        power = np.mean([low + GAIN > 0, high - GAIN < 0])
        rates.append([np.mean((low > 0) | (high < 0)), equal.mean.mean(), power])
    return Rates(*np.mean(rates, axis=0).tolist())


class Result(NamedTuple):
    """One design, with a curve for each side. uncorrected: the grid without the allowance for luck."""

    seeds: int
    values: tuple[int, int]
    curves: tuple[str, str]
    grid: Rates
    search: Rates
    uncorrected: Rates
    trial_share: float


def simulate_designs(
    studies: int, seeds: int, rng: np.random.Generator, designs: Sequence[tuple[int, int]] = DESIGNS
) -> Iterator[Result]:
    """All pairs of curves. A method whose best value collapses meets only another such method."""
    grids, searches = {}, {}
    for values, name in itertools.product(sorted(set(itertools.chain(*designs))), CURVES):
        scores = draw_scores(rng, studies, seeds, values, CURVES[name])
        grids[values, name] = train_grid(scores, CURVES[name].is_beyond and values > 1)
        searches[values, name] = train_search(scores)
    for design, curves in itertools.product(designs, itertools.product(CURVES, CURVES)):
        if CURVES[curves[0]].collapses == CURVES[curves[1]].collapses:
            grid, search = ([sides[key] for key in zip(design, curves, strict=True)] for sides in (grids, searches))
            share = sum(side.num_trials for side in search) / sum(side.num_trials for side in grid)
            rates = measure_rates(*grid), measure_rates(*search), measure_rates(*grid, is_corrected=False)
            yield Result(seeds, design, curves, *rates, share)


def format_errors(results: Sequence[Result]) -> list[str]:
    """For each number of seeds, the worst of all designs and curves."""
    rows = [["seeds", "rule", "errors, equal numbers", "errors, unequal numbers", "bias", "power lost"]]
    for seeds, rule in itertools.product(SEEDS, ("grid", "search", "uncorrected")):
        own = [(result, getattr(result, rule)) for result in results if result.seeds == seeds]
        errors = [max(rates.errors for result, rates in own if len(set(result.values)) == size) for size in (1, 2)]
        bias = max(abs(rates.bias) for result, rates in own if "collapses" not in result.curves)
        lost = max(result.grid.power - rates.power for result, rates in own)
        rows.append([str(seeds), rule, *(f"{rate:.1%}" for rate in errors), f"{bias:.2f}", f"{lost:.1%}"])
    return align_columns(rows, "rlrrrr")


def format_power(results: Sequence[Result]) -> list[str]:
    """For five values, and the same curve on both sides."""
    rows = [["seeds", "curve", "power, grid", "power, search", "power, uncorrected", "trials of the search"]]
    for result in results:
        if result.values == (5, 5) and result.curves[0] == result.curves[1]:
            shares = result.grid.power, result.search.power, result.uncorrected.power, result.trial_share
            rows.append([str(result.seeds), result.curves[0], *(f"{share:.0%}" for share in shares)])
    return align_columns(rows, "rlrrrr")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--studies", type=int, default=5000)
    studies, rng = parser.parse_args().studies, np.random.default_rng(0)
    results = [result for seeds in SEEDS for result in simulate_designs(studies, seeds, rng)]
    print("\n".join([*format_errors(results), "", *format_power(results)]))


if __name__ == "__main__":
    main()
