"""Measures how much the final accuracy varies between seeds, and how many seeds a comparison therefore needs.

    python -m benchmarks.seeds_needed word_problems.zip

The archive must have one sweep with a final evaluation. Prints two tables in Markdown.
"""

from __future__ import annotations

import argparse
from itertools import combinations
from pathlib import Path

import numpy as np
import pandas as pd

from minrl.analysis.runs.archive import read_beside
from minrl.analysis.runs.source import open_source
from minrl.analysis.statistics.power import power_t, units_needed
from minrl.core.errors import ConfigError
from minrl.core.text_table import TextTable

DIFFERENCES = (0.01, 0.02, 0.03, 0.05)
ONE_SIDED = 0.025  # of a two-sided test at 5%


def final_evaluations(archive: str) -> pd.DataFrame:
    """One row for each variant and seed: the accuracy, and its variance from sampling the responses."""
    runs = open_source(archive, Path("runs"))
    outcomes = read_beside(runs.source, runs.sweep, "final")
    if outcomes is None:
        raise ConfigError(f"{archive} has no final evaluation")
    problems = outcomes.to_pandas().merge(runs.runs[["run_id", "variant", "seed"]])
    problems["accuracy"] = problems["correct"] / problems["responses"]
    problems["variance"] = problems["accuracy"] * (1 - problems["accuracy"]) / (problems["responses"] - 1)
    by_run = problems.groupby(["variant", "seed"], sort=False)
    return pd.DataFrame({"accuracy": by_run["accuracy"].mean(), "variance": by_run["variance"].mean() / by_run.size()})


def spread_of_differences(accuracy: pd.DataFrame) -> float:
    """The standard deviation of the difference between two columns, pooled over all pairs of columns."""
    return float(np.sqrt(np.mean([(accuracy[a] - accuracy[b]).var() for a, b in combinations(accuracy, 2)])))


def seeds_needed(difference: float, spread: float) -> int | None:
    """With so many seeds, a paired t test at 5% detects this difference with 80% probability."""
    return units_needed(lambda seeds: power_t(difference, spread, seeds, ONE_SIDED))


def tables(evaluations: pd.DataFrame) -> str:
    accuracy = evaluations["accuracy"].unstack("variant")
    best, spread = accuracy.idxmax(axis="columns"), spread_of_differences(accuracy)
    rows = []
    for variant, values in accuracy.items():
        numbers = (f"{each:.3f}" for each in values.agg(["mean", "std", "min", "max"]))
        rows.append([str(variant), *numbers, f"{(best == variant).sum()} of {len(best)} seeds"])
    methods = TextTable(["Final accuracy", "Mean", "Standard deviation", "Lowest", "Highest", "Best method in"], rows)
    noise = np.sqrt(evaluations["variance"].mean())
    deviations = f"Standard deviation from sampling alone: {noise:.3f}. Of the difference of two methods: {spread:.3f}."
    seeds = ["Seeds", *(str(seeds_needed(each, spread)) for each in DIFFERENCES)]
    needed = TextTable(["True difference", *map(str, DIFFERENCES)], [seeds])
    return f"{methods.markdown()}\n\n{deviations}\n\n{needed.markdown()}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("archive")
    try:
        print(tables(final_evaluations(parser.parse_args().archive)))
    except ConfigError as error:
        parser.error(str(error))


if __name__ == "__main__":
    main()
