"""Power against the noncentral t, simulation and textbook answers."""

import numpy as np
import pytest
import scipy.integrate
import scipy.stats

from minrl.analysis.statistics.looks import PlannedLooks
from minrl.analysis.statistics.means import estimate_mean
from minrl.analysis.statistics.power import (
    equivalence_test_power,
    find_min_sample_size,
    sample_size_for_estimated_sd,
    sample_size_for_known_sd,
    sd_upper_bound,
    t_test_power,
)


def test_power_agrees_with_the_noncentral_t_and_with_simulation() -> None:
    critical = scipy.stats.t.ppf(0.95, 4)
    assert t_test_power(1, 1, 5) == pytest.approx(scipy.stats.nct.sf(critical, 4, 5**0.5))
    rng = np.random.default_rng(4)
    for mean, margin, n in ((0.0, 1.5, 6), (0.5, 1.5, 10), (0.0, 1.0, 5)):
        passed = (estimate_mean(rng.normal(mean, 1, (20_000, n))).p_value_within(margin) <= 0.05).mean()
        assert equivalence_test_power(mean, 1, margin, n) == pytest.approx(passed, abs=0.015)


def test_the_power_of_an_equivalence_is_the_integral_over_the_spread() -> None:
    """Of s^2 (n - 1) / sd^2, which is chi-squared: the mean must lie within margin - t s / sqrt(n)."""
    mean, sd, margin, n, alpha = 0.3, 1.2, 1.5, 9, 0.025
    error, critical = sd / n**0.5, scipy.stats.t.ppf(1 - alpha, n - 1)

    def shown(x: float) -> float:
        room = margin - critical * error * (x / (n - 1)) ** 0.5
        inside = scipy.stats.norm.cdf(room, mean, error) - scipy.stats.norm.cdf(-room, mean, error)
        return float(inside * scipy.stats.chi2.pdf(x, n - 1))

    widest = (n - 1) * (margin / critical / error) ** 2  # the spread that leaves no room
    expected, _ = scipy.integrate.quad(shown, 0, widest)
    assert equivalence_test_power(mean, sd, margin, n, alpha) == pytest.approx(expected, abs=1e-4)


@pytest.mark.parametrize("first", [2, 3, 4, 5, 8, 9, 100, 4097, 9999, 10_000])
def test_the_search_finds_the_minimum_sample_size(first: int) -> None:
    assert find_min_sample_size(lambda n: 0.8 if n >= first else 0.79) == first


@pytest.mark.parametrize("near", [2, 3, 50, 99, 100, 101, 10_000])
def test_the_start_of_the_search_does_not_change_its_result(near: int) -> None:
    for first in (2, 3, 100, 10_000, None):
        assert find_min_sample_size(lambda n, first=first: float(n >= (first or 10_001)), near=near) == first


def test_more_than_ten_thousand_units_are_no_advice() -> None:
    assert find_min_sample_size(lambda n: float(n > 10_000)) is None


def test_units_needed_is_the_first_number_with_enough_power() -> None:
    # One sd: 5 units give 0.58; the textbook's answer for one-sided 5% and 80% is 8
    assert find_min_sample_size(lambda n: t_test_power(1, 1, n)) == 8
    assert t_test_power(1, 1, 7) < 0.8 <= t_test_power(1, 1, 8)
    assert find_min_sample_size(lambda n: t_test_power(0, 1, n)) is None
    assert find_min_sample_size(lambda n: t_test_power(100, 1, n)) == 2


def test_the_sample_size_suffices_for_superiority_and_equivalence() -> None:
    """Of one sd: 10 units find it by a two-sided test at 5%, the textbook's answer; 13 show none to lie within it."""
    assert find_min_sample_size(lambda n: t_test_power(1, 1, n, 0.025)) == 10
    assert (
        sample_size_for_known_sd(1, 1)
        == find_min_sample_size(lambda n: equivalence_test_power(0, 1, 1, n, 0.025))
        == 13
    )
    assert (
        sample_size_for_known_sd(1, 1, power=0.9)
        == find_min_sample_size(lambda n: equivalence_test_power(0, 1, 1, n, 0.025), 0.9)
        == 16
    )
    assert sample_size_for_known_sd(1e-6, 1) is None
    assert sample_size_for_known_sd(0.01, 0.0) == 6  # 2^-6 is the first below 0.025


