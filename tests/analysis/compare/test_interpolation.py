"""At a budget, no test rests on a value between distant evaluations."""

from __future__ import annotations

import numpy as np
import pytest

from benchmarks.interpolation import equal_curves
from minrl.analysis.claims.catalogue import Catalogue, Claim, Direction, Kind, Request
from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.judge import judge
from minrl.analysis.compare import require
from minrl.analysis.compare.comparisons import Comparisons, compare
from minrl.analysis.compare.estimator import Doubt
from minrl.analysis.measures.x_axis import XAxis

TOKENS = XAxis.generated_tokens


def study(factor: float, **options):
    return [equal_curves(factor, np.random.default_rng(0), **options)]


def test_a_budget_before_the_first_evaluation_has_no_test_and_the_advice_works() -> None:
    difference = compare(study(8), "dear", "cheap", budget=TOKENS)
    assert (difference.is_tested, difference.p, difference.n) == (False, 1, 10)
    assert difference.effect < -0.02  # the straight line
    assert "evaluation.every=1" in difference.untested
    again = compare(study(8, every=1), "dear", "cheap", budget=TOKENS)
    assert again.low < 0 < again.high


def test_a_difference_that_straight_lines_cause_gets_no_star() -> None:
    difference = compare(study(3, noise=0.003), "dear", "cheap", budget=TOKENS)
    assert difference.high < 0
    assert (difference.is_in_doubt, difference.doubt) == (True, Doubt.interpolation)


def test_equal_costs_keep_the_plain_test() -> None:
    difference = compare(study(1), "dear", "cheap", budget=TOKENS)
    assert difference.p == pytest.approx(difference.unchecked_p)


@pytest.mark.parametrize(("endpoint", "budget"), [("score", TOKENS), ("score_at_common_tokens", XAxis.step)])
def test_a_claim_is_not_tested_there(endpoint: str, budget: XAxis) -> None:
    test = Request(endpoint, ("dear",), ("cheap",), Kind.superiority, Direction.less, 0.01, budget=budget)
    catalogue = Catalogue({"dear": "dear", "cheap": "cheap"}, {}, {"": ""}, (Claim(1, "It is worse.", (test,)),))
    [verdict] = judge(study(8), catalogue)
    assert verdict.status is ClaimStatus.not_tested
    assert "evaluation.every" in verdict.missing[0]


def test_a_requirement_fails_there() -> None:
    [tested] = require.judge(Comparisons(study(8), budget=TOKENS), "cheap", "dear", [require.parse("score >= 0")])
    assert tested.answer is require.Answer.opposite
    assert "evaluation.every" in require.lines(tested)[0]
