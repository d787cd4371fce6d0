import math

import numpy as np
import pytest

from minrl.dashboards.documents.json_values import MAX_CURVE_LENGTH, downsample_indices, to_json_numbers


def test_numbers_have_six_digits() -> None:
    given = [0.0, 1.0, -2 / 3, 1234567.0, 1e300, 2e-9 / 3, 0.1 + 0.2, math.nan, math.inf, None]
    assert to_json_numbers(given) == [0.0, 1.0, -0.666667, 1234570.0, 1e300, 6.66667e-10, 0.3, None, None, None]
    assert str(to_json_numbers([0.1 + 0.2])) == "[0.3]", "no digit more in what is sent"


@pytest.mark.parametrize("power", range(-12, 13, 4))
def test_rounding_matches_decimal_formatting(power: int) -> None:
    drawn = np.random.default_rng(100 + power).normal(size=500) * 10.0**power
    assert to_json_numbers(drawn) == [float(f"{value:.6g}") for value in drawn]


def test_a_long_curve_keeps_its_ends_and_its_spikes() -> None:
    values = np.zeros(10_000)
    values[[1234, 8765]] = 9.0, -9.0
    values[5] = np.nan
    kept = downsample_indices(values)
    assert {0, 1234, 8765, 9999} <= set(kept)
    assert len(kept) <= MAX_CURVE_LENGTH
    assert list(kept) == sorted(kept)
    assert list(downsample_indices([3.0, np.nan, 1.0])) == [0, 1, 2]
