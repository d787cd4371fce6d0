"""At a budget, no test rests on a value between distant evaluations."""

import numpy as np
import pytest

from benchmarks.interpolation import simulate_equal_curves
from minrl.analysis.claims.catalogue import Claim, ClaimCatalogue, ComparisonRequest, Direction, HypothesisKind
from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.evaluate import evaluate_claims
from minrl.analysis.compare.comparisons import Comparisons, compare_variants
from minrl.analysis.compare.estimator import Doubt
from minrl.analysis.measures.x_axis import XAxis
from minrl.extras.gate import requirements
from minrl.extras.gate.lines import format_requirement_result

TOKENS = XAxis.generated_tokens


def study(factor: float, **options):
    return [simulate_equal_curves(factor, np.random.default_rng(0), **options)]


def test_a_budget_before_the_first_evaluation_has_no_test_and_the_advice_works() -> None:
    difference = compare_variants(study(8), "dear", "cheap", budget=TOKENS)
    assert (difference.is_tested, difference.p, difference.n) == (False, 1, 10)
    assert difference.effect < -0.02  # the straight line
    assert "evaluation.every=1" in difference.untested
    again = compare_variants(study(8, every=1), "dear", "cheap", budget=TOKENS)
    assert again.low < 0 < again.high


def test_a_difference_from_linear_interpolation_is_not_significant() -> None:
    difference = compare_variants(study(3, noise=0.003), "dear", "cheap", budget=TOKENS)
    assert difference.high < 0
    assert (difference.is_in_doubt, difference.doubt) == (True, Doubt.interpolation)


def test_equal_costs_keep_the_plain_test() -> None:
    difference = compare_variants(study(1), "dear", "cheap", budget=TOKENS)
    assert difference.p == pytest.approx(difference.unchecked_p)


@pytest.mark.parametrize(("endpoint", "budget"), [("score", TOKENS), ("score_at_common_tokens", XAxis.step)])
def test_a_claim_is_not_tested_between_distant_evaluations(endpoint: str, budget: XAxis) -> None:
    test = ComparisonRequest(
        endpoint, ("dear",), ("cheap",), HypothesisKind.superiority, Direction.less, 0.01, budget=budget
    )
    catalogue = ClaimCatalogue({"dear": "dear", "cheap": "cheap"}, {}, {"": ""}, (Claim(1, "It is worse.", (test,)),))
    [verdict] = evaluate_claims(study(8), catalogue)
    assert verdict.status is ClaimStatus.not_tested
    assert "evaluation.every" in verdict.missing[0]


def test_a_requirement_fails_between_distant_evaluations() -> None:
    [tested] = requirements.evaluate_requirements(
        Comparisons(study(8), budget=TOKENS), "cheap", "dear", [requirements.parse_requirement("score >= 0")]
    )
    assert tested.answer is requirements.GateOutcome.opposite
    assert "evaluation.every" in format_requirement_result(tested)[0]
