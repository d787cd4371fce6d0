"""Intervals for figures and tables: Student's t for a mean over runs, Wilson's for a share of runs."""

import math
from collections.abc import Sequence
from itertools import compress
from typing import NamedTuple

import numpy as np
from numpy.typing import ArrayLike
from scipy.special import ndtri

from minrl.analysis.statistics.looks import ONE_LOOK, PlannedLooks
from minrl.analysis.statistics.means import CONFIDENCE_LEVEL, Array, as_float, choose_inference_scope, estimate_mean


class MeanInterval(NamedTuple):
    """An estimate with its interval. NaN if there is no estimate, or too little data for an interval."""

    mean: float
    low: float
    high: float
    n: int


def t_interval(values: Sequence[float], bases: Sequence[object] = ()) -> MeanInterval:
    """The mean and the 95% t interval of the values that are not NaN. Fewer than three have no interval.

    bases: the base models of the runs, because runs on one base model are not independent.
    """
    has_value = [not math.isnan(value) for value in values]
    if not any(has_value):
        return MeanInterval(math.nan, math.nan, math.nan, 0)
    mean, low, high = map(
        as_float, paired_intervals(list(compress(values, has_value)), list(compress(bases, has_value)))
    )
    return MeanInterval(mean, low, high, sum(has_value))


def paired_intervals(
    differences: ArrayLike, bases: Sequence[object] = (), looks: PlannedLooks = ONE_LOOK
) -> tuple[Array, ...]:
    """The mean, lower bound and upper bound [...] of the 95% t interval of `differences` [..., units].

    Base models count as in verdicts (`choose_inference_scope`).
    """
    names = list(map(str, bases))
    estimated = estimate_mean(differences, names, choose_inference_scope(names), looks)
    if not estimated.has_enough_units:
        missing = np.full_like(estimated.mean, math.nan)
        return estimated.mean, missing, missing
    return estimated.mean, *estimated.interval()


def wilson_interval(hits: int, n: int) -> MeanInterval:
    """A share with Wilson's score interval (Wilson 1927), which stays between 0 and 1 and is also valid for 0 hits."""
    if n == 0:
        return MeanInterval(math.nan, math.nan, math.nan, 0)
    z2 = float(ndtri((1 + CONFIDENCE_LEVEL) / 2)) ** 2
    share = hits / n
    centre = (share + z2 / (2 * n)) / (1 + z2 / n)
    half = math.sqrt(z2 * (share * (1 - share) / n + z2 / (4 * n**2))) / (1 + z2 / n)
    return MeanInterval(share, max(0.0, centre - half), min(1.0, centre + half), n)
