"""Checks what `minrl init` and the dry run promise: the chance of each statement, and the smallest difference.

python -m benchmarks.printed_power
"""

from dataclasses import replace
from itertools import product

import numpy as np
from scipy.stats import ttest_1samp

from benchmarks.paper_runs import config_from_init, paper_curves, scale_effects, simulate_runs
from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.evaluate import evaluate_claims
from minrl.analysis.runs import Runs
from minrl.analysis.runs.archive import load_built_in_runs
from minrl.analysis.statistics.means import Array
from minrl.core.text_table import align_columns
from minrl.sweeps.planning.power.noise import RATIO_SD, TRAINING_SD, assume_seed_noise, measure_seed_noise
from minrl.sweeps.planning.power.statements import (
    assume_paper_effects,
    choose_nearest_paper_model,
    load_paper_statements,
    simulate_claim_power,
)
from minrl.sweeps.planning.power.summary import estimate_detectable_effect

SPLITS = 40
LOW, HIGH = 0, 1  # the ends of the assumed noise
# The scale, the seeds, the size of the effects and the noise, with the number of simulated studies.
DESIGNS = {("paper_small", 6, 1.0, LOW): 300, ("paper_small", 10, 0.5, HIGH): 100}
SWEEPS = ("paper_ablation", "positive_only", "group_size", "word_problems_tuned", "hard_word_problems")


def compute_printed_power(scale: str, seeds: int, size: float, noise_level: int) -> Array:
    config = config_from_init(scale)
    model, noise = choose_nearest_paper_model(config), assume_seed_noise(config)[noise_level]
    catalogue, effects = load_paper_statements(), assume_paper_effects(model, size)
    return np.array([simulate_claim_power(catalogue, claim, effects, seeds, noise) for claim in catalogue.claims])


def simulate_support_rates(scale: str, seeds: int, size: float, noise_level: int, studies: int) -> Array:
    """How often each statement is supported in whole simulated studies."""
    config, catalogue = config_from_init(scale), load_paper_statements()
    curves = scale_effects(paper_curves(choose_nearest_paper_model(config)), size)
    needed = {variant: curves[variant] for variant in catalogue.roles.values() if variant in curves}
    rng = np.random.default_rng(1)
    supported = []
    for _ in range(studies):
        runs = simulate_runs(needed, config, seeds, rng, TRAINING_SD[noise_level], RATIO_SD[noise_level])
        supported.append([verdict.status is ClaimStatus.supported for verdict in evaluate_claims([runs], catalogue)])
    return np.asarray(np.mean(supported, axis=0))


def estimate_detection_rate(runs: Runs, splits: int = SPLITS) -> tuple[float, float]:
    """Half of the seeds give the printed difference. Returns its mean, and how often the other half then finds it.

    The other half has the real noise of two variants, with random signs, and the printed difference as the true one.
    """
    metrics = runs.metrics
    key = min(key for key in runs.logged if key.startswith(("averaged/all/average_at", "final/all/average_at")))
    scores = metrics[metrics["key"] == key].pivot_table("value", "seed", "variant", observed=True)
    residuals = (scores - scores.mean()) * np.sqrt(len(scores) / (len(scores) - 1))
    rng = np.random.default_rng(0)
    printed, is_found = [], []
    for _ in range(splits):
        pilot, others = np.array_split(rng.permutation(scores.index), 2)
        subset = replace(runs, runs=runs.runs[runs.runs["seed"].isin(pilot)], plan=None)
        noise = measure_seed_noise(replace(subset, metrics=metrics[metrics["seed"].isin(pilot)]))
        assert noise is not None
        printed.append(estimate_detectable_effect(noise, len(others), len(scores.columns)))
        for variant, baseline in product(scores, repeat=2):
            if variant != baseline:
                errors = (residuals[variant] - residuals[baseline])[others] * rng.choice([-1, 1], len(others))
                is_found.append(ttest_1samp(printed[-1] + errors, 0).pvalue < 0.05 / (len(scores.columns) - 1))
    return float(np.mean(printed)), float(np.mean(is_found))


def main() -> None:
    rows = [["sweep", "printed difference, points", "found"]]
    for sweep in SWEEPS:
        runs = load_built_in_runs(sweep)
        assert runs is not None
        difference, rate = estimate_detection_rate(runs)
        rows.append([sweep, f"{100 * difference:.1f}", f"{rate:.0%}"])
    print("\n".join(align_columns(rows, "lrr")), end="\n\n")
    rows = [["scale", "seeds", "effects", "noise", "1: printed / simulated", "2", "3", "4"]]
    for design, studies in DESIGNS.items():
        pairs = zip(compute_printed_power(*design), simulate_support_rates(*design, studies), strict=True)
        cells = [f"{printed:.0%} / {rate:.0%}" for printed, rate in pairs]
        rows.append([*map(str, design[:-1]), "low" if design[-1] == LOW else "high", *cells])
    print("\n".join(align_columns(rows, "lrrlrrrr")))


if __name__ == "__main__":
    main()
