"""Recognises differences that vary only because their values were rounded.

With 30 problems, one more correct answer in each seed is written as 0.0333, 0.0334 and 0.0333. A t test would take this
for a spread near 0, and give a star that the exact fractions do not get.
"""

import numpy as np

from minrl.analysis.statistics.means import ALPHA, TIE_TOLERANCE, Array

_MAX_DECIMALS = 6  # further ones may be the noise of 32-bit numbers
_MAX_PROBLEMS = 5000


def find_tie_resolution(of: Array, against: Array) -> float:
    """The smallest gap between these scores [pairs], if they vary and all pairs have the same gain or loss; else 0.

    On 30 problems, scores move in steps of 1/30, so three seeds often have the same difference by chance.
    """
    values, differences = np.concatenate([of, against]), of - against
    tolerance = TIE_TOLERANCE * max(1.0, float(np.abs(values).max()))
    if np.ptp(differences) > tolerance and not are_tied_before_rounding(of, against):
        return 0.0
    tolerance += float(np.ptp(differences))
    gaps = np.diff(np.sort(values))
    gaps = gaps[gaps > tolerance]
    if not len(gaps) or abs(differences.mean()) <= tolerance or np.ptp(against) <= tolerance:
        return 0.0
    return float(gaps.min())


def are_tied_before_rounding(of: Array, against: Array) -> bool:
    """Whether these shares or percentages [pairs] are rounded fractions k/N, with the same difference in every pair."""
    values = np.concatenate([of, against])
    if len(of) < 2 or not np.ptp(of - against) or values.min() < 0 or values.max() > 100:
        return False
    exact_decimals = (digits for digits in range(_MAX_DECIMALS) if np.abs(values - values.round(digits)).max() <= 1e-12)
    decimals = next(exact_decimals, _MAX_DECIMALS)
    scale = 100 if values.max() > 1 else 1
    precision, shares = 10.0**-decimals / scale, np.unique(values) / scale
    if np.ptp(of - against) / scale > 2.001 * precision:
        return False
    # Any value is near a multiple of 1/N with a probability of N * unit. Only N for which this is rare are tried.
    sizes = np.arange(2, min(_MAX_PROBLEMS, int(1 / precision)) + 1)
    sizes = sizes[np.cumsum((sizes * precision) ** len(shares)) <= ALPHA]
    counts = sizes[:, None] * shares
    denominators = sizes[(np.abs(counts - counts.round()) <= 0.5001 * precision * sizes[:, None]).all(axis=1)]
    return any(not np.ptp((size * of / scale).round() - (size * against / scale).round()) for size in denominators)
