"""Two controls for each claim of arXiv 2504.11343: simulated runs in which it is true, and runs in which it is false.

python -m benchmarks.paper_controls
python -m benchmarks.paper_controls --rivals    # how often the four statements get a "yes" for the wrong reason
"""

import argparse
from collections.abc import Mapping, Sequence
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
from minrl.analysis.claims.claims_file import PAPER_STATEMENTS, find_claims_file, load_claims
from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.evaluate import evaluate_claims
from minrl.analysis.figures.paper import LLAMA, QWEN
from minrl.core.text_table import align_columns
from minrl.sweeps.planning.power.noise import RATIO_SD, TRAINING_SD
from minrl.sweeps.planning.power.statements import CONTROL, choose_nearest_paper_model

CurvesByVariant = Mapping[str, TrueCurves]
# Effects near the margin need the second number. A control only checks the claim, so it may look twice.
SEEDS = (20, 300)
STUDIES = 100  # for each rival cause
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
    if test.test is HypothesisKind.share or baseline == CONTROL:  # the variant ends below its baseline
        behind = curves.get(catalogue.roles[test.against[-1]], curves[CONTROL]).shift(-PLANTED_EFFECT)
        return {**curves, variant: behind}
    if test.test is HypothesisKind.superiority:
        return {**curves, variant: curves[baseline], baseline: curves[variant]}
    ahead = curves[baseline].shift(PLANTED_EFFECT)
    return {**curves, variant: replace(curves[variant], accuracy=ahead.accuracy, final_accuracy=ahead.final_accuracy)}


def run_control(curves: CurvesByVariant, catalogue: ClaimCatalogue, claim: Claim, scale: str) -> tuple[str, int]:
    """The word that `minrl claims` prints for the claim, and the seeds that this took."""
    needed = {variant: curves[variant] for variant in catalogue.list_needed_variants(claim) if variant in curves}
    catalogue = replace(catalogue, claims=tuple(replace(other, beside=()) for other in catalogue.claims))
    for seeds in SEEDS:
        runs = simulate_runs(needed, config_from_init(scale), seeds, np.random.default_rng(claim.id))
        verdicts = brief.select_tested_verdicts(evaluate_claims([runs], catalogue, only=[claim.id]))
        word = brief.format_yes_no_unclear(verdicts[0]) if verdicts else "not tested"
        if word != brief.UNCLEAR:
            break
    return word, seeds


def list_rival_causes() -> dict[str, tuple[CurvesByVariant, tuple[int, ...]]]:
    """Studies in which statements are false or empty, with the ids of these statements.

    GRPO gains a third of the paper's 33 points, and Reinforce half as much. Entropy and KL are the paper's.
    """
    paper = paper_curves(QWEN)
    true_shares = {
        "grpo": 1.0,
        "raftpp": 1.0,
        "reinforce": 0.5,
        "reinforce_remove_all_wrong": 1.0,
        "reinforce_rej": 1.0,
    }

    def with_gains(**shares: float) -> dict[str, TrueCurves]:
        return {
            variant: replace(paper["grpo"].scale_gain(share / 3), entropy=paper[variant].entropy, kl=paper[variant].kl)
            for variant, share in (true_shares | shares).items()
        }

    true = with_gains()
    all_four = (1, 2, 3, 4)
    return {
        "all variants lose accuracy": (
            with_gains(**{name: share - 1.5 for name, share in true_shares.items()}),
            all_four,
        ),
        "GRPO gains nothing": (with_gains(grpo=0.0, reinforce=-0.5), all_four),
        "shuffled rewards gain as much as GRPO": (with_gains(shuffled_rewards=1.0), all_four),
        "RAFT++ and shuffled rewards both reach 85%": (with_gains(raftpp=0.85, shuffled_rewards=0.85), (1,)),
        "each share is exactly its threshold": (
            with_gains(raftpp=0.75, reinforce_remove_all_wrong=0.75, reinforce_rej=0.9),
            (1, 3, 4),
        ),
        "entropy and KL are those of GRPO": (true | dict.fromkeys(("raftpp", "reinforce_rej"), true["grpo"]), (2, 4)),
        "normalizing gives 80% of GRPO's lead": (with_gains(reinforce_remove_all_wrong=0.6, reinforce_rej=0.6), (3, 4)),
        "the filter helps, but GRPO has no lead": (with_gains(reinforce=1.0, reinforce_remove_all_wrong=1.5), (3,)),
    }


def count_supported(curves: CurvesByVariant, ids: Sequence[int], studies: int) -> dict[int, int]:
    """In how many studies of `paper_small` each of these statements gets a "yes". Half have the high noise."""
    catalogue, config = load_claims(find_claims_file(PAPER_STATEMENTS)), config_from_init(PAPER_STATEMENTS)
    rng, counts = np.random.default_rng(0), dict.fromkeys(ids, 0)
    for study in range(studies):
        runs = simulate_runs(curves, config, 10, rng, TRAINING_SD[study % 2], RATIO_SD[study % 2])
        for verdict in evaluate_claims([runs], catalogue, only=ids):
            counts[verdict.claim.id] += verdict.status is ClaimStatus.supported
    return counts


def print_rival_causes() -> None:
    rows = [["truth", "1", "2", "3", "4"]]
    for truth, (curves, ids) in list_rival_causes().items():
        rates = {number: f"{count / STUDIES:.0%}" for number, count in count_supported(curves, ids, STUDIES).items()}
        rows.append([truth, *(rates.get(number, "") for number in (1, 2, 3, 4))])
    print("\n".join(align_columns(rows, "lrrrr")))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rivals", action="store_true")
    if parser.parse_args().rivals:
        print_rival_causes()
        return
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
