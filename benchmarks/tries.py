"""Simulates a user who tries several ideas on the same seeds, and keeps the best one.

    python -m benchmarks.tries [--studies 40000]

A run's score is its idea's true lead, plus Gaussian noise with a standard deviation of 1. The test and the correction
are minrl's own functions. Each former idea is one try, whether it was a variant or an edit.
tests/sweeps/changing/test_tries.py shows that real sweeps count them in this way.
"""

import argparse
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from minrl.analysis.statistics.holm import holm_adjust
from minrl.analysis.statistics.means import ALPHA, Array, estimate_mean
from minrl.core.text_table import align_columns

SEEDS = (3, 5, 10)
MAX_IDEAS = 8
type Indices = NDArray[np.intp]
GAIN = 2.0  # of the one useful idea, for the power


class Rates(NamedTuple):
    """The shares of studies whose last verdict is wrong, or finds the useful idea.

    fresh: the best idea is tested on as many new seeds. stopping: the user stops at the first "better".
    """

    uncorrected: float
    corrected: float
    fresh: float
    stopping: float


def compute_p_values(differences: Array) -> tuple[Array, Array]:
    """The mean and the two-sided p of differences [..., seeds]."""
    estimate = estimate_mean(differences)
    return estimate.mean, np.minimum(1.0, 2 * np.minimum(estimate.p_value_above(), estimate.p_value_below()))


def correct_for_tries(p: Array, num_tries: int) -> Array:
    """The p of the only row that is left [studies]."""
    return np.asarray(holm_adjust(np.stack([p, *[np.ones_like(p)] * num_tries]))[0])


def simulate_users(rng: np.random.Generator, studies: int, seeds: int, ideas: int, gain: float) -> Rates:
    """With a `gain`, the last idea has it, and only "better" for this one counts. Otherwise each verdict is wrong.

    The user keeps the idea with the strongest evidence for a lead, which is the worst case for the error rate.
    """
    leads = np.array([*[0.0] * (ideas - 1), gain])
    differences = leads[:, None, None] + rng.standard_normal((ideas, studies, seeds))
    means, p = compute_p_values(differences - rng.standard_normal((studies, seeds)))
    best = (np.sign(means) * (1 - p)).argmax(axis=0)

    def count(kept: Indices, mean: Array, p_value: Array) -> float:
        is_counted = (kept == ideas - 1) & (mean > 0) if gain else True
        return float(np.mean((p_value < ALPHA) & is_counted))

    def select(values: Array, kept: Indices) -> Array:
        return np.asarray(np.take_along_axis(values, kept[None], axis=0)[0])

    mean, last = select(means, best), correct_for_tries(select(p, best), ideas - 1)
    fresh = compute_p_values(leads[best, None] + np.sqrt(2) * rng.standard_normal((studies, seeds)))
    so_far = np.stack([correct_for_tries(row, index) for index, row in enumerate(p)])
    is_better = (so_far < ALPHA) & (means > 0)
    has_stopped, first = is_better.any(axis=0), is_better.argmax(axis=0)
    kept = np.where(has_stopped, first, best)
    stopping = count(kept, select(means, kept), np.where(has_stopped, select(so_far, first), last))
    return Rates(count(best, mean, select(p, best)), count(best, mean, last), count(best, *fresh), stopping)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--studies", type=int, default=40_000)
    studies, rng = parser.parse_args().studies, np.random.default_rng(0)
    rows = [["seeds", "ideas", *(f"{kind}, {name}" for kind in ("wrong", "power") for name in Rates._fields)]]
    for seeds in SEEDS:
        for ideas in range(1, MAX_IDEAS + 1):
            rates = [rate for gain in (0.0, GAIN) for rate in simulate_users(rng, studies, seeds, ideas, gain)]
            rows.append([str(seeds), str(ideas), *(f"{rate:.1%}" for rate in rates)])
    print("\n".join(align_columns(rows, "r" * len(rows[0]))))


if __name__ == "__main__":
    main()
