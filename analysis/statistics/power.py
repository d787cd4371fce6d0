"""Calculates how many units a study needs to find the smallest difference that matters.

It never uses the observed difference, because power at the observed effect only restates its p-value: after 10 units,
when 27 are needed, it suggests anything from 10 to 90 (Hoenig and Heisey, 2001). The data do show the spread, but only
roughly. Callers therefore also use its upper bound.
"""

from collections.abc import Callable
from functools import cache

import numpy as np
from scipy.special import chdtri, gammaincinv, nctdtr, nctdtrinc, ndtr, stdtrit

from minrl.analysis.statistics.means import ALPHA, Array

TARGET_POWER = 0.8
MAX_UNITS = 10_000  # larger numbers are of no practical use
NUM_SD_QUANTILES = 1000  # of the spread, over which the power of equivalence tests is averaged
NUM_PLAUSIBLE_SDS = 20  # equally likely values of the true spread, over which the power of a plan is averaged


def t_test_power(excess: float, sd: float, n: int, alpha: float = ALPHA) -> float:
    """The power of a one-sided paired t test with n units if the true mean lies `excess` beyond the null."""
    if n < 2:
        return 0.0
    critical, shift = stdtrit(n - 1, 1 - alpha), excess * np.sqrt(n) / sd
    miss_rate = float(nctdtr(n - 1, shift, critical))
    if np.isnan(miss_rate):  # scipy returns NaN for some shifts near 40
        miss_rate = float(ndtr(critical * _sample_sd_quantiles(n) - shift).mean())
    return 1 - miss_rate


def power_at_noncentrality(shift: float, df: float) -> float:
    """The power of any one-sided t test at 5% if the true mean lies `shift` standard errors beyond the null."""
    miss_rate = float(nctdtr(df, shift, stdtrit(df, 1 - ALPHA)))
    return 1.0 if np.isnan(miss_rate) else 1 - miss_rate  # NaN occurs only for very large shifts


def required_noncentrality(df: float) -> float:
    """How many standard errors the true mean must lie beyond the null for a t test to have `TARGET_POWER`."""
    return float(nctdtrinc(df, 1 - TARGET_POWER, stdtrit(df, 1 - ALPHA)))


def equivalence_test_power(mean: float, sd: float, margin: float, n: int, alpha: float = ALPHA) -> float:
    """The probability that two one-sided tests (TOST) show equivalence if `mean` is the true mean.

    The sample mean must lie far enough within both margins, given the sample's own spread. The result is the average
    over `NUM_SD_QUANTILES` equally likely spreads.
    """
    if n < 2:
        return 0.0
    spread = sd * _sample_sd_quantiles(n)
    slack = margin - stdtrit(n - 1, 1 - alpha) * spread / np.sqrt(n)
    passing = ndtr((slack - mean) * np.sqrt(n) / sd) - ndtr((-slack - mean) * np.sqrt(n) / sd)
    return float(np.where(slack > 0, passing, 0.0).mean())


@cache
def _sample_sd_quantiles(n: int) -> Array:
    """`NUM_SD_QUANTILES` equally likely standard deviations of n units whose true standard deviation is 1."""
    return np.asarray(
        np.sqrt(2 * gammaincinv((n - 1) / 2, (np.arange(NUM_SD_QUANTILES) + 0.5) / NUM_SD_QUANTILES) / (n - 1))
    )


def find_min_sample_size(
    power_at_size: Callable[[int], float], power: float = TARGET_POWER, near: int = 2
) -> int | None:
    """The smallest number of units, at least 2, with which `power_at_size` reaches `power`; None if above `MAX_UNITS`.

    `power_at_size` must not decrease with n. The search starts at `near`, which changes only its speed.
    """
    power_at_size = cache(power_at_size)
    stride = 1
    low, high = near - 1, near
    while not power_at_size(high) >= power:
        if high == MAX_UNITS:
            return None
        low = high
        high = min(high + stride, MAX_UNITS)
        stride *= 2
    while low > 1 and power_at_size(low) >= power:
        high = low
        low = max(1, low - stride)
        stride *= 2
    while high - low > 1:
        middle = (low + high) // 2
        if power_at_size(middle) >= power:
            high = middle
        else:
            low = middle
    return high


