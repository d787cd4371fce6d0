"""Chooses the best of several noisy means, and estimates how much the choice overstates it.

The highest mean is partly luck. In a difference between two best means this cancels only if both had equally many close
rivals. So each side's luck is subtracted (`MeanEstimate.without_luck`). `benchmarks/best_values.py` measures errors.

All functions work on the last two axes, so that simulations use the same code as real studies.
"""

from functools import cache

import numpy as np
from numpy.typing import NDArray

from minrl.analysis.statistics.means import MIN_UNITS, Array

NUM_DRAWS = 512
_MAX_MARGINS = 2  # the luck of a draw is at most this multiple of the margin by which a rival wins it


def compute_choice_means(gains: Array, is_dropped: NDArray[np.bool_]) -> Array:
    """The means by which the best cell is chosen [..., cells]; minus infinity for a cell that cannot win.

    gains: [..., cells, units], where more is better; NaN without a run. is_dropped: by a search [..., cells].

    A cell cannot win if a search has left it with fewer units than another has, or if it has too few for a test and
    another has more. The means are over the units that the other cells share, if these suffice.
    """
    is_measured = np.isfinite(gains)
    counts = is_measured.sum(axis=-1)
    most = counts.max(axis=-1, keepdims=True)
    needed = np.clip(most, 1, MIN_UNITS)
    can_win = counts >= np.where(is_dropped, np.maximum(most, 1), needed)
    is_shared = (is_measured | ~can_win[..., None]).all(axis=-2, keepdims=True)
    is_used = is_measured & (is_shared | (is_shared.sum(axis=-1) < needed)[..., None])
    return np.where(can_win, _average_units(gains, is_used), -np.inf)


def estimate_luck(leads: Array, value_leads: Array | None = None) -> Array:
    """By how much the choice of a cell has raised its mean [...].

    leads: [..., rivals, units], the chosen cell's gain minus each rival's; NaN where the rival has no run.
    value_leads: the same for the measure whose luck is wanted, if another one has decided.

    This is a bootstrap. Each draw resamples the units and chooses again. The luck is the mean noise with which a rival
    wins. Cells far from the chosen one never win, and noise that all cells of a unit share is in no lead, so neither
    adds to it. A rival counts for the share of units that it has, because the other units had no part in the choice.
    """
    means, noise = _draw_noise(leads)
    drawn = np.abs(means) + noise
    winners = drawn.argmin(axis=-2, keepdims=True)

    def select_winners(values: Array) -> Array:
        return np.take_along_axis(np.broadcast_to(values, drawn.shape), winners, axis=-2)

    margin, gain = -select_winners(drawn), -select_winners(noise)
    # A rival gains much in a draw without its collapsed run. That shows luck only as far as it then leads.
    weights = np.minimum(1.0, np.divide(_MAX_MARGINS * margin, gain, out=np.zeros_like(gain), where=margin > 0))
    weights *= select_winners(np.isfinite(leads).mean(axis=-1, keepdims=True))
    if value_leads is not None:
        gain = -select_winners(_draw_noise(value_leads)[1])
    return np.asarray((weights * gain).mean(axis=(-2, -1)))


def _average_units(values: Array, is_used: NDArray[np.bool_]) -> Array:
    return np.asarray(np.where(is_used, values, 0.0).sum(axis=-1) / np.maximum(is_used.sum(axis=-1), 1))


def _draw_noise(values: Array) -> tuple[Array, Array]:
    """The mean of each row [..., rows, 1], and draws of its error [..., rows, draws]."""
    is_measured = np.isfinite(values)
    counts = is_measured.sum(axis=-1, keepdims=True)
    means = _average_units(values, is_measured)[..., None]
    drawn = _draw_units(values.shape[-1])
    errors = np.where(is_measured, values - means, 0.0) @ drawn / np.maximum(is_measured.astype(float) @ drawn, 1)
    return means, errors * np.sqrt(counts / np.maximum(counts - 1, 1))  # resampling alone understates a variance


@cache
def _draw_units(num_units: int) -> Array:
    """How often each unit is in each draw [units, draws]."""
    counts = np.random.default_rng(0).multinomial(num_units, np.full(num_units, 1 / num_units), NUM_DRAWS)
    return np.asarray(counts.T, dtype=np.float64)
