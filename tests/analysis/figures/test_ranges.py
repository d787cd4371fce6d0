"""Which part of the values an axis shows, by hand."""

import pandas as pd
import pytest

from minrl.analysis.figures.ranges import find_inlier_limits, tighten_axis_limits


def _table(far: float, seeds: int) -> pd.DataFrame:
    """Two points that run from 0 to 1, and one whose mean reaches `far` with a band that is 10 wide at each side."""
    calm = [{"point": point, "mean": mean, "low": mean, "high": mean, "seeds": 3} for point in "ab" for mean in (0, 1)]
    return pd.DataFrame([*calm, {"point": "c", "mean": far, "low": far - 10, "high": far + 10, "seeds": seeds}])


def test_an_outlier_does_not_set_the_axis_limits() -> None:
    assert find_inlier_limits([0, 0.1, 0, 0], [1, 1, 0.9, 50]) == (0, 1)
    assert find_inlier_limits([0, 0.1, 0, 0], [1, 1, 0.9, 5]) is None, "near enough for all to be read on one axis"
    assert find_inlier_limits([0, 0, 0], [0, 0, 50]) is None, "where nothing moves, nothing tells what is far"
    assert find_inlier_limits([0, 0, 0], [6e-12, 5e-12, 0.001]) is None, "nor does rounding"


@pytest.mark.parametrize(
    ("far", "seeds", "ends"),
    [
        (7, 3, (0, 7)),  # a variant's result is kept on the axis, its band is cut
        (7, 1, (0, 1)),  # one run's accident is not
        (9, 3, (0, 1)),  # more than eight times as wide would press the others flat
    ],
)
def test_the_mean_of_several_runs_stays_on_the_axis(far: float, seeds: int, ends: tuple[float, float]) -> None:
    assert tighten_axis_limits((0, 1), _table(far, seeds)) == ends


def test_one_of_two_results_is_no_outlier() -> None:
    assert tighten_axis_limits((0, 1), _table(50, seeds=3).query("point != 'b'")) is None
    assert tighten_axis_limits((0, 1), _table(50, seeds=1).query("point != 'b'")) == (0, 1)
