"""Calculates main effects and interactions of switches, as weights of the cells of a two-level factorial design."""

from collections.abc import Sequence
from itertools import combinations, product
from math import prod

FactorLevels = tuple[bool, ...]  # of each factor: off or on


def build_factorial_contrasts(factors: Sequence[str]) -> dict[str, dict[FactorLevels, float]]:
    """The weight of each cell in each effect, by name: ``"filter"``, ``"filter x baseline"``, ...

    A main effect is the mean of the cells with the factor on, minus the mean of those with it off. An interaction of k
    factors is how much the effect of one differs between the levels of the others. It is the sum of all cells with
    their signs, divided by half of their number, which gives it the scale of a main effect (Montgomery's convention).
    """
    cells = list(product([False, True], repeat=len(factors)))
    return {
        " x ".join(factors[i] for i in factor_indices): {
            levels: prod(1 if levels[i] else -1 for i in factor_indices) / (len(cells) / 2) for levels in cells
        }
        for size in range(1, len(factors) + 1)
        for factor_indices in combinations(range(len(factors)), size)
    }
