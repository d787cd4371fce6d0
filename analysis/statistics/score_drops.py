"""Decides whether a score has fallen far: below its own peak, or below other runs. The rule is fixed.

A fall counts if it is large in three ways: compared with the level, with the scale of the score, and with the noise.
"""

from collections.abc import Sequence
from functools import cache
from math import ceil
from typing import NamedTuple

import numpy as np
from scipy.special import betaincinv

from minrl.analysis.statistics.means import CONFIDENCE_LEVEL, Array

MIN_RELATIVE_DROP = 1 / 3  # of the height from which it falls
MIN_DROP_OF_RANGE = 0.1  # ten points of an accuracy
MIN_DROP_IN_SDS = 4.0  # standard deviations
SMOOTHING_SHARE = 0.1  # share of a curve's values over which peak and end are means
MIN_MAJORITY_DROP = 1 / 2  # if at least half of the runs are low: the others may only have been lucky
MIN_CURVE_LENGTH = 2
_MIN_SECOND_DIFFS = 8  # second differences needed to estimate the noise; a fall and a rise distort four of them
_DEFAULT_NOISE = 0.05  # share of the scale that is assumed if the noise is unknown: a fall must then be 20 points
_LAST_VALUE_NOISE_FACTOR = (
    1.25  # the noise of one last value counts more, because the peak is the highest of many means
)
_NORMAL_MAD = 0.6745  # of absolute values


class ScoreRange(NamedTuple):
    """The lowest and the highest value of a score: 0 and 1 for a share."""

    floor: float
    top: float

    def is_large_drop(
        self, high: float, low: float, noise: float | None = 0.0, min_relative_drop: float = MIN_RELATIVE_DROP
    ) -> bool:
        size = self.top - self.floor
        noise = _DEFAULT_NOISE * size if noise is None else noise
        min_drop = max(min_relative_drop * (high - self.floor), MIN_DROP_OF_RANGE * size, MIN_DROP_IN_SDS * noise)
        return bool(high - low > 0 and high - low >= min_drop)


class PeakAndEnd(NamedTuple):
    """A curve's highest running mean, the index of its middle, its end, and whether that is far below the peak."""

    peak: float
    at: int
    end: float
    is_far: bool


def find_peaks_and_ends(curves: Sequence[Array], scale: ScoreRange, smoothed: Sequence[Array] = ()) -> list[PeakAndEnd]:
    """Finds the peak and the end of each curve, and whether the drop between them is large.

    curves: of one metric, each [steps] with at least `MIN_CURVE_LENGTH` finite values. smoothed: their `running_means`.

    The end is the last running mean. A collapse in the very last value also counts, but it must exceed the larger noise
    of a single value, and the second half of the curve must have no earlier dip of this size.

    The noise comes from the median of the second differences, which neither a trend nor one fall raises. A short curve
    takes it from all curves, each without its largest fall: otherwise runs that all collapse would hide each other.
    """
    pool_second_diffs = cache(lambda: np.concatenate([np.empty(0), *map(_second_diffs_without_drop, curves)]))
    by_curve = []
    for values, means in zip(curves, smoothed or map(running_means, curves), strict=True):
        width = len(values) - len(means) + 1
        highest = int(means.argmax())
        peak = float(means[highest])
        peak_index = highest + width // 2
        if not scale.is_large_drop(peak, min(means[-1], values[-1])):  # most runs need no estimate of their noise
            by_curve.append(PeakAndEnd(peak, peak_index, float(means[-1]), False))
            continue
        second_diffs = np.abs(np.diff(values, 2)) if len(values) - 2 >= _MIN_SECOND_DIFFS else pool_second_diffs()
        sd = (
            float(np.median(second_diffs)) / _NORMAL_MAD / np.sqrt(6)
            if len(second_diffs) >= _MIN_SECOND_DIFFS
            else None
        )
        ends = [(means[-1], np.sqrt(2 / width))]
        has_dipped = scale.is_large_drop(peak, values[len(values) // 2 : -width].min(initial=np.inf))
        if not has_dipped:
            ends.append((values[-1], _LAST_VALUE_NOISE_FACTOR * np.sqrt(1 + 1 / width)))
        low_ends = [
            float(end)
            for end, noise_factor in ends
            if scale.is_large_drop(peak, end, None if sd is None else noise_factor * sd)
        ]
        by_curve.append(PeakAndEnd(peak, peak_index, low_ends[0] if low_ends else float(means[-1]), bool(low_ends)))
    return by_curve


def running_means(values: Array) -> Array:
    """Smooths `values` [steps] with a window of `SMOOTHING_SHARE` of their length, without padding."""
    width = max(1, round(SMOOTHING_SHARE * len(values)))
    return np.asarray(np.convolve(values, np.full(width, 1 / width), "valid"))


def _second_diffs_without_drop(values: Array) -> Array:
    """The sizes of the second differences, without the two that the largest fall is part of."""
    diffs = np.diff(values)
    second_diffs, drop_index = np.abs(np.diff(diffs)), int(diffs.argmin())
    return (
        np.delete(second_diffs, [index for index in (drop_index - 1, drop_index) if 0 <= index < len(second_diffs)])
        if diffs[drop_index] < 0
        else second_diffs
    )


def find_low_outliers(values: Array, scale: ScoreRange) -> dict[int, float]:
    """The indices of the runs that end far below the others, each with the median of the runs that do not.

    The noise is the standard deviation of these runs. The reference is the upper quartile at first, so that the rule
    also works if most runs have collapsed.
    """
    quartile = float(np.sort(values)[ceil(0.75 * (len(values) - 1))])
    is_low = np.array([scale.is_large_drop(quartile, value) for value in values.tolist()])
    if not is_low.any():
        return {}
    rest = values[~is_low]
    median = float(np.median(rest))
    noise = float(rest.std(ddof=1)) if len(rest) > 2 else None
    min_relative_drop = MIN_RELATIVE_DROP if len(rest) > is_low.sum() else MIN_MAJORITY_DROP
    return {
        int(index): median
        for index in np.flatnonzero(is_low)
        if scale.is_large_drop(median, values[index], noise, min_relative_drop)
    }


def collapse_rate_upper_bound(collapsed: int, runs: int) -> float:
    """The highest rate of collapses that these counts allow: the one-sided 95% limit of Clopper and Pearson."""
    return 1.0 if collapsed >= runs else float(betaincinv(collapsed + 1, runs - collapsed, CONFIDENCE_LEVEL))
