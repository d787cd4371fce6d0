"""The chance that a study confirms each of the four statements of arXiv 2504.11343, if the effects are the paper's.

It draws the endpoints of many studies, and decides them with the code of `minrl claims`.
"""

from __future__ import annotations

from functools import cache

import numpy as np
import pandas as pd

from minrl.analysis.claims.catalogue import Claim, ClaimCatalogue
from minrl.analysis.claims.claims_file import list_sweep_claims_files, load_claims
from minrl.analysis.claims.decision import decide_claims
from minrl.analysis.figures.paper import LLAMA, QWEN, read_digitised_curves, read_paper_table_1
from minrl.analysis.measures.end_scores import STEADY_SCORE
from minrl.analysis.statistics.means import estimate_mean
from minrl.core import keys
from minrl.sweeps.planning.power.noise import SeedNoise
from minrl.trainer.config import TrialConfig

PAPER_STATEMENTS = "paper_small"  # the built-in claims file
NUM_SIMULATIONS = 4000  # the standard error of a chance is below one point


@cache
def load_paper_statements() -> ClaimCatalogue:
    return load_claims(list_sweep_claims_files()[PAPER_STATEMENTS])


def choose_nearest_paper_model(config: TrialConfig) -> str:
    """The paper's model whose effects are assumed: its Llama for a Llama, and its Qwen for all others."""
    return LLAMA if "llama" in str(config.model.fetched or config.model.path).lower() else QWEN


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


def simulate_claim_power(claim: Claim, model: str, seeds: int, noise: SeedNoise, effect_size: float = 1.0) -> float:
    """The chance that one of the statements gets a "yes". effect_size: a factor on all of the paper's effects."""
    catalogue = load_paper_statements()
    rng = np.random.default_rng(0)
    # A measured noise is uncertain, so each study draws its true one.
    noise_factor = 1.0 if noise.df is None else np.sqrt(noise.df / rng.chisquare(noise.df, (NUM_SIMULATIONS, 1)))
    values = {}  # [studies, seeds], by endpoint and role
    for endpoint, role in dict.fromkeys((test.endpoint, role) for test in claim.tests for role in test.roles):
        mean = effect_size * load_paper_endpoints(model)[endpoint][catalogue.roles[role]]
        values[endpoint, role] = mean + noise_factor * rng.normal(
            0, noise.sd[endpoint] / np.sqrt(2), (NUM_SIMULATIONS, seeds)
        )
    estimates = [
        (test, estimate_mean(values[test.endpoint, test.of[0]] - values[test.endpoint, test.against[0]]))
        for test in claim.tests
    ]
    return float(decide_claims([estimates], family=len(catalogue.by_question[claim.question])).supported.mean())
