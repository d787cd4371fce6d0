"""The noise of an accuracy that comes from sampling a limited number of responses.

The binomial variance is an upper limit: problems that are always or never solved add no noise.
"""

from collections.abc import Sequence

import numpy as np

from minrl.analysis.statistics.means import Array

MIN_Z_SCORE = 3.5  # standard errors
_CANDIDATE_COUNTS = np.arange(4, 4097)  # of responses; more have little noise
_MAX_DECIMALS, _MAX_VALUES = 6, 40
_MAX_CHANCE_FIT = 1e-3


def infer_num_responses(shares: Array) -> int | None:
    """The number of responses in each evaluation, if the shares show it: 0.1333 and 0.2667 are multiples of 1/15.

    None if no count fits, or if one fits only because the values are few or rounded.
    """
    values = np.unique(shares[np.isfinite(shares)])
    if not len(values) or values[0] < 0 or values[-1] > 1:
        return None
    values = values[(values > 0) & (values < 1)][:_MAX_VALUES]
    exact_decimals = (digits for digits in range(_MAX_DECIMALS) if np.allclose(values, values.round(digits), 0, 1e-7))
    rounding = 10.0 ** -next(exact_decimals, _MAX_DECIMALS)
    chances = _CANDIDATE_COUNTS * rounding  # that any number fits. Above one half, all rounded numbers may fit.
    counts = _CANDIDATE_COUNTS[(chances <= 0.5) & (np.minimum(1, chances) ** len(values) < _MAX_CHANCE_FIT), None]
    errors = np.abs(values - np.round(values * counts) / counts)
    fitting_counts = counts[(errors <= 0.51 * rounding).all(axis=1), 0]
    return int(fitting_counts[0]) if len(fitting_counts) else None


def infer_effective_responses(benchmarks: Sequence[Array]) -> float | None:
    """The effective number of responses of a mean over benchmarks: one set of this size is as noisy.

    A benchmark whose count cannot be inferred adds no noise. None if no count can be inferred.
    """
    counts = [count for shares in benchmarks if (count := infer_num_responses(shares))]
    return len(benchmarks) ** 2 / sum(1 / count for count in counts) if counts else None


def gap_exceeds_sampling_noise(high: Array, low: Array, responses: float) -> bool:
    """Whether the mean of the shares `high` exceeds that of `low` by more than sampling explains."""
    pooled = np.concatenate([high, low]).mean()
    error = np.sqrt(pooled * (1 - pooled) / responses * (1 / len(high) + 1 / len(low)))
    return bool(high.mean() - low.mean() > MIN_Z_SCORE * error)


def drop_exceeds_sampling_noise(curve: Array, peak: int, responses: float) -> bool:
    """Whether the end of a curve is below an earlier part. A lasting fall is clearer than a single low value."""
    splits = range(min(peak + 1, len(curve) - 1), len(curve))
    parts = ((curve[start:split], curve[split:]) for split in splits for start in (0, peak // 2, peak) if start < split)
    return any(gap_exceeds_sampling_noise(high, low, responses) for high, low in parts)
