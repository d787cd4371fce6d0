"""How many responses are drawn before a first test: from costs and noise, whatever the differences are."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from minrl.analysis.claims.catalogue import Catalogue, Claim, Kind, Request
from minrl.analysis.claims.judge import judge
from minrl.analysis.claims.study_size import fastest, responses_before_test, units_for_noise
from minrl.analysis.compare.width import Sampled, Widths
from minrl.analysis.measures.cost import Cost
from minrl.analysis.runs import Runs
from tests.analysis.conftest import SCORE

if TYPE_CHECKING:
    from tests.analysis.conftest import Planted

RELEVANT = 0.01
COST = Cost(training=100, response=1, problems=96)
TESTS = (Request("end_score", ("mine",), ("grpo",), Kind.equivalence, relevant=RELEVANT),)
CATALOGUE = Catalogue({"mine": "mine", "grpo": "grpo"}, {}, {"": ""}, (Claim(1, "They are equal.", TESTS),))


def test_the_fastest_evaluation_weighs_seeds_against_responses() -> None:
    """In seconds: 800 for eight more seeds; 200 + 160 with 16 responses, which leave a quarter; 50 + 640 with 64."""
    assert fastest(units=8, responses=4, cost=COST, seeds=10) == 16
    assert fastest(units=8, responses=64, cost=COST, seeds=10) == 0
    assert fastest(units=0, responses=4, cost=COST, seeds=10) == 0


@pytest.mark.parametrize("difference", [0.0, 0.3])
def test_the_choice_does_not_depend_on_the_difference(
    difference: float, planted: Planted, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A variance of relevant^2 needs (1.96 + 1.28)^2 = 10.5 units, at 2.5% on each side and with a power of 80%."""
    runs: Runs = planted({"grpo": {}, "mine": {SCORE: difference}})
    verdicts = judge([runs], CATALOGUE)
    assert units_for_noise(verdicts[0].findings, 0.025, [RELEVANT**2]) == pytest.approx(10.5, rel=0.01)
    monkeypatch.setattr("minrl.analysis.claims.study_size.cost_of", lambda _: COST)
    for share, responses in ((0.8, 16), (0.02, 0)):
        monkeypatch.setattr(
            Widths, "estimate_response_noise", lambda *_, share=share: Sampled(share * RELEVANT**2, 4 * 96)
        )
        assert responses_before_test(verdicts, runs) == responses
