"""From estimates to verdicts: each statement on a test, and what a conjunction makes of them."""

import numpy as np
import pytest
import scipy.stats

from minrl.analysis.claims.catalogue import ComparisonRequest, Direction, HypothesisKind
from minrl.analysis.claims.decision import ClaimStatus, compute_p_values, decide_claims
from minrl.analysis.statistics.means import Array, estimate_mean

SD = 0.004
D = np.array([0.004, 0.0, 0.005, 0.008, 0.003])  # two-sided p 0.038
SPREAD = SD * np.array([-1.0, -0.5, 0, 0.5, 1.0])
UP = ComparisonRequest("score", ("GRPO",), ("RAFT",), HypothesisKind.superiority, Direction.greater, relevant=0.02)
DOWN = ComparisonRequest("score", ("GRPO",), ("RAFT",), HypothesisKind.superiority, Direction.less, relevant=0.02)
EQUAL = ComparisonRequest("score", ("GRPO",), ("RAFT",), HypothesisKind.equivalence, relevant=0.02)
NO_GAIN = ComparisonRequest("score", ("GRPO",), ("RAFT",), HypothesisKind.non_superiority, relevant=0.02)


def status(*claim: tuple[ComparisonRequest, Array], family: int = 1) -> ClaimStatus:
    return decide_claims([[(test, estimate_mean(differences)) for test, differences in claim]], family).status(0)


@pytest.mark.parametrize(
    ("test", "mean", "expected"),
    [
        (UP, 0.05, ClaimStatus.supported),
        (UP, -0.05, ClaimStatus.contradicted),
        (UP, 0.0, ClaimStatus.irrelevant),
        (UP, 0.01, ClaimStatus.irrelevant),  # above zero beyond doubt, and too near to it
        (UP, 0.02, ClaimStatus.supported),  # that it matters is not shown, and not claimed
        (UP, -0.01, ClaimStatus.irrelevant),
        (DOWN, -0.05, ClaimStatus.supported),
        (DOWN, 0.05, ClaimStatus.contradicted),
        (EQUAL, 0.0, ClaimStatus.supported),
        (EQUAL, 0.01, ClaimStatus.supported),
        (EQUAL, 0.05, ClaimStatus.contradicted),
        (EQUAL, -0.05, ClaimStatus.contradicted),
        (EQUAL, 0.02, ClaimStatus.undecided),
        (NO_GAIN, -0.05, ClaimStatus.supported),
        (NO_GAIN, 0.05, ClaimStatus.contradicted),
        (NO_GAIN, 0.02, ClaimStatus.undecided),
    ],
)
def test_each_kind_of_test_gives_one_verdict_for_a_difference(
    test: ComparisonRequest, mean: float, expected: ClaimStatus
) -> None:
    assert status((test, mean + SPREAD)) is expected


def test_no_difference_is_an_effect_in_one_claim_and_none_in_another() -> None:
    rng = np.random.default_rng(0)
    for mean in rng.uniform(-0.05, 0.05, 200):
        d = mean + rng.normal(0, 0.01, 8)
        up, down, equal = (status((test, d)) for test in (UP, DOWN, EQUAL))
        assert (up is ClaimStatus.irrelevant) == (down is ClaimStatus.irrelevant) == (equal is ClaimStatus.supported)
        assert (up is ClaimStatus.supported) == (down is ClaimStatus.contradicted)


def test_two_pairs_that_happen_to_agree_decide_nothing() -> None:
    for mean in (0.0, 0.05, -0.05):
        for test in (UP, EQUAL, NO_GAIN):
            assert status((test, mean + np.array([0.0, 1e-4]))) is ClaimStatus.undecided
            assert status((test, mean + np.array([0.0, 1e-4, 2e-4]))) is not ClaimStatus.undecided


def test_too_much_spread_decides_nothing() -> None:
    assert status((UP, 0.01 + 20 * SPREAD)) is ClaimStatus.undecided


def test_a_verdict_is_read_off_the_two_sided_interval() -> None:
    """A single claim is supported exactly where the 95% interval lies beyond zero."""
    d = np.array([0.0, 1.0, 2.0, 3.0, 4.0])
    low = scipy.stats.ttest_1samp(d, 0).confidence_interval().low
    for shift, expected in ((0.001, ClaimStatus.supported), (-0.001, ClaimStatus.undecided)):
        assert status((UP, d - low + shift)) is expected


def test_a_conjunction_needs_every_part_and_fails_with_one() -> None:
    up, down, none = (mean + SPREAD for mean in (0.05, -0.05, 0.0))
    assert status((UP, up), (UP, up)) is ClaimStatus.supported
    assert status((UP, up), (UP, down)) is ClaimStatus.contradicted
    assert status((UP, none), (DOWN, none)) is ClaimStatus.irrelevant
    assert status((UP, up), (UP, none)) is ClaimStatus.partial  # one part is large
    assert status((UP, none), (UP, down)) is ClaimStatus.contradicted  # the stronger statement
    assert status((UP, up), (EQUAL, none)) is ClaimStatus.supported
    assert status((UP, none), (EQUAL, none)) is ClaimStatus.partial


