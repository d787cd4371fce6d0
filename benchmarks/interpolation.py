"""Measures how often equal learning curves get a star at equal tokens, if the steps of one variant cost more.

python -m benchmarks.interpolation
"""

import argparse

import numpy as np
import pandas as pd

from minrl.analysis.compare.comparisons import compare_variants
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.statistics.means import ALPHA
from minrl.core import keys
from minrl.core.text_table import TextTable

STEPS, EVALUATE_EVERY, SEEDS = 50, 10, 10
NOISE = 0.01  # of one evaluation
COST_FACTORS = (1, 1.5, 2, 2.5, 3, 4, 8)
SCORE = keys.val_key(keys.VAL_ALL, keys.average_at(4))


def simulate_equal_curves(
    factor: float, rng: np.random.Generator, noise: float = NOISE, every: int = EVALUATE_EVERY
) -> Runs:
    """Two variants with the same accuracy at equal tokens. It rises from 0.2 to 0.6, and flattens."""
    rows, metric_rows = [], []
    for variant, cost in (("cheap", 1.0), ("dear", factor)):
        for seed in range(SEEDS):
            run = {"run_id": f"{variant}-{seed}", "variant": variant, "point": variant, "seed": seed}
            rows.append(run | {"sweep": "made", "state": "done", "code_hash": "0"})
            for step in range(STEPS + 1):
                metric_rows.append(run | {"step": step, "key": keys.PERF_GENERATED_TOKENS, "value": cost * step})
                if step % every == 0:
                    accuracy = 0.6 - 0.4 * np.exp(-cost * step / 25) + rng.normal(0, noise)
                    metric_rows.append(run | {"step": step, "key": SCORE, "value": accuracy})
    return Runs(
        "made", pd.DataFrame(rows), pd.DataFrame(metric_rows).assign(timestamp=pd.Timestamp(0)), (), ("cheap", "dear")
    )


def simulate_false_positives(factor: float, studies: int) -> tuple[float, float, float]:
    """The shares of studies with a test, with a star, and with an interval that excludes 0."""
    rng = np.random.default_rng([0, int(10 * factor)])
    differences = [
        compare_variants([simulate_equal_curves(factor, rng)], "dear", "cheap", budget=XAxis.generated_tokens)
        for _ in range(studies)
    ]
    intervals = [
        difference.estimate.unchecked.interval() for difference in differences if difference.estimate is not None
    ]
    shares = (
        [difference.is_tested for difference in differences],
        [difference.p < ALPHA for difference in differences],
        [a * b > 0 for a, b in intervals],
    )
    tested, starred, excluding = (float(np.mean(flags)) for flags in shares)
    return tested, starred, excluding


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--studies", type=int, default=500)
    studies = parser.parse_args().studies
    rows = [
        [f"{factor:g} times as much", *(f"{share:.0%}" for share in simulate_false_positives(factor, studies))]
        for factor in COST_FACTORS
    ]
    print(TextTable(["A step costs", "Tested", "False stars", "With straight lines alone"], rows).markdown())


if __name__ == "__main__":
    main()
