"""How many responses are drawn before a first test: from costs and noise, whatever the differences are."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from minrl.analysis.claims.catalogue import Claim, ClaimCatalogue, ComparisonRequest, HypothesisKind
from minrl.analysis.claims.evaluate import evaluate_claims
from minrl.analysis.claims.study_size import choose_reevaluation_k, extra_units_for_noise, find_fastest_k
from minrl.analysis.compare.interval_width import ResponseNoise, WidthAnalyzer
from minrl.analysis.measures.cost import SeedCost
from minrl.analysis.runs import Runs
from tests.analysis.conftest import SCORE

if TYPE_CHECKING:
    from tests.analysis.conftest import Planted

RELEVANT = 0.01
COST = SeedCost(training=100, response=1, problems=96)
TESTS = (ComparisonRequest("end_score", ("mine",), ("grpo",), HypothesisKind.equivalence, relevant=RELEVANT),)
CATALOGUE = ClaimCatalogue({"mine": "mine", "grpo": "grpo"}, {}, {"": ""}, (Claim(1, "They are equal.", TESTS),))


def test_the_fastest_evaluation_weighs_seeds_against_responses() -> None:
    """In seconds: 800 for eight more seeds; 200 + 160 with 16 responses, which leave a quarter; 50 + 640 with 64."""
    assert find_fastest_k(units=8, responses=4, cost=COST, seeds=10) == 16
    assert find_fastest_k(units=8, responses=64, cost=COST, seeds=10) == 0
    assert find_fastest_k(units=0, responses=4, cost=COST, seeds=10) == 0


@pytest.mark.parametrize("difference", [0.0, 0.3])
def test_the_choice_does_not_depend_on_the_difference(
    difference: float, planted: Planted, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A variance of relevant^2 needs (1.96 + 1.28)^2 = 10.5 units, at 2.5% on each side and with a power of 80%."""
    runs: Runs = planted({"grpo": {}, "mine": {SCORE: difference}})
    verdicts = evaluate_claims([runs], CATALOGUE)
    assert extra_units_for_noise(verdicts[0].findings, 0.025, [RELEVANT**2]) == pytest.approx(10.5, rel=0.01)
    monkeypatch.setattr("minrl.analysis.claims.study_size.estimate_seed_cost", lambda _: COST)
    for share, responses in ((0.8, 16), (0.02, 0)):
        monkeypatch.setattr(
            WidthAnalyzer, "estimate_response_noise", lambda *_, share=share: ResponseNoise(share * RELEVANT**2, 4 * 96)
        )
        assert choose_reevaluation_k(verdicts, runs) == responses
