"""Finds the problems that are solved more or less often in one evaluation than in another, beyond chance.

Each problem gets Fisher's exact test on its correct and wrong responses, summed over the runs. The tests are corrected
for the number of problems (Holm), so two evaluations of the same models list any problem in at most 5% of cases.
"""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np
import pandas as pd
from scipy.special import gammaln

from minrl.analysis.statistics.holm import holm
from minrl.analysis.statistics.means import ALPHA, Array

LARGE = 0.5  # the smallest change that is listed, as a share of a problem's responses
RULE = (
    f"A problem is listed if its share of correct responses differs by {100 * LARGE:.0f} points or more, and sampling "
    "cannot explain this (Fisher's exact test, corrected for all problems)."
)
_RUN = ["base", "seed"]


@dataclass(frozen=True)
class Changes:
    """The ids of the problems that are solved more often, and less often. note: the rule, or why it can find none."""

    better: tuple[str, ...]
    worse: tuple[str, ...]
    note: str


def in_training(solved: pd.DataFrame) -> Changes:
    """The last evaluation compared with the first, for the rows of `read_solved` of one point."""
    first, last = (solved[solved["step"] == step] for step in (solved["step"].min(), solved["step"].max()))
    return _changes(last, first.merge(last[_RUN].drop_duplicates()))  # only runs that have reached the last step


def between_variants(solved: pd.DataFrame, other: pd.DataFrame) -> Changes:
    """The last evaluation of one point compared with that of another."""
    first, second = (each[each["step"] == each["step"].max()] for each in (solved, other))
    return _changes(first, second)


def _changes(first: pd.DataFrame, second: pd.DataFrame) -> Changes:
    sums = [each.groupby("problem_id", sort=False)[["correct", "responses"]].sum() for each in (first, second)]
    both = sums[0].join(sums[1], how="inner", rsuffix="_other")
    if both.empty:
        return Changes((), (), "The two evaluations have no problem in common.")
    correct, size, other_correct, other_size = both.to_numpy(dtype=float).T
    if len(both) * _fisher(size, size, np.zeros_like(size), other_size).min() > ALPHA:
        few = f"{size.max():.0f} responses to each problem are too few to tell a change from sampling"
        return Changes((), (), f"{few}: add seeds, or raise evaluation.k.")
    change = correct / size - other_correct / other_size
    is_real = (holm(_fisher(correct, size, other_correct, other_size)) <= ALPHA) & (np.abs(change) >= LARGE - 1e-9)
    better, worse = (tuple(map(str, both.index[is_real & (sign * change > 0)])) for sign in (1, -1))
    return Changes(better, worse, RULE)


def _fisher(correct: Array, size: Array, other_correct: Array, other_size: Array) -> Array:
    """Twice the smaller one-sided p-value of each problem."""
    tables, places = np.unique([correct, size, other_correct, other_size], axis=1, return_inverse=True)
    return np.array([_p_value(*table) for table in tables.T])[places.ravel()]


def _p_value(correct: float, size: float, other_correct: float, other_size: float) -> float:
    """From the hypergeometric distribution. Importing that of `scipy.stats` would take a tenth of a report."""
    both = correct + other_correct
    possible = np.arange(max(0.0, both - other_size), min(size, both) + 1)
    cells = np.array([possible, size - possible, both - possible, other_size - both + possible])
    logs = -gammaln(cells + 1).sum(axis=0)
    weights = np.exp(logs - logs.max())
    tail = min(weights[possible <= correct].sum(), weights[possible >= correct].sum())
    return float(min(1.0, 2 * tail / weights.sum()))
