"""Two controls for each claim of arXiv 2504.11343: simulated runs in which it is true, and runs in which it is false.

python -m benchmarks.paper_controls
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

import numpy as np

from benchmarks.paper_runs import (
    PAPER_STEPS,
    SCALES,
    TrueCurves,
    config_from_init,
    figure_4_curves,
    paper_curves,
    simulate_runs,
)
from minrl.analysis.claims import brief
from minrl.analysis.claims.catalogue import Claim, ClaimCatalogue, ComparisonRequest, HypothesisKind
from minrl.analysis.claims.claims_file import find_claims_file, load_claims
from minrl.analysis.claims.evaluate import evaluate_claims
from minrl.analysis.figures.paper import LLAMA
from minrl.core.text_table import align_columns
from minrl.sweeps.planning.power.statements import PAPER_STATEMENTS, choose_nearest_paper_model

CurvesByVariant = Mapping[str, TrueCurves]
# Effects near the margin need the second number. A control only checks the claim, so it may look twice.
SEEDS = (20, 300)
PLANTED_EFFECT = 0.03  # an effect on accuracy, where the paper has none: three margins
CLAIMS_WITHOUT_NUMBERS = (5, 8, 9)  # figure 2 is not digitised, and the paper has no pass@k


def published_curves(claim: Claim, scale: str) -> CurvesByVariant:
    """The paper's curves for this claim, of the model that is nearest to the scale's."""
    model = choose_nearest_paper_model(config_from_init(scale))
    return figure_4_curves() if model == LLAMA and "figure 4" in claim.where else paper_curves(model)


def plant_claim(curves: CurvesByVariant, claim: Claim) -> CurvesByVariant:
    """Adds the claimed effect if the paper's numbers do not show it. Other claims keep the paper's curves."""
    planted = dict(curves)
    if "PPO" in claim.roles:
        planted |= {"ppo": curves["raft"], "dpo": curves["raft"].shift(-PLANTED_EFFECT)}
    elif claim.id == 5:
        planted["raftpp_no_clip"] = curves["raft"].shift(-PLANTED_EFFECT)
    elif claim.id == 6:
        lead = PLANTED_EFFECT * np.sin(2 * np.pi * PAPER_STEPS / PAPER_STEPS[-1])
        planted["raftpp"] = replace(curves["raftpp"], accuracy=curves["grpo"].accuracy + lead)
    elif claim.id in (8, 9):
        exploring = curves["raftpp"].shift(PLANTED_EFFECT, entropy_factor=2)
        planted |= dict.fromkeys(("raftpp_clip_higher", "raftpp_entropy_bonus", "reinforce"), exploring)
    elif claim.id == 10:
        planted["reinforce_remove_all_wrong"] = curves["reinforce_mean_zero"].shift(PLANTED_EFFECT)
    elif claim.id == 12:
        planted["reinforce_rej"] = curves["reinforce_rej"].shift(PLANTED_EFFECT)
    return planted


def reverse_effect(curves: CurvesByVariant, catalogue: ClaimCatalogue, test: ComparisonRequest) -> CurvesByVariant:
    """Makes one test false: its variants change places, or the first leads clearly where it should not."""
    variant, baseline = catalogue.roles[test.of[0]], catalogue.roles[test.against[0]]
    if test.test is HypothesisKind.superiority:
        return {**curves, variant: curves[baseline], baseline: curves[variant]}
    ahead = curves[baseline].shift(PLANTED_EFFECT)
    return {**curves, variant: replace(curves[variant], accuracy=ahead.accuracy, final_accuracy=ahead.final_accuracy)}


def run_control(curves: CurvesByVariant, catalogue: ClaimCatalogue, claim: Claim, scale: str) -> tuple[str, int]:
    """The word that `minrl claims` prints for the claim, and the seeds that this took."""
    needed = {catalogue.roles[role]: curves[catalogue.roles[role]] for role in claim.roles}
    catalogue = replace(catalogue, claims=tuple(replace(other, beside=()) for other in catalogue.claims))
    for seeds in SEEDS:
        runs = simulate_runs(needed, config_from_init(scale), seeds, np.random.default_rng(claim.id))
        verdicts = brief.select_tested_verdicts(evaluate_claims([runs], catalogue, only=[claim.id]))
        word = brief.format_yes_no_unclear(verdicts[0]) if verdicts else "not tested"
        if word != brief.UNCLEAR:
            break
    return word, seeds


def main() -> None:
    rows = [["claims", "id", "runs", *SCALES]]
    for name in (PAPER_STATEMENTS, "paper"):
        catalogue = load_claims(find_claims_file(name))
        for claim in catalogue.claims:
            cells: dict[str, list[str]] = {}
            for scale in SCALES:
                published = published_curves(claim, scale)
                true_curves = plant_claim(published, claim)
                controls = {} if claim.id in CLAIMS_WITHOUT_NUMBERS else {"the paper's": published}
                if claim.notes or claim.id in CLAIMS_WITHOUT_NUMBERS:
                    controls["planted"] = true_curves
                controls["opposite"] = reverse_effect(true_curves, catalogue, claim.tests[0])
                for kind, curves in controls.items():
                    word, seeds = run_control(curves, catalogue, claim, scale)
                    cells.setdefault(kind, []).append(f"{word} ({seeds})")
            rows += [[name, str(claim.id), kind, *results] for kind, results in cells.items()]
    print("\n".join(align_columns(rows, "lrl" + "l" * len(SCALES))))


if __name__ == "__main__":
    main()