def test_units_that_are_planned_for_several_looks_have_the_power_at_the_last() -> None:
    """Without the correction for the looks, 13 units would be planned, and find the difference too rarely."""
    looks, rng = PlannedLooks((5, 9, 13, 17)), np.random.default_rng(6)
    planned = sample_size_for_known_sd(1, 1, looks.nominal_alpha(0.025))
    assert planned is not None
    power = {
        n: (estimate_mean(rng.normal(1, 1, (10_000, n)), looks=looks).p_value_above() <= 0.025).mean()
        for n in (10, planned)
    }
    assert power[10] < 0.7
    assert power[planned] >= 0.8


def test_the_sd_upper_bound_has_its_nominal_coverage() -> None:
    spreads = np.random.default_rng(5).normal(0, 1, (20_000, 5)).std(axis=1, ddof=1)
    assert np.mean([sd_upper_bound(sd, 4) >= 1 for sd in spreads]) == pytest.approx(0.8, abs=0.01)


def test_one_unit_has_no_power_and_two_suffice_for_a_tiny_sd() -> None:
    assert t_test_power(5.0, 1.0, 1) == equivalence_test_power(0.0, 0.001, 1.0, 1) == 0.0
    assert t_test_power(5.0, 0.001, 2) == pytest.approx(1.0)
    assert equivalence_test_power(0.0, 0.001, 1.0, 2) == pytest.approx(1.0)


def test_units_without_any_spread_are_counted_by_their_signs() -> None:
    """n equal differences have a chance of 2^-n; a single unit is never enough."""
    assert [sample_size_for_known_sd(0.01, 0.0, alpha) for alpha in (0.5, 0.25, 0.05, 0.025)] == [2, 2, 5, 6]


def test_every_sd_has_a_sample_size() -> None:
    """scipy has no value for some of them."""
    needed = [sample_size_for_known_sd(0.01, spread, 0.025) or 0 for spread in np.linspace(0.025, 0.027, 41)]
    assert needed[0] > 50
    assert needed == sorted(needed)
    assert t_test_power(1, 1, 1500) == pytest.approx(1)


def test_plans_from_five_units_have_the_promised_power_on_average() -> None:
    """Over pilot studies whose spreads are equally likely. Plans for the observed spread alone have much less."""

    def power_of(n: int | None, sd: float) -> float:
        assert n is not None
        return min(t_test_power(1, sd, n, 0.025), equivalence_test_power(0, sd, 1, n, 0.025))

    pilots = np.sqrt(scipy.stats.chi2.ppf([0.125, 0.375, 0.625, 0.875], 4) / 4)
    assert np.mean([power_of(sample_size_for_known_sd(1, sd), 1) for sd in pilots]) < 0.7
    assert 0.8 <= np.mean([power_of(sample_size_for_estimated_sd(1, sd, 4), 1) for sd in pilots]) < 0.9
    # Four fifths of the variance are noise, of which a sixteenth is left in the new study.
    after = (0.2 + 0.8 / 16) ** 0.5
    powers = [power_of(sample_size_for_estimated_sd(1, sd, 4, noise=0.8, left=1 / 16), after) for sd in pilots]
    assert 0.8 <= np.mean(powers) < 0.95


def test_a_spread_that_is_known_well_needs_as_many_units_as_a_known_one() -> None:
    assert sample_size_for_estimated_sd(1, 1, 100_000) == sample_size_for_known_sd(1, 1)
    assert sample_size_for_estimated_sd(1, 0, 4) == sample_size_for_known_sd(1, 0)
    assert sample_size_for_estimated_sd(1, 1, 100_000, noise=0.75, left=0) == sample_size_for_known_sd(1, 0.5)
    assert sample_size_for_estimated_sd(0.001, 1, 4) is None