def _approximate_sample_size(difference: float, spreads: Array, alpha: float, power: float) -> int:
    """A start for `find_min_sample_size`: the units that show equivalence if each study finds exactly its true
    spread.
    """

    def power_at_size(n: int) -> float:
        return float(np.maximum(2 * ndtr(difference * np.sqrt(n) / spreads - stdtrit(n - 1, 1 - alpha)) - 1, 0).mean())

    return find_min_sample_size(power_at_size, power) or MAX_UNITS


def sample_size_for_known_sd(
    difference: float, sd: float, alpha: float = ALPHA / 2, power: float = TARGET_POWER
) -> int | None:
    """The number of units that can distinguish a true difference of this size from none.

    If there is such a difference, a test must show that it is above 0. If there is none, a test must show that it is
    smaller than this. Both are one-sided at `alpha`. None if above `MAX_UNITS`.
    """
    if sd == 0:  # the sign-flip p, 2^-n, replaces t: see analysis.statistics.means
        return max(2, int(np.ceil(-np.log2(alpha))))
    initial_guess = _approximate_sample_size(difference, np.array([sd]), alpha, power)
    return find_min_sample_size(
        lambda n: min(t_test_power(difference, sd, n, alpha), equivalence_test_power(0, sd, difference, n, alpha)),
        power,
        initial_guess,
    )


def sample_size_for_estimated_sd(
    difference: float,
    sd: float,
    df: float,
    alpha: float = ALPHA / 2,
    power: float = TARGET_POWER,
    noise: float = 0.0,
    left: float = 1.0,
) -> int | None:
    """Like `sample_size_for_known_sd`, for a spread that was estimated with `df` degrees of freedom.

    The power is the average over `NUM_PLAUSIBLE_SDS` equally likely spreads. A plan for the estimate alone is too
    optimistic: if it comes from five units, new studies have a power of 0.65 on average, not 0.8.

    noise: the part of the variance that comes from sampled responses. left: the share of it that new units will have.
    """
    if sd == 0:
        return sample_size_for_known_sd(difference, sd, alpha, power)
    total = _plausible_variances(sd, df)
    spreads = np.sqrt(np.maximum(total - noise, 0) + noise * left)

    def power_at_size(n: int, spread: float) -> float:
        return min(t_test_power(difference, spread, n, alpha), equivalence_test_power(0, spread, difference, n, alpha))

    initial_guess = _approximate_sample_size(difference, spreads, alpha, power)
    return find_min_sample_size(
        lambda n: float(np.mean([power_at_size(n, spread) for spread in spreads])), power, initial_guess
    )


def min_detectable_difference(sd: float, n: int, alpha: float = ALPHA / 2, df: float | None = None) -> float:
    """The true difference that a one-sided t test of n units finds with `TARGET_POWER`.

    df: the degrees of freedom if `sd` is an estimate. The power is then an average, as in
    `sample_size_for_estimated_sd`.
    """
    from scipy.optimize import brentq  # only here, because importing it takes half a second

    spreads = np.ones(1) if df is None else np.sqrt(_plausible_variances(1.0, df))

    def excess_power(size: float) -> float:
        return float(np.mean([t_test_power(size, spread, n, alpha) for spread in spreads])) - TARGET_POWER

    return sd * float(brentq(excess_power, 0.0, 1000.0))


def _plausible_variances(sd: float, df: float) -> Array:
    """`NUM_PLAUSIBLE_SDS` equally likely true variances, if `sd` was estimated with `df` degrees of freedom."""
    return np.asarray(df * sd**2 / chdtri(df, (np.arange(NUM_PLAUSIBLE_SDS) + 0.5) / NUM_PLAUSIBLE_SDS))


def sd_upper_bound(sd: float, df: float, confidence: float = 0.8) -> float:
    """An upper bound of the true standard deviation, which holds with probability `confidence`."""
    return float(sd * np.sqrt(df / chdtri(df, confidence)))
