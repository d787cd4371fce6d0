"""Simulates what further seeds would show, given the observed difference and its uncertainty.

Power at the observed difference is too optimistic, because that difference and its spread are only estimates. So each
simulated study first draws a true mean and spread that fit the data (the posterior of normal differences under a flat
prior), and then draws its seeds. The share of studies that decide is the predictive power (Spiegelhalter, Freedman and
Blackburn, 1986).

New seeds are tested on their own. The old runs then only choose what to test, and the new test keeps its error rate.
They are pooled with the old ones only if there has been no test yet, or if the looks were planned.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from minrl.analysis.statistics.means import LEAST, Array, Estimate, as_float

MORE = (3, 5, 10)  # the numbers of further seeds for which minrl gives a chance
STUDIES = 4000
WORTH = 0.5  # the chance from which further seeds are the next step


def new_studies(found: Estimate, more: int, pooled: bool = False, stream: int = 0) -> Estimate:
    """`STUDIES` estimates from `more` new pairs of runs. `found` is one study with degrees of freedom.

    pooled: the estimates are of the old and the new pairs together.
    stream: calls with different values are independent.
    """
    return new_studies_together([found], np.ones((1, 1)), more, pooled, stream)[0]


def new_studies_together(
    found: Sequence[Estimate], correlation: Array, more: int, pooled: bool = False, stream: int = 0, bases: int = 1
) -> list[Estimate]:
    """Like `new_studies`, for several differences of the same runs. The same index is the same study in all of them.

    correlation: of the differences [tests, tests], as from `correlation_of`.
    bases: each new seed is trained on this many fixed base models. It must be 1 if `pooled`.
    """
    rng = np.random.default_rng([1986, stream])
    units, df = more * bases, (more - 1) * bases
    # Squares of normal values have the square of their correlation.
    truths, means, spreads, new_spreads = (_normal(rng, correlation**power) for power in (1, 1, 2, 2))
    studies = []
    for row, each in enumerate(found):
        ratio = np.sqrt(each.df / _chi_square(rng, each.df, spreads[row]))  # the true spread over the observed one
        sd, old = as_float(each.sd), as_float(each.mean)
        mean = old + ratio * (as_float(each.se) * truths[row] + sd * means[row] / np.sqrt(units))
        squares = (sd * ratio) ** 2 * _chi_square(rng, df, new_spreads[row])
        if pooled:
            n = each.n + more
            squares += (each.n - 1) * sd**2 + (mean - old) ** 2 * each.n * more / n
            studies.append(
                Estimate((each.n * old + more * mean) / n, np.sqrt(squares / (n - 1) / n), n - 1, n, each.looks)
            )
        else:
            studies.append(Estimate(mean, np.sqrt(squares / max(1, df) / units), df, units))
    return studies


def correlation_of(differences: Array) -> Array:
    """The correlation of differences [tests, units]. It is 0 for a test without spread, and with too few units."""
    tests, units = differences.shape
    if units < LEAST:
        return np.eye(tests)
    centred = differences - differences.mean(axis=1, keepdims=True)
    sizes = np.linalg.norm(centred, axis=1, keepdims=True)
    scaled = np.divide(centred, sizes, out=np.zeros_like(centred), where=sizes > 0)
    return np.where(np.eye(tests, dtype=bool), 1.0, scaled @ scaled.T)


def _normal(rng: np.random.Generator, correlation: Array) -> Array:
    """Standard normal values [tests, `STUDIES`] with this correlation, which may be singular."""
    values, vectors = np.linalg.eigh(correlation)
    root = (vectors * np.sqrt(np.maximum(values, 0))) @ vectors.T
    return np.asarray(root @ rng.standard_normal((len(values), STUDIES)))


def _chi_square(rng: np.random.Generator, df: float, order: Array) -> Array:
    """Chi-square values that have the ranks of `order`, and so about its correlations. Zeros if `df` is 0."""
    found = np.zeros(STUDIES)
    if df:
        found[np.argsort(order)] = np.sort(rng.chisquare(df, STUDIES))
    return found
