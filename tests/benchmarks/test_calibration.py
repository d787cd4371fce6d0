"""The protocol keeps its promises: wrong verdicts, coverage and power on simulated studies, through `decide`."""

from __future__ import annotations

import numpy as np
import pytest
import scipy.stats

from benchmarks.calibration import (
    DESIGNS,
    PRECISE,
    SD,
    Design,
    Rate,
    Studies,
    any_wrong,
    any_wrong_at_a_look,
    bootstrap_coverage,
    interval_coverage,
    on_the_edge,
    power,
)
from minrl.analysis.claims.claims_file import load_claims
from minrl.analysis.statistics.power import t_test_power

STUDIES = 2000
CATALOGUE = load_claims()


@pytest.mark.parametrize("interaction", [True, False])
@pytest.mark.parametrize("design", DESIGNS, ids=str)
@pytest.mark.parametrize("question", CATALOGUE.questions)
def test_the_share_of_studies_with_any_wrong_verdict_is_bounded(
    question: str, design: Design, interaction: bool
) -> None:
    studies = Studies(design, STUDIES, np.random.default_rng(1), interaction)
    rate = any_wrong(CATALOGUE.by_question[question], design, studies)
    assert rate.share <= 0.06, str(rate)


@pytest.mark.parametrize("question", CATALOGUE.questions)
def test_so_it_is_where_most_claims_are_shown_to_have_no_relevant_difference(question: str) -> None:
    studies = Studies(DESIGNS[-1], STUDIES, np.random.default_rng(1), interaction=False, sd=PRECISE)
    rate = any_wrong(CATALOGUE.by_question[question], DESIGNS[-1], studies)
    assert rate.share <= 0.05, str(rate)


@pytest.mark.parametrize("question", CATALOGUE.questions)
def test_so_it_is_where_a_study_is_looked_at_again_and_again(question: str) -> None:
    """Uncorrected, four looks come to 0.077 in the question `positive_only`."""
    studies = Studies(DESIGNS[-1], STUDIES, np.random.default_rng(1), interaction=False)
    rate = any_wrong_at_a_look(CATALOGUE.by_question[question], studies)
    assert rate.share <= 0.05, str(rate)


@pytest.mark.parametrize("question", CATALOGUE.questions)
def test_so_it_is_where_every_claim_is_false_by_a_hair(question: str) -> None:
    rate = on_the_edge(CATALOGUE.by_question[question], 10, STUDIES, np.random.default_rng(2))
    assert rate.share <= 0.06, str(rate)


def test_the_truth_of_a_simulated_study_is_what_many_seeds_come_to() -> None:
    """With 4,000 seeds on each of two bases the differences' mean is the true one, of these bases."""
    [test] = next(claim for claim in CATALOGUE.claims if claim.id == 4).tests
    studies = Studies(Design(2, 4000), 5, np.random.default_rng(3), effects={"Reinforce": -2.0})
    assert test.relevant is not None
    assert studies.differences(test).mean(axis=-1) == pytest.approx(studies.truth(test), abs=0.04 * test.relevant)
    assert abs(studies.truth(test) / test.relevant + 2).max() > 0.02  # these bases are not their recipe


def test_t_intervals_of_late_accuracy_cover() -> None:
    for n in (5, 10):
        assert 0.93 <= interval_coverage(n, STUDIES, np.random.default_rng(2)).share <= 0.97


def test_bootstrap_bands_of_five_seeds_cover_too_rarely_to_decide() -> None:
    assert bootstrap_coverage(5, 500, np.random.default_rng(3)).share < 0.93


def test_power_is_that_of_a_two_sided_test() -> None:
    """Bases that differ by a third of the spread of runs: the score's."""
    claim = next(claim for claim in CATALOGUE.claims if claim.id == 4)
    sd = SD * (1 + 0.33**2) ** 0.5
    for effect in (1.0, 1.2):  # smaller ones may be shown not to matter
        found = power(claim, -effect, Design(10, 1), STUDIES, np.random.default_rng(4)).share
        assert found == pytest.approx(t_test_power(effect, sd, 10, 0.025), abs=0.04)


def test_a_rate_has_the_exact_interval() -> None:
    expected = scipy.stats.binomtest(97, 2000).proportion_ci()
    rate = Rate(97, 2000)
    assert (rate.low, rate.high) == pytest.approx((expected.low, expected.high))
    assert (Rate(0, 10).low, Rate(10, 10).high) == (0, 1)
