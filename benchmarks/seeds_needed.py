"""Measures how much the final accuracy varies between seeds, and how many seeds a comparison therefore needs.

    python -m benchmarks.seeds_needed word_problems.zip

The archive must have one sweep with a final evaluation. Prints two tables in Markdown, and a third that compares
the last policy with the averaged weights, if the runs have them.
"""

from __future__ import annotations

import argparse
from itertools import combinations
from pathlib import Path

import numpy as np
import pandas as pd

from minrl.analysis.measures.endpoints import ENDPOINTS
from minrl.analysis.measures.histories import RunHistories
from minrl.analysis.runs import Runs
from minrl.analysis.runs.archive import read_extra_table
from minrl.analysis.runs.source import open_source
from minrl.analysis.statistics.power import find_min_sample_size, t_test_power
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.text_table import TextTable

DIFFERENCES = (0.01, 0.02, 0.03, 0.05)
ONE_SIDED_ALPHA = 0.025  # of a two-sided test at 5%
TWO_POINTS = 0.02
RESAMPLES = 2000
FINAL_ENDPOINTS = {"last policy": "final_score", "averaged weights": "averaged_score"}


def read_final_evaluations(archive: str) -> pd.DataFrame:
    """One row for each variant and seed: the accuracy, and its variance from sampling the responses."""
    runs = open_source(archive, Path("runs"))
    if runs.axes:
        raise ConfigError(f"{archive} has the axis {runs.axes[0]}: give a sweep without axes")
    outcomes = read_extra_table(runs.source, runs.sweep, "final")
    if outcomes is None:
        raise ConfigError(f"{archive} has no final evaluation")
    problems = outcomes.to_pandas().merge(runs.runs[["run_id", "variant", "seed"]])
    problems["accuracy"] = problems["correct"] / problems["responses"]
    problems["variance"] = problems["accuracy"] * (1 - problems["accuracy"]) / (problems["responses"] - 1)
    by_run = problems.groupby(["variant", "seed"], sort=False)
    return pd.DataFrame({"accuracy": by_run["accuracy"].mean(), "variance": by_run["variance"].mean() / by_run.size()})


def pooled_difference_sd(accuracy: pd.DataFrame) -> float:
    """The standard deviation of the difference between two columns, pooled over all pairs of columns."""
    differences = [first - second for first, second in combinations(accuracy.to_numpy(dtype=float).T, 2)]
    variances = np.nanvar(differences, axis=1, ddof=1)
    return float(np.sqrt(variances.mean()))


def compute_seeds_needed(difference: float, spread: float) -> int | None:
    """The number of seeds with which a paired t test at 5% detects this difference with 80% probability."""
    return find_min_sample_size(lambda seeds: t_test_power(difference, spread, seeds, ONE_SIDED_ALPHA))


def format_seed_tables(evaluations: pd.DataFrame) -> str:
    accuracy = evaluations["accuracy"].unstack("variant")
    best, spread = accuracy.idxmax(axis="columns"), pooled_difference_sd(accuracy)
    rows = []
    for variant, values in accuracy.items():
        numbers = (f"{value:.3f}" for value in values.agg(["mean", "std", "min", "max"]))
        rows.append([str(variant), *numbers, f"{(best == variant).sum()} of {len(best)} seeds"])
    methods = TextTable(["Final accuracy", "Mean", "Standard deviation", "Lowest", "Highest", "Best method in"], rows)
    noise = np.sqrt(evaluations["variance"].mean())
    deviations = f"Standard deviation from sampling alone: {noise:.3f}. Of the difference of two methods: {spread:.3f}."
    seeds = ["Seeds", *(str(compute_seeds_needed(value, spread)) for value in DIFFERENCES)]
    needed = TextTable(["True difference", *map(str, DIFFERENCES)], [seeds])
    return f"{methods.markdown()}\n\n{deviations}\n\n{needed.markdown()}"


def last_and_averaged_scores(runs: Runs) -> dict[str, pd.DataFrame]:
    """The accuracies [seeds, variants] for each of `FINAL_ENDPOINTS`. Empty if the runs have no averaged weights."""
    if keys.AVERAGE_POWER not in runs.logged:
        return {}
    histories, table = RunHistories(runs), runs.runs.set_index("run_id")[["seed", "variant"]]
    return {
        label: table.assign(value=histories.measure(ENDPOINTS[name])).pivot_table("value", "seed", "variant")
        for label, name in FINAL_ENDPOINTS.items()
    }


def format_averaging_table(scores: dict[str, pd.DataFrame]) -> str:
    """Compares the last policy with the averaged weights: spreads, and the ratio of a difference's variances."""
    rows = []
    for label, accuracy in scores.items():
        spread, means = pooled_difference_sd(accuracy), accuracy.mean()
        deviations = (np.sqrt(accuracy.var().mean()), spread, means.std())
        needed = compute_seeds_needed(TWO_POINTS, spread)
        rows.append([label, f"{means.mean():.3f}", *(f"{value:.4f}" for value in deviations), str(needed)])
    head = ["End of a run", "Accuracy", "SD between seeds", "SD of a difference", "SD between methods"]
    last, averaged = (accuracy.to_numpy() for accuracy in scores.values())
    resamples = np.random.default_rng(0).integers(len(last), size=(RESAMPLES, len(last)))
    ratios = [_variance(last[seeds]) / _variance(averaged[seeds]) for seeds in resamples if np.ptp(seeds)]
    low, high = np.quantile(ratios, (0.025, 0.975))
    return (
        f"{TextTable([*head, 'Seeds for 2 points'], rows).markdown()}\n\n"
        f"Variance of a difference, last policy over averaged weights: {_variance(last) / _variance(averaged):.1f} "
        f"({low:.1f} to {high:.1f}; 95% bootstrap interval over {len(last)} seeds)."
    )


def _variance(accuracy: np.ndarray) -> float:
    return pooled_difference_sd(pd.DataFrame(accuracy)) ** 2


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("archive")
    try:
        archive = parser.parse_args().archive
        print(format_seed_tables(read_final_evaluations(archive)))
        if scores := last_and_averaged_scores(open_source(archive, Path("runs"))):
            print(f"\n{format_averaging_table(scores)}")
    except ConfigError as error:
        parser.error(str(error))


if __name__ == "__main__":
    main()
