"""The protocol keeps its promises: wrong verdicts, coverage and power on simulated studies, through `decide`."""

import numpy as np
import pytest
import scipy.stats

from benchmarks.calibration import (
    DESIGNS,
    PRECISE_SD,
    SD,
    SeedDesign,
    SimulatedRate,
    SimulatedStudies,
    familywise_error_rate,
    sequential_error_rate,
    simulate_power,
    simulate_t_coverage,
    worst_case_error_rate,
)
from minrl.analysis.claims.claims_file import load_claims
from minrl.analysis.statistics.power import t_test_power

STUDIES = 2000
CATALOGUE = load_claims()


@pytest.mark.parametrize("interaction", [True, False])
@pytest.mark.parametrize("design", DESIGNS, ids=str)
@pytest.mark.parametrize("question", CATALOGUE.questions)
def test_the_share_of_studies_with_any_wrong_verdict_is_bounded(
    question: str, design: SeedDesign, interaction: bool
) -> None:
    studies = SimulatedStudies(design, STUDIES, np.random.default_rng(1), interaction)
    rate = familywise_error_rate(CATALOGUE.by_question[question], design, studies)
    assert rate.share <= 0.06, str(rate)


@pytest.mark.parametrize("question", CATALOGUE.questions)
def test_error_rate_is_bounded_if_most_differences_are_irrelevant(question: str) -> None:
    studies = SimulatedStudies(DESIGNS[-1], STUDIES, np.random.default_rng(1), interaction=False, sd=PRECISE_SD)
    rate = familywise_error_rate(CATALOGUE.by_question[question], DESIGNS[-1], studies)
    assert rate.share <= 0.05, str(rate)


@pytest.mark.parametrize("question", CATALOGUE.questions)
def test_error_rate_is_bounded_with_repeated_looks(question: str) -> None:
    """Uncorrected, four looks come to 0.077 in the question `positive_only`."""
    studies = SimulatedStudies(DESIGNS[-1], STUDIES, np.random.default_rng(1), interaction=False)
    rate = sequential_error_rate(CATALOGUE.by_question[question], studies)
    assert rate.share <= 0.05, str(rate)


@pytest.mark.parametrize("question", CATALOGUE.questions)
def test_error_rate_is_bounded_at_the_null_boundary(question: str) -> None:
    rate = worst_case_error_rate(CATALOGUE.by_question[question], 10, STUDIES, np.random.default_rng(2))
    assert rate.share <= 0.06, str(rate)


def test_many_seeds_converge_to_the_true_mean() -> None:
    """With 4,000 seeds on each of two bases the differences' mean is the true one, of these bases."""
    [test] = next(claim for claim in CATALOGUE.claims if claim.id == 4).tests
    studies = SimulatedStudies(SeedDesign(2, 4000), 5, np.random.default_rng(3), effects={"Reinforce": -2.0})
    assert test.relevant is not None
    assert studies.differences(test).mean(axis=-1) == pytest.approx(studies.truth(test), abs=0.04 * test.relevant)
    assert abs(studies.truth(test) / test.relevant + 2).max() > 0.02  # these bases are not their recipe


def test_t_intervals_of_late_accuracy_cover() -> None:
    for n in (5, 10):
        assert 0.93 <= simulate_t_coverage(n, STUDIES, np.random.default_rng(2)).share <= 0.97


def test_power_is_that_of_a_two_sided_test() -> None:
    """Bases that differ by a third of the spread of runs: the score's."""
    claim = next(claim for claim in CATALOGUE.claims if claim.id == 4)
    sd = SD * (1 + 0.33**2) ** 0.5
    for effect in (1.0, 1.2):  # smaller ones may be shown not to matter
        found = simulate_power(claim, -effect, SeedDesign(10, 1), STUDIES, np.random.default_rng(4)).share
        assert found == pytest.approx(t_test_power(effect, sd, 10, 0.025), abs=0.04)


def test_a_rate_has_the_exact_interval() -> None:
    expected = scipy.stats.binomtest(97, 2000).proportion_ci()
    rate = SimulatedRate(97, 2000)
    assert (rate.low, rate.high) == pytest.approx((expected.low, expected.high))
    assert (SimulatedRate(0, 10).low, SimulatedRate(10, 10).high) == (0, 1)
