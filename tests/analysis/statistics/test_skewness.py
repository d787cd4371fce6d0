"""The test of skewness, compared with scipy's, and what skewed differences do to a t test."""

import numpy as np
import scipy.stats

from minrl.analysis.statistics.means import estimate_mean
from minrl.analysis.statistics.skewness import is_skewed


def test_the_skewness_test_matches_scipy() -> None:
    rng = np.random.default_rng(0)
    samples = [*rng.exponential(1, (50, 10)), *rng.normal(0, 1, (50, 25))]
    flags = [is_skewed(sample) for sample in samples]
    assert flags == [scipy.stats.skewtest(sample).pvalue < 0.01 for sample in samples]
    assert 10 < sum(flags) < 60


def test_few_values_and_equal_ones_are_not_called_skewed() -> None:
    assert not is_skewed([0, 0, 0, 0, 0, 0, 9])
    assert not is_skewed([0.1 + 0.2] * 9)
    assert is_skewed([0, 0, 0, 0, 0, 0, 1, 9])


def test_a_t_test_of_skewed_differences_is_wrong_too_often() -> None:
    """Exponential ones around a true mean of 0, 10 a study: one side is wrong four times as often as the 2.5%."""
    differences = np.random.default_rng(1).exponential(1, (20_000, 10)) - 1
    assert 0.07 < (estimate_mean(differences).p_value_below() <= 0.025).mean() < 0.13
