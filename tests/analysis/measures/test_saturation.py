"""The fit finds the curve that was drawn, and says nothing where the curve does not."""

import numpy as np
import pytest

from minrl.analysis.measures.endpoints import fit_sigmoids
from minrl.analysis.statistics.means import Array

STEPS = np.arange(1, 51, dtype=float)


DRAWN = [(0.1, 0.4, 5, 2), (0.3, 0.9, 20, 1.2), (0.0, 0.2, 30, 4), (0.5, 0.1, 10, 2), (0.0, 0.6, 0.7, 1.5)]


def sigmoid(start: float, ceiling: float, middle: float, exponent: float) -> Array:
    return np.asarray(start + (ceiling - start) / (1 + (middle / STEPS) ** exponent))


@pytest.mark.parametrize("drawn", DRAWN)
def test_the_fit_recovers_a_known_sigmoid(drawn: tuple[float, float, float, float]) -> None:
    assert fit_sigmoids(STEPS, sigmoid(*drawn)[None]) == pytest.approx(np.array([drawn[1:3]]), rel=1e-3)


def test_half_of_the_rise_is_at_the_middle() -> None:
    assert sigmoid(0.1, 0.5, 10, 3)[9] == pytest.approx(0.3)


def test_noise_of_one_step_hardly_moves_the_ceiling() -> None:
    """Of 192 responses, at an accuracy of 0.3, it is 0.033."""
    rng = np.random.default_rng(0)
    curves = sigmoid(0.12, 0.32, 5, 2) + rng.normal(0, 0.033, (100, 50))
    ceilings = fit_sigmoids(STEPS, curves)[:, 0]
    assert np.mean(ceilings) == pytest.approx(0.32, abs=0.01)
    assert np.quantile(np.abs(ceilings - 0.32), 0.8) < 0.03


def test_a_ceiling_is_a_share() -> None:
    """Where the curve that fits best would level off above 1 or below 0."""
    beyond = np.array([sigmoid(0.2, 1.2, 20, 1.5), sigmoid(0.8, -0.2, 20, 1.5)])
    assert fit_sigmoids(STEPS, beyond)[:, 0] == pytest.approx([1.0, 0.0], abs=1e-3)


def test_five_values_are_enough() -> None:
    five = np.where(STEPS % 10 == 0, sigmoid(0.1, 0.4, 15, 2), np.nan)
    assert np.isfinite(fit_sigmoids(STEPS, five[None])).all()


def test_a_curve_that_does_not_show_its_ceiling_has_no_fit() -> None:
    rising, few = sigmoid(0.1, 0.9, 200, 2), np.where(STEPS < 5, 0.3, np.nan)
    assert np.isnan(fit_sigmoids(STEPS, np.array([rising, few, np.full(50, np.nan)]))).all()
    assert fit_sigmoids(STEPS, np.empty((0, 50))).shape == (0, 2)


def test_the_untrained_step_has_no_cost() -> None:
    steps, values = np.r_[0.0, STEPS], np.r_[0.9, sigmoid(0.1, 0.4, 5, 2)]
    assert fit_sigmoids(steps, values[None])[0] == pytest.approx([0.4, 5], rel=1e-3)
