"""Planned looks: against published constants, and at the ends."""

import numpy as np
import pytest
import scipy.stats

from benchmarks.added_seeds import simulate_verdicts
from minrl.analysis.statistics.looks import PlannedLooks

SIZES = (2, 4, 8)


@pytest.mark.parametrize(("looks", "nominal"), [(2, 0.0294), (3, 0.0221), (5, 0.0158)])
def test_many_units_have_pococks_constants(looks: int, nominal: float) -> None:
    """Nominal two-sided levels of equally spaced looks at 5%, for the normal (Pocock, 1977, table 1).

    p-values of t are exact at any number of units: 20 a look are near enough to the normal's joint distribution.
    """
    sizes = tuple(range(20, 20 * looks + 1, 20))
    assert 1 - PlannedLooks(sizes).nominal_confidence(0.95) == pytest.approx(nominal, rel=0.05)


def test_one_look_corrects_nothing() -> None:
    assert (
        PlannedLooks().adjust_p_values([0.01, 0.5]).tolist()
        == PlannedLooks((7,)).adjust_p_values([0.01, 0.5]).tolist()
        == [0.01, 0.5]
    )
    assert PlannedLooks((7,)).nominal_confidence(0.95) == 0.95


def test_a_corrected_p_is_the_chance_of_as_small_a_one_at_any_look() -> None:
    d = np.random.default_rng(0).normal(0, 1, (20_000, 8))
    smallest = np.min([scipy.stats.ttest_1samp(d[:, :n], 0, axis=1, alternative="greater").pvalue for n in SIZES], 0)
    for p in (0.005, 0.025, 0.2):
        assert float(PlannedLooks(SIZES).adjust_p_values(p)) == pytest.approx((smallest <= p).mean(), rel=0.1)


def test_a_rare_p_counts_once_for_each_look() -> None:
    """The chance of any of three is their sum at most, and simulated studies tell no better."""
    assert PlannedLooks(SIZES).adjust_p_values([1e-9, 1e-6]).tolist() == pytest.approx([3e-9, 3e-6])


def test_a_look_at_a_single_unit_tests_nothing() -> None:
    assert (
        PlannedLooks((1, 4, 8)).adjust_p_values([0.01, 0.3]).tolist()
        == PlannedLooks((4, 8)).adjust_p_values([0.01, 0.3]).tolist()
    )


def test_a_corrected_p_grows_with_p_and_lies_between_it_and_its_sum_over_the_looks() -> None:
    p = np.geomspace(1e-9, 1, 400)
    corrected = PlannedLooks(SIZES).adjust_p_values(p)
    assert (np.diff(corrected) >= 0).all()
    assert (corrected >= p).all()
    assert (corrected <= 3 * p * 1.05).all()
    assert corrected[-1] == 1


@pytest.mark.parametrize(("sizes", "plain", "corrected"), [((5, 10), 0.09, 0.07), (tuple(range(3, 11)), 0.17, 0.09)])
def test_counting_earlier_looks_limits_wrong_verdicts(sizes: tuple[int, ...], plain: float, corrected: float) -> None:
    rates = [simulate_verdicts(sizes, 0.0, is_corrected, 40_000)[0] for is_corrected in (False, True)]
    assert rates == pytest.approx([plain, corrected], abs=0.008)


def test_unplanned_looks_change_no_interval() -> None:
    assert PlannedLooks(taken=(5, 10)).nominal_confidence(0.95) == 0.95
