"""Splits the width of an interval into its sources: sampled responses, choice of problems, training, and base models.

A unit u is a seed on a base model, with one run of each variant. On problem i their accuracies differ by

    d[u, i] = mean + common[i] + training[u] + interaction[u, i] + noise[u, i]

All units have the same problems. `common`, the part of a problem's effect that all units share, moves the mean of every
unit by the same amount, so it does not add to the spread between units. The interval depends on the variance over units
of

    D[u] = mean_i d[u, i]:    var(training) + var(interaction) / n + var(noise) / n    with n problems

`interaction` is how much more a problem suits one of the unit's two policies than in other units. Other problems would
give another mean of it. `noise` comes from sampling responses. A two-way analysis of variance without replication
separates both from `training`: the mean square of d without the means of units and problems estimates
var(interaction) + var(noise). The caller knows the noise from the responses.

Errors that are clustered by problem and paired by model follow Miller (arXiv 2411.00640).
"""

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np
from numpy.typing import ArrayLike, NDArray

from minrl.analysis.statistics.means import Array, InferenceScope


@dataclass(frozen=True)
class VarianceComponents:
    """Variances that add up to the squared standard error of a mean difference.

    training: from training seeds; includes base models if each of them has only one seed.
    bases: from base models alone; 0 if the mean applies only to these base models, or if the design cannot separate
    them from seeds.

    An estimated variance can be negative or larger than the total. Then evaluation (responses and problems) counts as
    the whole variance, or responses as the whole evaluation, and the other part is 0.
    """

    responses: float
    problems: float
    training: float
    bases: float

    @property
    def total(self) -> float:
        """The squared standard error."""
        return self.responses + self.problems + self.training + self.bases

    @property
    def shares(self) -> dict[str, float]:
        """The share of each source in the total; all 0 if there is no variance."""
        return {name: value / self.total if self.total else 0.0 for name, value in vars(self).items()}


def decompose_variance(
    differences: ArrayLike,
    by_problem: ArrayLike,
    noise: ArrayLike,
    bases: Sequence[str],
    about: InferenceScope,
    repeats: float = 1.0,
) -> VarianceComponents | None:
    """Splits the squared standard error of the mean of `differences` [units] into its sources.

    by_problem: the differences for each problem [units, problems].
    noise: the variance that sampled responses add to each unit's mean over these problems [units].
    bases: the base model of each unit [units].
    repeats: how many times more responses `differences` uses than `by_problem`. With more, all variance from evaluation
    counts as noise and is divided by this factor.

    None if there are no degrees of freedom, or only one problem.
    """
    values, problem_diffs, noise_variances = (
        np.asarray(array, dtype=np.float64) for array in (differences, by_problem, noise)
    )
    base_index = np.unique(list(bases), return_inverse=True)[1]
    counts = np.bincount(base_index)
    base_weights = np.zeros((len(counts), len(base_index)))
    base_weights[base_index, np.arange(len(base_index))] = 1 / counts[base_index]  # averages units to base models
    within_df = len(base_index) - len(counts)
    if problem_diffs.shape[1] < 2 or (len(counts) < 2 if about is InferenceScope.recipe else not within_df):
        return None
    if about is InferenceScope.bases:
        factor = float((1 / counts).sum()) / len(counts) ** 2
        total, evaluation = _estimate_within_variance(values, problem_diffs, base_index, repeats)
        return _build_components(total * factor, evaluation * factor, float(noise_variances.mean()) / repeats * factor)
    single_group = np.zeros(len(counts), dtype=int)
    total, evaluation = _estimate_within_variance(
        base_weights @ values, base_weights @ problem_diffs, single_group, repeats
    )
    seed_variance = None
    if within_df:
        within_total, within_evaluation = _estimate_within_variance(values, problem_diffs, base_index, repeats)
        seed_variance = max(0.0, within_total - within_evaluation) * float((1 / counts).mean()) / len(counts)
    return _build_components(
        total / len(counts),
        evaluation / len(counts),
        float((base_weights**2 @ noise_variances).mean()) / repeats / len(counts),
        seed_variance,
    )


def _estimate_within_variance(
    values: Array, problem_diffs: Array, group_index: NDArray[np.intp], repeats: float
) -> tuple[float, float]:
    """The within-group variance of `values` [rows], and the part of it that evaluation adds.

    problem_diffs: [rows, problems]. group_index: [rows].
    """
    groups = [group_index == group for group in np.unique(group_index)]
    df = len(group_index) - len(groups)
    total = sum(float(((values[rows] - values[rows].mean()) ** 2).sum()) for rows in groups) / df
    residual = (
        sum(float((_double_center(problem_diffs[rows]) ** 2).sum()) for rows in groups)
        / df
        / (problem_diffs.shape[1] - 1)
    )
    return total, residual / problem_diffs.shape[1] / repeats


def _double_center(problem_diffs: Array) -> Array:
    """Subtracts the row means and the column means from `problem_diffs` [rows, problems]."""
    return np.asarray(
        problem_diffs - problem_diffs.mean(axis=0) - problem_diffs.mean(axis=1, keepdims=True) + problem_diffs.mean()
    )


def _build_components(
    total: float, evaluation: float, responses: float, seeds: float | None = None
) -> VarianceComponents:
    """Splits the variance `total` into components, none of which is negative.

    seeds: the part of the training variance that comes from seeds, if base models have a separate component.
    """
    evaluation = min(evaluation, total)
    responses = min(responses, evaluation)
    training = total - evaluation
    seed_variance = training if seeds is None else min(seeds, training)
    return VarianceComponents(responses, evaluation - responses, seed_variance, training - seed_variance)
