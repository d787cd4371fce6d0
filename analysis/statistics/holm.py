"""Corrects several p-values with Holm's method (Holm, 1979)."""

import numpy as np
from numpy.typing import ArrayLike

from minrl.analysis.statistics.means import Array


def holm_adjust(p: ArrayLike) -> Array:
    """The adjusted p-values of m hypotheses [m, ...]. Reject those that are at most the level."""
    p = np.asarray(p, dtype=np.float64)
    order = np.argsort(p, axis=0, kind="stable")
    m = p.shape[0]
    factors = np.arange(m, 0, -1, dtype=np.float64).reshape(m, *([1] * (p.ndim - 1)))
    stepped = np.minimum(1.0, np.maximum.accumulate(np.take_along_axis(p, order, axis=0) * factors, axis=0))
    adjusted: Array = np.empty_like(stepped)
    np.put_along_axis(adjusted, order, stepped, axis=0)
    return adjusted
