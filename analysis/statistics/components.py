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

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np
from numpy.typing import ArrayLike, NDArray

from minrl.analysis.statistics.means import About, Array


@dataclass(frozen=True)
class Components:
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


def components(
    differences: ArrayLike,
    by_problem: ArrayLike,
    noise: ArrayLike,
    bases: Sequence[str],
    about: About,
    repeats: float = 1.0,
) -> Components | None:
    """The sources of the interval that `analysis.statistics.means.estimate` returns for `differences` [units].

    by_problem: the differences for each problem [units, problems].
    noise: the variance that sampled responses add to each unit's mean over these problems [units].
    bases: the base model of each unit [units].
    repeats: how many times more responses `differences` uses than `by_problem`. With more, all variance from evaluation
    counts as noise and is divided by this factor.

    None if there are no degrees of freedom, or only one problem.
    """
    values, d, e = (np.asarray(each, dtype=np.float64) for each in (differences, by_problem, noise))
    place = np.unique(list(bases), return_inverse=True)[1]
    counts = np.bincount(place)
    share = np.zeros((len(counts), len(place)))
    share[place, np.arange(len(place))] = 1 / counts[place]  # averages units to base models
    seeds = len(place) - len(counts)
    if d.shape[1] < 2 or (len(counts) < 2 if about is About.recipe else not seeds):
        return None
    if about is About.bases:
        factor = float((1 / counts).sum()) / len(counts) ** 2
        total, evaluation = _spread(values, d, place, repeats)
        return _parts(total * factor, evaluation * factor, float(e.mean()) / repeats * factor)
    one = np.zeros(len(counts), dtype=int)
    total, evaluation = _spread(share @ values, share @ d, one, repeats)
    between = None
    if seeds:
        spread, within = _spread(values, d, place, repeats)
        between = max(0.0, spread - within) * float((1 / counts).mean()) / len(counts)
    return _parts(
        total / len(counts), evaluation / len(counts), float((share**2 @ e).mean()) / repeats / len(counts), between
    )


def _spread(values: Array, d: Array, place: NDArray[np.intp], repeats: float) -> tuple[float, float]:
    """The variance of a row within its group, and the part that evaluation adds."""
    groups = [place == group for group in np.unique(place)]
    df = len(place) - len(groups)
    total = sum(float(((values[rows] - values[rows].mean()) ** 2).sum()) for rows in groups) / df
    residual = sum(float((_without_means(d[rows]) ** 2).sum()) for rows in groups) / df / (d.shape[1] - 1)
    return total, residual / d.shape[1] / repeats


def _without_means(d: Array) -> Array:
    """`d` [rows, problems] without the means of rows and of problems."""
    return np.asarray(d - d.mean(axis=0) - d.mean(axis=1, keepdims=True) + d.mean())


def _parts(total: float, evaluation: float, responses: float, seeds: float | None = None) -> Components:
    """seeds: the part of the training variance that comes from seeds, if base models have their own part."""
    evaluation = min(evaluation, total)
    responses = min(responses, evaluation)
    training = total - evaluation
    of_seeds = training if seeds is None else min(seeds, training)
    return Components(responses, evaluation - responses, of_seeds, training - of_seeds)