def test_a_failing_test_is_bonferroni_corrected() -> None:
    wide = ComparisonRequest(
        "score", ("GRPO",), ("RAFT",), HypothesisKind.superiority, Direction.greater, relevant=1e-6
    )
    assert float(scipy.stats.ttest_1samp(D, 0).pvalue) == pytest.approx(0.038, abs=0.001)
    assert status((wide, -D)) is ClaimStatus.contradicted
    assert status((wide, -D), (wide, 0.05 + SPREAD)) is ClaimStatus.undecided


def test_claims_that_were_not_tested_count_in_the_correction() -> None:
    fine = ComparisonRequest(
        "score", ("GRPO",), ("RAFT",), HypothesisKind.superiority, Direction.greater, relevant=1e-6
    )
    assert status((fine, D), family=1) is ClaimStatus.supported
    assert status((fine, D), family=2) is ClaimStatus.undecided
    decision = decide_claims([[(fine, estimate_mean(D))]], 2)
    assert float(decision.p[0]) == pytest.approx(4 * float(estimate_mean(D).p_value_above()))


def test_batched_decisions_equal_single_ones() -> None:
    """Three claims of one, two and two tests on 60 studies, whose effects lie on either side of what matters."""
    rng = np.random.default_rng(1)
    tests = ((UP,), (UP, EQUAL), (DOWN, NO_GAIN))
    means = rng.choice([-0.05, 0.0, 0.02, 0.05], (60, 5, 1))
    studies = iter(np.moveaxis(means + rng.normal(0, 0.01, (60, 5, 8)), 0, 1))  # of each test [studies, units]
    claims = [[(test, next(studies)) for test in claim] for claim in tests]
    together = decide_claims([[(test, estimate_mean(d)) for test, d in claim] for claim in claims], 4)
    statuses = set()
    for study in range(60):
        alone = decide_claims([[(test, estimate_mean(d[study])) for test, d in claim] for claim in claims], 4)
        for claim in range(3):
            assert together.p[claim, study] == pytest.approx(alone.p[claim])
            assert together.level[claim, study] == pytest.approx(alone.level[claim])
            shown = (together.supported, together.contradicted, together.irrelevant, together.partial)
            assert [each[claim, study] for each in shown] == [
                alone.status(claim) is each for each in list(ClaimStatus)[:4]
            ]
            statuses.add(alone.status(claim))
    assert len(statuses) == 5


@pytest.mark.parametrize(("claims", "units"), [(9, 10), (9, 15), (17, 15)])
def test_of_many_true_differences_of_0_any_is_decided_wrongly_in_5_percent_of_studies(claims: int, units: int) -> None:
    """Runs so precise that many claims are shown to have no relevant difference. Holm's correction: 8%, 11% and 18%."""
    drawn = np.random.default_rng(units).normal(0, 0.016, (claims, 2000, units))
    decision = decide_claims([[(UP, estimate_mean(differences))] for differences in drawn])
    assert decision.irrelevant.mean() > 0.3
    assert (decision.supported | decision.contradicted).any(axis=0).mean() <= 0.05


def test_a_relevant_difference_either_way_is_two_sided() -> None:
    outside = scipy.stats.ttest_1samp(0.02 + D, 0.02, alternative="greater").pvalue
    assert float(compute_p_values(EQUAL, estimate_mean(0.02 + D)).fails) == pytest.approx(2 * outside)
    assert float(compute_p_values(EQUAL, estimate_mean(-0.02 - D)).fails) == pytest.approx(2 * outside)


def test_a_claim_that_is_wide_open_is_tested_like_those_without_runs() -> None:
    """Of two tests one is a little above 0 and one a little below: a p above 1/2, which the two sides would double."""
    wide = 100 * SPREAD
    decision = decide_claims([[(UP, estimate_mean(0.05 + wide)), (UP, estimate_mean(-0.05 + wide))]], 3)
    assert (decision.p.tolist(), decision.level.tolist()) == ([1.0], [pytest.approx(0.05 / 3 / 2)])


def test_a_descriptive_test_gives_no_evidence() -> None:
    test = ComparisonRequest("crossover_step", ("GRPO",), ("RAFT",), HypothesisKind.description)
    p_values = compute_p_values(test, estimate_mean(SPREAD))
    assert (float(p_values.holds), float(p_values.fails), float(p_values.negligible)) == (1, 1, 1)


def test_a_question_without_tested_claims_decides_nothing() -> None:
    assert decide_claims([], 3).p.shape == (0,)


def test_the_p_of_a_supported_claim_is_that_of_its_weakest_test() -> None:
    weak, strong = (UP, estimate_mean(0.03 + SPREAD)), (UP, estimate_mean(0.1 + SPREAD))
    assert decide_claims([[strong]]).p[0] < decide_claims([[weak]]).p[0] == decide_claims([[strong, weak]]).p[0]
