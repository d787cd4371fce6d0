"""Finds the problems that are solved more or less often in one evaluation than in another, beyond chance.

Each problem gets Fisher's exact test on its correct and wrong responses, summed over the runs. The tests are corrected
for the number of problems (Holm), so two evaluations of the same models list any problem in at most 5% of cases.
"""

from dataclasses import dataclass

import numpy as np
import pandas as pd
from scipy.special import gammaln

from minrl.analysis.statistics.holm import holm_adjust
from minrl.analysis.statistics.means import ALPHA, Array

MIN_CHANGE = 0.5  # the smallest change that is listed, as a share of a problem's responses
LISTING_RULE = (
    f"A problem is listed if its share of correct responses differs by {100 * MIN_CHANGE:.0f} points or more, and "
    "sampling cannot explain this (Fisher's exact test, corrected for all problems)."
)
_RUN_COLUMNS = ["base", "seed"]


@dataclass(frozen=True)
class ChangedProblems:
    """The ids of the problems that are solved more often, and less often. note: the rule, or why it can find none."""

    better: tuple[str, ...]
    worse: tuple[str, ...]
    note: str


def find_changes_over_training(solved: pd.DataFrame) -> ChangedProblems:
    """Compares the last evaluation with the first. `solved` has the recorded results of one grid cell."""
    first, last = (solved[solved["step"] == step] for step in (solved["step"].min(), solved["step"].max()))
    # Only runs that have reached the last step.
    return _find_changed_problems(last, first.merge(last[_RUN_COLUMNS].drop_duplicates()))


def find_changes_between_variants(solved: pd.DataFrame, other: pd.DataFrame) -> ChangedProblems:
    """Compares the last evaluations of two grid cells."""
    first, second = (table[table["step"] == table["step"].max()] for table in (solved, other))
    return _find_changed_problems(first, second)


def _find_changed_problems(first: pd.DataFrame, second: pd.DataFrame) -> ChangedProblems:
    sums = [table.groupby("problem_id", sort=False)[["correct", "responses"]].sum() for table in (first, second)]
    counts = sums[0].join(sums[1], how="inner", rsuffix="_other")
    if counts.empty:
        return ChangedProblems((), (), "The two evaluations have no problem in common.")
    correct, size, other_correct, other_size = counts.to_numpy(dtype=float).T
    if len(counts) * _fisher_p_values(size, size, np.zeros_like(size), other_size).min() > ALPHA:
        reason = f"{size.max():.0f} responses to each problem are too few to tell a change from sampling"
        return ChangedProblems((), (), f"{reason}: add seeds, or raise evaluation.k.")
    change = correct / size - other_correct / other_size
    is_significant = (holm_adjust(_fisher_p_values(correct, size, other_correct, other_size)) <= ALPHA) & (
        np.abs(change) >= MIN_CHANGE - 1e-9
    )
    better, worse = (tuple(map(str, counts.index[is_significant & (sign * change > 0)])) for sign in (1, -1))
    return ChangedProblems(better, worse, LISTING_RULE)


def _fisher_p_values(correct: Array, size: Array, other_correct: Array, other_size: Array) -> Array:
    """The two-sided p-value of Fisher's exact test for each problem. All arrays are [problems]."""
    tables, table_index = np.unique([correct, size, other_correct, other_size], axis=1, return_inverse=True)
    return np.array([_fisher_p_value(*table) for table in tables.T])[table_index.ravel()]


def _fisher_p_value(correct: float, size: float, other_correct: float, other_size: float) -> float:
    """Twice the smaller tail of the hypergeometric distribution.

    It avoids `scipy.stats`, whose import would take a tenth of a report's time.
    """
    total_correct = correct + other_correct
    support = np.arange(max(0.0, total_correct - other_size), min(size, total_correct) + 1)
    cells = np.array([support, size - support, total_correct - support, other_size - total_correct + support])
    log_weights = -gammaln(cells + 1).sum(axis=0)
    weights = np.exp(log_weights - log_weights.max())
    tail = min(weights[support <= correct].sum(), weights[support >= correct].sum())
    return float(min(1.0, 2 * tail / weights.sum()))
