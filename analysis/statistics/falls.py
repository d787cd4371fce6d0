"""Decides whether a score has fallen far: below its own peak, or below other runs. The rule is fixed.

A fall counts if it is large in three ways: compared with the level, with the scale of the score, and with the noise.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
from scipy.special import betaincinv

from minrl.analysis.statistics.means import LEVEL, Array

OF_LEVEL = 1 / 3  # of the height from which it falls
OF_SCALE = 0.1  # ten points of an accuracy
NOISES = 4.0  # standard deviations
WINDOW = 0.1  # share of a curve's values over which peak and end are means
LEAST_VALUES = 3
_LEAST_BENDS = 8  # second differences that show the noise, although a fall and a rise disturb four of them
_LONE_NOISE = 0.05  # of the scale, if nothing shows the noise: a fall must then be 20 points
_MEDIAN_OF_NORMAL = 0.6745  # of absolute values


class Scale(NamedTuple):
    """The lowest and the highest value of a score: 0 and 1 for a share."""

    floor: float
    top: float

    def is_far(self, high: float, low: float, noise: float | None = 0.0) -> bool:
        size = self.top - self.floor
        noise = _LONE_NOISE * size if noise is None else noise
        return high - low > 0 and high - low >= max(OF_LEVEL * (high - self.floor), OF_SCALE * size, NOISES * noise)


class Shape(NamedTuple):
    """A curve's highest running mean, the index of its middle, the last one, and the noise of their gap."""

    peak: float
    at: int
    end: float
    noise: float | None


def shapes(curves: Sequence[Array]) -> list[Shape]:
    """curves: of one metric, each with at least `LEAST_VALUES` finite values.

    The noise comes from the median of the second differences, which neither a trend nor one fall raises. A short curve
    takes it from all curves.
    """
    bends, found = [np.abs(np.diff(values, 2)) for values in curves], []
    for values, own in zip(curves, bends, strict=True):
        width = max(1, round(WINDOW * len(values)))
        means = np.convolve(values, np.full(width, 1 / width), "valid")
        used = own if len(own) >= _LEAST_BENDS else np.concatenate(bends)
        noise = float(np.median(used) / _MEDIAN_OF_NORMAL / np.sqrt(3 * width)) if len(used) >= _LEAST_BENDS else None
        found.append(Shape(float(means.max()), int(means.argmax()) + width // 2, float(means[-1]), noise))
    return found


def far_below(values: Array, scale: Scale) -> dict[int, float]:
    """The indices of the runs that end far below the others, each with the median of the runs that do not.

    The noise is the standard deviation of these runs. The reference is the upper quartile at first, so that the rule
    also works if most runs have collapsed.
    """
    is_low = np.array([scale.is_far(float(np.quantile(values, 0.75, method="higher")), each) for each in values])
    rest = values[~is_low]
    usual, noise = float(np.median(rest)), float(rest.std(ddof=1)) if len(rest) > 2 else None
    return {int(at): usual for at in np.flatnonzero(is_low) if scale.is_far(usual, values[at], noise)}


def highest_rate(collapsed: int, runs: int) -> float:
    """The highest rate of collapses that these counts allow: the one-sided 95% limit of Clopper and Pearson."""
    return 1.0 if collapsed >= runs else float(betaincinv(collapsed + 1, runs - collapsed, LEVEL))
