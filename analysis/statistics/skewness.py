"""Tests whether differences are too skewed for a t test (D'Agostino's test of skewness, Biometrika 57, 1970)."""

import numpy as np
from numpy.typing import ArrayLike
from scipy.special import ndtri

MIN_SAMPLE_SIZE = 8  # the test is not valid for fewer values
SKEWNESS_ALPHA = 0.01


def is_skewed(values: ArrayLike) -> bool:
    """Whether less than 1% of normally distributed samples are as skewed as this one. False for too few values."""
    x = np.asarray(values, dtype=np.float64)
    n = x.size
    spread = x.std() if n >= MIN_SAMPLE_SIZE else 0.0
    if spread <= 1e-12 * np.abs(x).max(initial=1.0):
        return False
    skewness = float(((x - x.mean()) ** 3).mean() / spread**3)
    scaled = skewness * np.sqrt((n + 1) * (n + 3) / (6 * (n - 2)))
    kurtosis = 3 * (n**2 + 27 * n - 70) * (n + 1) * (n + 3) / ((n - 2) * (n + 5) * (n + 7) * (n + 9))
    w2 = np.sqrt(2 * (kurtosis - 1)) - 1
    z = np.arcsinh(scaled / np.sqrt(2 / (w2 - 1))) / np.sqrt(np.log(w2) / 2)
    return bool(abs(z) > ndtri(1 - SKEWNESS_ALPHA / 2))
