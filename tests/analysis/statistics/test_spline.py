"""The spline compared with SciPy's."""

import numpy as np
import pytest
from scipy.interpolate import CubicSpline

from minrl.analysis.statistics.spline import Spline


@pytest.mark.parametrize("points", [3, 4, 5, 12, 500])
@pytest.mark.parametrize("unit", [1e-3, 1.0, 1e9])
def test_it_agrees_with_scipy_between_and_beyond_uneven_points(points: int, unit: float) -> None:
    rng = np.random.default_rng(points)
    x, y = unit * np.cumsum(rng.lognormal(0, 1.5, points)), rng.random(points)
    at = np.concatenate([x, np.linspace(x[0] - unit, x[-1] + unit, 200)])
    assert Spline(x, y)(at) == pytest.approx(CubicSpline(x, y)(at), rel=1e-9, abs=1e-9)
