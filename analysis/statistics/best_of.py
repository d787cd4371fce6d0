"""Chooses the best of several noisy means, and estimates how much the choice overstates it.

The highest mean is partly luck. In a difference between two best means this cancels only if both had equally many close
rivals. So a test must also hold after each side's luck is subtracted. `benchmarks/best_values.py` measures its errors.

All functions work on the last two axes, so that simulations use the same code as real studies.
"""

from functools import cache

import numpy as np

from minrl.analysis.statistics.means import Array

NUM_DRAWS = 256


def estimate_choice_bias(scores: Array, values: Array | None = None) -> Array:
    """How much too high the mean of `values` is in the cell with the highest mean of `scores` [...].

    scores, values: [..., cells, units], NaN where a run is missing. `values` default to the scores.

    This is a multiplier bootstrap. Each draw adds the units' residuals to the means, with random weights, and chooses
    again. The bias is the mean noise of the chosen cells. Cells far below the best are never chosen, and noise that all
    cells of a unit share changes no choice, so neither adds to it.
    """
    means, noise = _draw_noise(scores)
    chosen = (means + noise).argmax(axis=-2, keepdims=True)
    if values is not None:
        noise = _draw_noise(values)[1]
    return np.asarray(np.take_along_axis(noise, chosen, axis=-2).mean(axis=(-2, -1)))


def _draw_noise(values: Array) -> tuple[Array, Array]:
    """The mean of each cell [..., cells, 1], and draws of its error [..., cells, draws]."""
    is_measured = np.isfinite(values)
    counts = is_measured.sum(axis=-1, keepdims=True)
    means = np.where(is_measured, values, 0.0).sum(axis=-1, keepdims=True) / np.maximum(counts, 1)
    residuals = np.where(is_measured, values - means, 0.0) / np.sqrt(np.maximum(counts * (counts - 1), 1))
    return means, residuals @ _make_weights(values.shape[-1])


@cache
def _make_weights(num_units: int) -> Array:
    """Standard normal weights [units, draws]. Each draw also occurs negated, so a certain choice has no bias."""
    half = np.random.default_rng(0).standard_normal((num_units, NUM_DRAWS))
    half /= np.sqrt((half**2).mean(axis=1, keepdims=True))
    return np.concatenate([half, -half], axis=1)
