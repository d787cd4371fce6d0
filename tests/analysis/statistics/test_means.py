"""Mean differences against numbers worked by hand, against scipy, and at the edges where formulas end."""

import numpy as np
import pytest
import scipy.stats

from minrl.analysis.statistics.looks import ONE_LOOK, PlannedLooks
from minrl.analysis.statistics.means import (
    InferenceScope,
    choose_inference_scope,
    estimate_heterogeneity,
    estimate_mean,
)

pytestmark = pytest.mark.filterwarnings("error")
D = [0.01, 0.02, 0.015, -0.003, 0.02]
TWO = ["a", "a", "a", "b", "b", "b"]


def test_a_mean_by_hand() -> None:
    # 1, 2, 3: mean 2, sd 1, standard error 1/sqrt 3; t(0.975, 2) = 4.30265
    estimated = estimate_mean([1.0, 2.0, 3.0])
    assert (estimated.n, estimated.df, float(estimated.mean), float(estimated.sd)) == (3, 2, 2.0, pytest.approx(1.0))
    assert float(estimated.interval()[1] - estimated.mean) == pytest.approx(4.30265 / 3**0.5, abs=1e-5)
    # With 2 degrees of freedom P(T > t) = 1/2 - t / (2 sqrt(2 + t^2)), at t = 2 sqrt 3
    assert float(estimated.p_value_above()) == pytest.approx(0.5 - 12**0.5 / (2 * 14**0.5))


def test_two_bases_by_hand() -> None:
    """Base a has 1, 2, 3 and base b 5, 6, 7: means 2 and 6, a spread of 1 within each."""
    d = [1.0, 2.0, 3.0, 5.0, 6.0, 7.0]
    these = estimate_mean(d, TWO)
    # The variance within is (2 + 2) / 4 = 1; the mean of two means of three has 1 / 6 of it
    assert (float(these.mean), these.df, these.n) == (4.0, 4, 6)
    assert float(these.se) == pytest.approx(6**-0.5)
    recipe = estimate_mean(d, TWO, InferenceScope.recipe)
    # The bases are the units: 2 and 6 have a standard deviation of sqrt 8, their mean an error of 2
    assert (float(recipe.mean), recipe.df, recipe.n, float(recipe.se)) == (4.0, 1, 2, pytest.approx(2.0))


def test_bases_count_the_same_however_many_seeds_they_have() -> None:
    assert float(estimate_mean([1.0, 3.0, 3.0, 3.0], ["a", "b", "b", "b"]).mean) == 2.0


@pytest.mark.parametrize("null", [0.0, 0.02, -0.005])
def test_one_base_is_scipys_t_test(null: float) -> None:
    estimated = estimate_mean(D)
    for alternative, p in (("greater", estimated.p_value_above(null)), ("less", estimated.p_value_below(null))):
        assert float(p) == pytest.approx(scipy.stats.ttest_1samp(D, null, alternative=alternative).pvalue)
    expected = scipy.stats.ttest_1samp(D, null).confidence_interval(0.95)
    assert tuple(map(float, estimated.interval())) == pytest.approx((expected.low, expected.high))


def test_a_seed_on_each_base_is_the_t_test_too() -> None:
    assert estimate_mean(D, list("abcde"), InferenceScope.recipe).p_value_above() == pytest.approx(
        estimate_mean(D).p_value_above()
    )


def test_batched_estimates_equal_single_ones() -> None:
    studies = np.random.default_rng(0).normal(0.3, 1, (50, 6))
    for about in InferenceScope:
        together = estimate_mean(studies, TWO, about)
        alone = [estimate_mean(study, TWO, about) for study in studies]
        assert together.p_value_below().tolist() == pytest.approx([float(each.p_value_below()) for each in alone])
        assert together.p_value_within(0.5).tolist() == pytest.approx(
            [float(each.p_value_within(0.5)) for each in alone]
        )


def test_equivalence_needs_both_sides() -> None:
    lower = scipy.stats.ttest_1samp(D, -0.02, alternative="greater").pvalue
    upper = scipy.stats.ttest_1samp(D, 0.02, alternative="less").pvalue
    assert float(estimate_mean(D).p_value_within(0.02)) == pytest.approx(max(lower, upper))


def test_heterogeneity_is_scipys_analysis_of_variance() -> None:
    d = np.random.default_rng(1).normal([0, 0, 0, 2, 2, 2], 1)
    spread = estimate_heterogeneity(d, TWO)
    assert spread is not None
    expected = scipy.stats.f_oneway(d[:3], d[3:])
    assert spread.p == pytest.approx(expected.pvalue)
    within = (d[:3].var(ddof=1) + d[3:].var(ddof=1)) / 2
    assert spread.sd == pytest.approx(((expected.statistic - 1) * within / 3) ** 0.5)


def test_heterogeneity_of_bases_with_different_numbers_of_seeds() -> None:
    """Means 1, 5 and 9 of 2, 2 and 4 seeds around 6: (2 * 25 + 2 * 1 + 4 * 9) / 2 = 44 between them, 8 / 5 within.

    Seeds a base, for that: (8 - (4 + 4 + 16) / 8) / 2 = 2.5.
    """
    d = [0.0, 2.0, 4.0, 6.0, 8.0, 8.0, 10.0, 10.0]
    spread = estimate_heterogeneity(d, list("aabbcccc"))
    assert spread is not None
    assert spread.sd == pytest.approx(((44 - 1.6) / 2.5) ** 0.5)
    assert spread.p == pytest.approx(scipy.stats.f_oneway(d[:2], d[2:4], d[4:]).pvalue)


