"""Simulated new studies, compared with the closed forms of the predictive distribution."""

from __future__ import annotations

import numpy as np
import pytest
import scipy.stats

from minrl.analysis.statistics.forecast import correlation_of, new_studies, new_studies_together
from minrl.analysis.statistics.means import Estimate, estimate

FIRST = estimate([0.1, 0.5, -0.2, 0.9, 0.4, 0.7])


def test_a_new_mean_has_students_predictive_distribution() -> None:
    scale = float(FIRST.sd) * (1 / 6 + 1 / 10) ** 0.5
    new = new_studies(FIRST, 10)
    assert scipy.stats.kstest(new.mean, scipy.stats.t(5, float(FIRST.mean), scale).cdf).statistic < 0.03
    assert scipy.stats.kstest((new.sd / FIRST.sd) ** 2, scipy.stats.f(9, 5).cdf).statistic < 0.03


def test_pooled_studies_move_the_mean_by_the_share_of_new_seeds() -> None:
    alone, pooled = new_studies(FIRST, 3), new_studies(FIRST, 3, pooled=True)
    assert (pooled.n, pooled.df) == (9, 8)
    assert pooled.mean - FIRST.mean == pytest.approx((alone.mean - FIRST.mean) / 3)


def test_each_seed_counts_once_on_each_fixed_base_model() -> None:
    [new] = new_studies_together([Estimate(np.array(0.0), np.array(0.01), 10_000, 10_000)], np.eye(1), 5, bases=2)
    assert (new.n, new.df) == (10, 8)
    assert new.mean.std() == pytest.approx(10**-0.5, rel=0.05)


@pytest.mark.parametrize("correlation", [-1.0, 0.0, 0.7])
def test_tests_of_the_same_runs_stay_correlated(correlation: float) -> None:
    many = Estimate(np.array(0.0), np.array(0.1), 99, 100)
    one, other = new_studies_together([many, many], np.array([[1, correlation], [correlation, 1]]), 10)
    assert np.corrcoef(one.mean, other.mean)[0, 1] == pytest.approx(correlation, abs=0.05)
    assert np.corrcoef(one.se, other.se)[0, 1] == pytest.approx(correlation**2, abs=0.05)


def test_a_test_without_spread_and_two_units_have_no_correlation() -> None:
    values = np.array([[1.0, 2, 4], [2, 1, 5], [3, 3, 3]])
    assert correlation_of(values)[0] == pytest.approx([1, np.corrcoef(values[:2])[0, 1], 0])
    assert correlation_of(values[:, :2]).tolist() == np.eye(3).tolist()
