"""Simulates the test of two variants at their best values: its false verdicts, and its power.

    python -m benchmarks.best_values [--studies 10000]

A run's score is its method's curve at its value, plus Gaussian noise with a standard deviation of 1. The curves of
equal methods have the same highest point. The test is minrl's: `estimate_mean`, checked with `estimate_choice_bias`.
"""

import argparse
import itertools
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from minrl.analysis.statistics.best_of import estimate_choice_bias
from minrl.analysis.statistics.means import ALPHA, Array, MeanEstimate, SensitivityCheck, estimate_mean
from minrl.core.text_table import align_columns

SEEDS = (3, 4, 5, 7, 10)
CURVATURES = {"flat": 0.0, "gentle": 0.3, "peaked": 3.0}  # what one step from the best value loses
# Standard deviations of further noise: shared by all runs of a seed, and by those of a seed and variant.
NOISES = ((0.0, 0.0), (3.0, 0.0), (1.0, 1.0))
DESIGNS = ((3, 3), (5, 5), (7, 7), (7, 3), (3, 1), (5, 1), (7, 1))  # the numbers of values of both sides
GAIN = 2.0  # of the first side, for the power
CHUNK = 500  # studies at a time, to save memory


class Side(NamedTuple):
    """A variant's scores at its best value [studies, seeds], and the estimated bias of their mean [studies]."""

    scores: Array
    bias: Array


def simulate_side(
    rng: np.random.Generator, studies: int, seeds: int, values: int, curvature: float, shared: Array | float = 0.0
) -> Side:
    """shared: noise [studies, seeds] that the variant's runs have at all values."""
    curve = -curvature * (np.arange(values) - values // 2) ** 2
    scores = curve[:, None] + rng.standard_normal((studies, values, seeds)) + np.atleast_2d(shared)[:, None, :]
    best = scores[np.arange(studies), scores.mean(axis=-1).argmax(axis=-1)]
    chunks = (scores[start : start + CHUNK] for start in range(0, studies, CHUNK))
    return Side(best, np.concatenate(list(map(estimate_choice_bias, chunks))) if values > 1 else np.zeros(studies))


def estimate_lead(of: Side, against: Side, gain: float = 0.0) -> MeanEstimate:
    differences = of.scores - against.scores + gain
    without_luck = estimate_mean(differences - (of.bias - against.bias)[:, None])
    return replace(estimate_mean(differences), checks=(SensitivityCheck("luck", without_luck),))


def measure_verdict_rate(estimate: MeanEstimate) -> float:
    return float(np.mean(2 * np.minimum(estimate.p_value_above(), estimate.p_value_below()) < ALPHA))


def simulate_designs(studies: int, seeds: int, rng: np.random.Generator) -> dict[tuple[int, int], list[float]]:
    """For each design: the highest rates of false verdicts with and without the correction, and the power.

    The highest rates are over all pairs of curves, and all kinds of noise. The power is for two gentle curves without
    shared noise, with the better method on the side with more values, and then on the other.
    """
    results: dict[tuple[int, int], list[float]] = {design: [0.0] * 4 for design in DESIGNS}
    for by_seed, by_variant in NOISES:
        common = by_seed * rng.standard_normal((studies, seeds))
        sides = {}
        for index in (0, 1):
            shared = common + by_variant * rng.standard_normal((studies, seeds))
            for values, (curve, curvature) in itertools.product({each[index] for each in DESIGNS}, CURVATURES.items()):
                sides[index, values, curve] = simulate_side(rng, studies, seeds, values, curvature, shared)
        for design, curves in itertools.product(DESIGNS, itertools.product(CURVATURES, repeat=2)):
            of, against = (sides[index, design[index], curves[index]] for index in (0, 1))
            estimate, row = estimate_lead(of, against), results[design]
            row[0] = max(row[0], measure_verdict_rate(estimate))
            row[1] = max(row[1], measure_verdict_rate(estimate.unchecked))
            if curves == ("gentle", "gentle") and not by_seed:
                row[2:] = [measure_verdict_rate(estimate_lead(of, against, gain)) for gain in (GAIN, -GAIN)]
    return results


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--studies", type=int, default=10_000)
    studies, rng = parser.parse_args().studies, np.random.default_rng(0)
    rows = [["seeds", "values", "false verdicts", "uncorrected", "power, first better", "power, second better"]]
    for seeds in SEEDS:
        for design, rates in simulate_designs(studies, seeds, rng).items():
            rows.append([str(seeds), "{} and {}".format(*design), *(f"{rate:.1%}" for rate in rates)])
    print("\n".join(align_columns(rows, "rrrrrr")))


if __name__ == "__main__":
    main()
