"""The chance that a study confirms each of the four statements of arXiv 2504.11343, if the effects are the paper's.

It draws the endpoints of many studies, and decides them with the code of `minrl claims`.
"""

from functools import cache

import numpy as np
import pandas as pd

from minrl.analysis.claims.catalogue import Claim, ClaimCatalogue, ComparisonRequest
from minrl.analysis.claims.claims_file import PAPER_STATEMENTS, list_sweep_claims_files, load_claims
from minrl.analysis.claims.decision import decide_claims
from minrl.analysis.figures.paper import LLAMA, QWEN, read_digitised_curves, read_paper_table_1
from minrl.analysis.measures.end_scores import STEADY_SCORE
from minrl.analysis.runs.untrained import UNTRAINED_VARIANT
from minrl.analysis.statistics.means import MeanEstimate, estimate_mean
from minrl.config import TrialConfig
from minrl.core import keys
from minrl.sweeps.planning.power.noise import SeedNoise

# The paper's effects are assumed only from a third of its 300 steps on, and for batches that are not tiny.
MIN_STEPS, MAX_STEPS, MIN_BATCH = 100, 300, 256
CONTROL = "shuffled_rewards"
NUM_SIMULATIONS = 4000  # the standard error of a chance is below one point


@cache
def load_paper_statements() -> ClaimCatalogue:
    return load_claims(list_sweep_claims_files()[PAPER_STATEMENTS])


def choose_nearest_paper_model(config: TrialConfig) -> str:
    """The paper's model whose effects are assumed: its Llama for a Llama, and its Qwen for all others."""
    return LLAMA if "llama" in str(config.model.path).lower() else QWEN


@cache
def load_paper_endpoints(model: str) -> pd.DataFrame:
    """The paper's results, with a row for each variant and a column for each endpoint. Ratios are logs, over GRPO.

    Figure 4 shows only Llama, and only training accuracy. A variant that table 1 lacks gets the accuracy of
    Reinforce-Rej, plus its difference from Reinforce-Rej in that figure.
    """
    table = read_paper_table_1().dropna(subset=["variant"])
    accuracy = table[table["model"] == model].set_index("variant")["average"]
    training = _load_late_curve_values(4, LLAMA, "train_accuracy")
    from_figure = accuracy["reinforce_rej"] + training.sub(training["reinforce_rej"], axis=0).mean()
    entropy = _load_late_curve_values(3, model, "entropy").mean()
    kl = _load_late_curve_values(4, LLAMA, "kl_loss").mean()
    return pd.DataFrame(
        {
            STEADY_SCORE: accuracy.combine_first(from_figure),
            "entropy_ratio": np.log(entropy / entropy["grpo"]),
            "kl_ratio": np.log(kl / kl["grpo"]),
        }
    )


def _load_late_curve_values(figure: int, model: str, metric: str) -> pd.DataFrame:
    """The digitised points in the last quarter of a figure: [steps, variants]."""
    points = read_digitised_curves(figure)
    points = points[(points["model"] == model) & (points["metric"] == metric)]
    late: pd.DataFrame = points[points["step"] > (1 - keys.LATE_SHARE) * points["step"].max()]
    return late.pivot(index="step", columns="variant", values="value")


def is_length_covered(config: TrialConfig) -> bool:
    """Whether the paper's effects may be assumed for runs of this length."""
    batch = config.rollout.prompts_per_step * config.rollout.n
    return MIN_STEPS <= config.trainer.steps <= MAX_STEPS and batch >= MIN_BATCH


def assume_paper_effects(model: str, size: float = 1.0) -> pd.DataFrame:
    """`load_paper_endpoints` times `size`, with accuracy as the gain over the base model. The control gains nothing."""
    table = read_paper_table_1()
    effects = load_paper_endpoints(model).copy()
    effects[STEADY_SCORE] -= table[(table["model"] == model) & table["variant"].isna()]["average"].item()
    return size * effects.reindex([*effects.index, UNTRAINED_VARIANT, CONTROL], fill_value=0.0)


def simulate_claim_power(
    catalogue: ClaimCatalogue, claim: Claim, effects: pd.DataFrame, seeds: int, noise: SeedNoise
) -> float:
    """The chance that the gain is shown and the claim gets a "yes". effects: as from `assume_paper_effects`."""
    gain_tests = catalogue.gain.tests if catalogue.gain else ()
    rng = np.random.default_rng(0)
    # A measured noise is uncertain, so each study draws its true one.
    noise_factor = 1.0 if noise.df is None else np.sqrt(noise.df / rng.chisquare(noise.df, (NUM_SIMULATIONS, 1)))
    values = {}  # [studies, seeds], by endpoint and role
    measured = ((test.endpoint, role) for test in (*claim.tests, *gain_tests) for role in test.roles)
    for endpoint, role in dict.fromkeys(measured):
        if role == UNTRAINED_VARIANT:
            errors = rng.normal(0, np.sqrt(noise.base_variance), (NUM_SIMULATIONS, 1)).repeat(seeds, axis=1)
        else:
            errors = noise_factor * rng.normal(0, noise.sd[endpoint] / np.sqrt(2), (NUM_SIMULATIONS, seeds))
        values[endpoint, role] = effects[endpoint][catalogue.roles[role]] + errors

    def estimate_test(test: ComparisonRequest) -> tuple[ComparisonRequest, MeanEstimate]:
        weights = dict(zip(test.against, test.side_weights[1] or (1.0,), strict=True))
        baseline = sum(weight * values[test.endpoint, role] for role, weight in weights.items())
        estimate = estimate_mean(values[test.endpoint, test.of[0]] - baseline)
        return test, estimate.with_shared_variance(weights.get(UNTRAINED_VARIANT, 0.0) ** 2 * noise.base_variance)

    family = len(catalogue.by_question[claim.question])
    is_supported = decide_claims([list(map(estimate_test, claim.tests))], family).supported
    for test in gain_tests:
        is_supported &= decide_claims([[estimate_test(test)]]).supported
    return float(is_supported.mean())
