"""Describes curves and samples: the area under a curve, and the interquartile mean. Neither is a test."""

import numpy as np
from numpy.typing import ArrayLike

from minrl.analysis.statistics.means import Array


def area_under_curve(steps: ArrayLike, values: ArrayLike) -> Array:
    """The area under values [..., steps] by the trapezoidal rule, divided by the range of steps: the mean level.

    For a single step it is the value itself. NaN values result in NaN.
    """
    x, y = np.asarray(steps, dtype=np.float64), np.asarray(values, dtype=np.float64)
    if len(x) == 1:
        return y[..., 0]
    return np.asarray(((x[1:] - x[:-1]) * (y[..., 1:] + y[..., :-1]) / 2).sum(axis=-1) / (x[-1] - x[0]))


def interquartile_mean(values: ArrayLike) -> float:
    """The mean without the lowest and highest quarter of the values (`aggregate_iqm` in rliable, Agarwal et al. 2021).

    It removes int(n / 4) values on each side, like scipy.stats.trim_mean(values, 0.25). NaN if there are no values.
    """
    ordered = np.sort(np.asarray(values, dtype=np.float64), axis=None)
    if not ordered.size:
        return float("nan")
    cut = ordered.size // 4
    return float(ordered[cut : ordered.size - cut].mean())
