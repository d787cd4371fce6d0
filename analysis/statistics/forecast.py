"""Simulates what further seeds would show, given the observed difference and its uncertainty.

Power at the observed difference is too optimistic, because that difference and its spread are only estimates. So each
simulated study first draws a true mean and spread that fit the data (the posterior of normal differences under a flat
prior), and then draws its seeds. The share of studies that decide is the predictive power (Spiegelhalter, Freedman and
Blackburn, 1986).

New seeds are tested on their own. The old runs then only choose what to test, and the new test keeps its error rate.
They are pooled with the old ones only if there has been no test yet, or if the looks were planned.
"""

from __future__ import annotations

import numpy as np

from analysis.statistics.means import Estimate, as_float

MORE = (3, 5, 10)  # the numbers of further seeds for which minrl gives a chance
STUDIES = 4000
WORTH = 0.5  # the chance from which further seeds are the next step


def new_studies(found: Estimate, more: int, pooled: bool = False, stream: int = 0) -> Estimate:
    """`STUDIES` estimates from `more` new pairs of runs. `found` is one study with degrees of freedom.

    pooled: the estimates are of the old and the new pairs together.
    stream: calls with different values are independent.
    """
    rng = np.random.default_rng([1986, stream])
    ratio = np.sqrt(found.df / rng.chisquare(found.df, STUDIES))  # the true spread over the observed one
    sd, old = as_float(found.sd), as_float(found.mean)
    truth = old + as_float(found.se) * ratio * rng.standard_normal(STUDIES)
    mean = truth + sd * ratio * rng.standard_normal(STUDIES) / np.sqrt(more)
    squares = (sd * ratio) ** 2 * (rng.chisquare(more - 1, STUDIES) if more > 1 else 0.0)
    if not pooled:
        return Estimate(mean, np.sqrt(squares / max(1, more - 1) / more), more - 1, more)
    n = found.n + more
    squares += (found.n - 1) * sd**2 + (mean - old) ** 2 * found.n * more / n
    return Estimate((found.n * old + more * mean) / n, np.sqrt(squares / (n - 1) / n), n - 1, n, found.looks)
