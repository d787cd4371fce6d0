"""How large a new study must be, from runs whose spread and noise are known."""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np
import pytest

from minrl.analysis.claims.catalogue import Claim, ClaimCatalogue, ComparisonRequest, HypothesisKind
from minrl.analysis.compare.interval_width import WidthAnalyzer, WidthBreakdown
from minrl.analysis.compare.unit_differences import UnitDifferences
from minrl.analysis.measures.cost import SeedCost
from minrl.analysis.runs import Runs
from minrl.analysis.statistics.power import sample_size_for_estimated_sd
from minrl.analysis.statistics.variance_components import VarianceComponents
from minrl.extras.claims.power import plan_seeds_for_new_study
from tests.analysis.conftest import SCORE

if TYPE_CHECKING:
    from tests.analysis.conftest import Planted

RELEVANT = 0.01


def claims(*endpoints: str) -> ClaimCatalogue:
    """One claim for each endpoint, all of the same question."""
    tests = [
        ComparisonRequest(each, ("mine",), ("grpo",), HypothesisKind.equivalence, relevant=RELEVANT)
        for each in endpoints
    ]
    entries = tuple(Claim(number, "They are equal.", (test,)) for number, test in enumerate(tests, start=1))
    return ClaimCatalogue({"mine": "mine", "grpo": "grpo"}, {}, {"": ""}, entries)


@pytest.fixture
def runs(planted: Planted, monkeypatch: pytest.MonkeyPatch) -> Runs:
    """Nine tenths of the variance are noise, of 4 responses to each of 96 problems. A seed trains for 100 s."""

    def of(self: WidthAnalyzer, endpoint: str, pairs: UnitDifferences, about: object = None) -> WidthBreakdown | None:
        variance = float(np.var(pairs.values, ddof=1)) / len(pairs.values)
        return (
            WidthBreakdown(VarianceComponents(0.9 * variance, 0.0, 0.1 * variance, 0.0), 4, 96)
            if endpoint == "score"
            else None
        )

    monkeypatch.setattr(WidthAnalyzer, "decompose", of)
    monkeypatch.setattr(
        "minrl.extras.claims.power.estimate_seed_cost",
        lambda _: SeedCost(training=100, response=1, problems=96),
    )
    return planted({"grpo": {}, "mine": {SCORE: 0.005}}, range(6), noise=0.02)


def test_the_fastest_study_has_enough_seeds_for_each_claim_on_final_accuracy(runs: Runs) -> None:
    """Two claims of a question share the error rate, even if only one is on final accuracy."""
    [plan] = plan_seeds_for_new_study(runs, claims("end_score", "entropy_late"), [4, 16, 64])
    values = runs.metrics[(runs.metrics["key"] == SCORE) & (runs.metrics["step"] == 20)]
    table = values.pivot(index="seed", columns="variant", values="value")
    sd = float((table["mine"] - table["grpo"]).std())
    units = {
        k: sample_size_for_estimated_sd(RELEVANT, sd, 5, 0.05 / 4, noise=0.9 * sd**2, left=4 / k) or 0
        for k in (4, 16, 64)
    }
    seconds = {k: units[k] * (100 + k) for k in units}
    assert plan.responses == min(seconds, key=lambda k: seconds[k])
    assert (plan.units, plan.seconds) == (units[plan.responses], seconds[plan.responses])


def test_other_claims_do_not_need_a_precise_evaluation(runs: Runs) -> None:
    assert plan_seeds_for_new_study(runs, claims("entropy_late"), [4, 16]) == []
