"""Corrects p-values for several looks at a study.

If you add seeds until a test rejects, you find effects in many studies without one: five looks at 5% are wrong in about
14% of cases. Here the sizes at which a study may end are fixed in advance. A p-value becomes the probability that any
of these looks shows such a small one if there is no effect.

This is Pocock's group-sequential test (1977), with Student's t instead of the normal distribution. The joint
distribution over the looks depends only on their sizes, so it is simulated once.

Looks that nobody has planned get the same correction, for all looks so far. The earlier ones had a higher limit, so
the error rate of all together is above 5%, but it grows far more slowly.
"""

from dataclasses import dataclass
from functools import cache

import numpy as np
from numpy.typing import ArrayLike, NDArray
from scipy.special import stdtr

NUM_SIMULATIONS = 200_000
MIN_TAIL_COUNT = 400  # a share of the simulated studies is reliable only if it has at least this many


@dataclass(frozen=True)
class PlannedLooks:
    """The interim analyses of a group-sequential test.

    sizes: the planned numbers of units, ascending. A study of fixed size has at most one.
    taken: the numbers of units at all looks so far, if some were not planned. They change p-values, but no interval.
    num_lengths: at how many lengths of training the study was tested. It also changes only p-values.
    num_tries: how many versions of the comparison were tested, including this one. The same holds for it.
    """

    sizes: tuple[int, ...] = ()
    taken: tuple[int, ...] = ()
    num_lengths: int = 1
    num_tries: int = 1

    def adjust_p_values(self, p: ArrayLike) -> NDArray[np.float64]:
        """One-sided p-values, corrected for all looks. They are never smaller than before."""
        # How much the results of two lengths or versions have in common is unknown, so this is Bonferroni's bound.
        adjusted = self._adjust_for_sizes(np.asarray(p, dtype=np.float64))
        return np.minimum(1.0, self.num_lengths * self.num_tries * adjusted)

    def _adjust_for_sizes(self, raw: NDArray[np.float64]) -> NDArray[np.float64]:
        sizes = tuple(sorted({*self.sizes, *self.taken}))
        if len(sizes) < 2:
            return raw
        min_p_values = _simulate_min_p_values(sizes)
        share = np.searchsorted(min_p_values, raw, side="right") / len(min_p_values)
        # Too few simulated studies have such a small p. Use the sum over the looks, or the smallest reliable share if
        # lower.
        tail_bound = np.minimum(len(sizes) * raw, MIN_TAIL_COUNT / len(min_p_values))
        return np.maximum(raw, np.where(raw < min_p_values[MIN_TAIL_COUNT - 1], tail_bound, share))

    def nominal_confidence(self, level: float) -> float:
        """The coverage of one two-sided interval that lets the intervals of all looks hold together with
        `nominal_confidence`.
        """
        if len(self.sizes) < 2:
            return level
        return 1 - 2 * float(np.quantile(_simulate_min_p_values(self.sizes), (1 - level) / 2))

    def nominal_alpha(self, alpha: float) -> float:
        """The level of the one-sided test at each look for which all looks together have the level `alpha`."""
        return (1 - self.nominal_confidence(1 - 2 * alpha)) / 2


ONE_LOOK = PlannedLooks()


@cache
def _simulate_min_p_values(sizes: tuple[int, ...]) -> NDArray[np.float64]:
    """For each of `NUM_SIMULATIONS` simulated studies without an effect, the smallest one-sided p of all looks,
    sorted.
    """
    rng = np.random.default_rng(1977)
    min_p_values = np.ones(NUM_SIMULATIONS)
    total, squares, previous_n = np.zeros(NUM_SIMULATIONS), np.zeros(NUM_SIMULATIONS), 0
    for n in sizes:
        for _ in range(n - previous_n):
            draws = rng.standard_normal(NUM_SIMULATIONS)
            total += draws
            squares += draws**2
        previous_n = n
        if n > 1:
            variance = (squares - total**2 / n) / (n - 1)
            min_p_values = np.minimum(min_p_values, stdtr(n - 1, -total / np.sqrt(n * variance)))
    return np.sort(min_p_values)
