"""Estimates which share one mean difference is of another, with Fieller's interval (1954)."""

import math
from dataclasses import dataclass, replace

import numpy as np

from minrl.analysis.statistics.means import CONFIDENCE_LEVEL, MeanEstimate, as_float


@dataclass(frozen=True)
class ShareEstimate:
    """A part divided by a whole. covariance: of their two estimates."""

    part: MeanEstimate
    whole: MeanEstimate
    covariance: float

    @property
    def value(self) -> float:
        """The share; NaN unless the whole is shown to be above 0."""
        return math.nan if math.isnan(self.interval()[0]) else as_float(self.part.mean / self.whole.mean)

    def interval(self, level: float = CONFIDENCE_LEVEL) -> tuple[float, float]:
        """The shares s for which the interval of part - s * whole contains 0; NaN unless the whole's is above 0."""
        if not self.whole.has_enough_units or self.whole.interval(level)[0] <= 0:
            return math.nan, math.nan
        t = as_float(replace(self.whole, mean=np.asarray(0.0), se=np.asarray(1.0)).interval(level)[1])
        quadratic = as_float(self.whole.mean**2 - (t * self.whole.se) ** 2)
        linear = as_float(self.part.mean * self.whole.mean) - t**2 * self.covariance
        constant = as_float(self.part.mean**2 - (t * self.part.se) ** 2)
        root = math.sqrt(max(0.0, linear**2 - quadratic * constant))
        return (linear - root) / quadratic, (linear + root) / quadratic


def estimate_share(at_zero: MeanEstimate, between: MeanEstimate, at_one: MeanEstimate, share: float) -> ShareEstimate:
    """Estimates the share from part - s * whole, at s = 0, s = `share` and s = 1.

    The variance of that difference is quadratic in s. So three values give the whole's variance and the covariance,
    for any design of the runs.
    """
    first, middle, last = (as_float(estimate.se) ** 2 for estimate in (at_zero, between, at_one))
    variance = max(0.0, ((1 - share) * first + share * last - middle) / (share * (1 - share)))
    whole = MeanEstimate(
        at_zero.mean - at_one.mean, np.asarray(np.sqrt(variance)), between.df, between.n, between.looks
    )
    return ShareEstimate(at_zero.unchecked, whole, (first + variance - last) / 2)