def test_bases_that_differ_while_their_seeds_agree_differ_for_certain() -> None:
    spread = estimate_heterogeneity([1.0, 1.0, 2.0, 2.0], ["a", "a", "b", "b"])
    assert spread is not None
    assert (spread.sd, spread.p) == (pytest.approx(0.5**0.5), 0.0)
    hardly = estimate_heterogeneity([1.0, 1.0, 1.0 + 1e-7, 1.0 + 1e-7], ["a", "a", "b", "b"])
    assert hardly is not None
    assert hardly.p == 0.0


def test_heterogeneity_takes_several_bases_and_a_second_seed() -> None:
    assert estimate_heterogeneity(D, ["a"] * 5) is None
    assert estimate_heterogeneity(D, list("abcde")) is None
    same = estimate_heterogeneity([1.0, 1.0, 1.0, 1.0], ["a", "a", "b", "b"])
    assert same is not None
    assert (same.sd, same.p) == (0.0, 1.0)


@pytest.mark.parametrize(
    ("bases", "about"),
    [
        (["a"] * 5, InferenceScope.bases),
        (["a", "a", "b", "b"], InferenceScope.bases),
        (["a", "b", "c"], InferenceScope.recipe),
        (["a"], InferenceScope.bases),
        (list("abcde") * 2, InferenceScope.recipe),
        (list("abcd") * 2, InferenceScope.bases),
    ],
)
def test_the_design_determines_the_inference_scope(bases: list[str], about: InferenceScope) -> None:
    assert choose_inference_scope(bases) is about


def test_an_interval_takes_three_units_and_a_degree_of_freedom() -> None:
    assert [estimate_mean(D[:n]).has_enough_units for n in (1, 2, 3)] == [False, False, True]
    assert not estimate_mean(D[:3], list("abc")).has_enough_units, "a seed on each base leaves no spread within them"


def test_one_unit_can_reject_nothing() -> None:
    for estimated in (estimate_mean([0.5]), estimate_mean([0.5, 0.6], ["a", "b"])):
        assert (
            float(estimated.p_value_above()),
            float(estimated.p_value_below()),
            float(estimated.p_value_within(10)),
        ) == (1, 1, 1)
        assert tuple(map(float, estimated.interval())) == (-np.inf, np.inf)


@pytest.mark.parametrize("n", [2, 5, 10])
def test_without_spread_the_sign_flip_p_stands_in(n: int) -> None:
    """Of the 2^n patterns of signs one alone has a mean as far out as n equal differences have."""
    for same in (0.1, 0.1 + np.arange(n) * 1e-14, 1e6 + np.arange(n) * 1e-9, -3.0):
        d = np.broadcast_to(np.asarray(same, dtype=float), (n,))
        estimated = estimate_mean(d)
        ahead, behind = (
            (estimated.p_value_above(), estimated.p_value_below())
            if d[0] > 0
            else (estimated.p_value_below(), estimated.p_value_above())
        )
        assert (float(ahead), float(behind)) == (0.5**n, 1)
        assert estimated.interval()[0] == pytest.approx(estimated.interval()[1])


def test_the_tie_tolerance_is_relative_to_each_study() -> None:
    """1e-7 apart is rounding where differences are a million, and a spread where they are a tenth."""
    apart = np.array([0.0, 1.0, 2.0]) * 1e-7
    estimated = estimate_mean(np.array([1e6 + apart, 0.1 + apart]))
    assert estimated.se.tolist() == [0.0, pytest.approx(1e-7 / 3**0.5, rel=1e-6)]
    least = estimate_mean(np.outer([0.9e-12, 1.1e-12], 3**0.5 * np.arange(3)))
    assert least.se.tolist() == [0.0, pytest.approx(1.1e-12)]


def test_equal_runs_differ_in_nothing_and_are_equivalent_once_there_are_enough() -> None:
    estimated = estimate_mean(np.zeros(5))
    assert (float(estimated.p_value_above()), float(estimated.p_value_below()), float(estimated.mean)) == (1, 1, 0)
    assert float(estimated.p_value_within(0.02)) == 0.5**5


@pytest.mark.parametrize("bad", [[], [0.1, float("nan")], 0.3])
def test_invalid_differences_are_rejected(bad: object) -> None:
    with pytest.raises(ValueError, match="differences"):
        estimate_mean(bad)  # type: ignore[arg-type]


def test_an_interval_holds_at_every_planned_look() -> None:
    """Studies of no effect that are looked at after 4, 6, 8 and 10 units, and end at the first that excludes zero."""
    d = np.random.default_rng(6).normal(0, 1, (4000, 10))
    sizes = (4, 6, 8, 10)
    for looks, low, high in ((ONE_LOOK, 0.1, 0.2), (PlannedLooks(sizes), 0.04, 0.06)):
        estimates = [estimate_mean(d[:, :n], looks=looks) for n in sizes]
        outside = [(each.interval()[0] > 0) | (each.interval()[1] < 0) for each in estimates]
        rejected = [np.minimum(each.p_value_above(), each.p_value_below()) <= 0.025 for each in estimates]
        assert low < np.any(outside, axis=0).mean() < high
        assert np.any(rejected, axis=0).mean() == pytest.approx(np.any(outside, axis=0).mean(), abs=0.005)
