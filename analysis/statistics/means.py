"""Estimates a mean difference over units, and its uncertainty.

A difference belongs to one unit: two runs with the same seed and base model. Seeds on one base model show how much
training varies from there. They say nothing about other base models, where the same change may have a larger or smaller
effect. So there are two valid means (`InferenceScope`), which differ in what counts as independent.

All functions work on the last axis, so that simulations with thousands of studies use the same code as real ones.

Degenerate input has defined results, never NaN. Without degrees of freedom no test can reject: p is 1 and the interval
is infinite. If all differences are equal, there is no spread for a t test. The exact sign-flip p is used instead: 2^-n
on the side of the differences, and 1 on the other. The interval is then a single point. Coarse scores
tie by chance, so comparisons give them a spread first (`MeanEstimate.with_resolution`).
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum

import numpy as np
from numpy.typing import ArrayLike, NDArray
from scipy.special import fdtrc, stdtr, stdtrit

from minrl.analysis.statistics.looks import ONE_LOOK, PlannedLooks

Array = NDArray[np.float64]
ALPHA = 0.05
CONFIDENCE_LEVEL = 1 - ALPHA
MIN_UNITS = 3  # units for an interval or a verdict; two units can agree by chance and then have almost no spread
MIN_BASES_FOR_RECIPE = 5  # base models needed for a statement about all models trained the same way
LUCK_CORRELATION = 0.8  # of the errors in both sides' luck. With 1, runs that collapse cause too many verdicts
TIE_TOLERANCE = 1e-12  # relative tolerance below which differences count as equal


class InferenceScope(StrEnum):
    """What a mean applies to.

    bases: these base models. It is the mean of their means. Its error comes from the spread of seeds within them
    (one-way analysis of variance with fixed bases), with one degree of freedom for each unit beyond the first of a base
    model.
    recipe: all base models that are trained the same way. Each base model is one unit, with its mean over seeds. With
    one seed per base model this is the paired t test.
    """

    bases = "bases"
    recipe = "recipe"


@dataclass(frozen=True)
class SensitivityCheck:
    """The same mean, estimated with other values in place of doubtful ones. doubt: which values these are.

    above, below: whether it must also show a mean above a limit, or below one. is_for_sign: only for the limit 0.
    """

    doubt: str
    estimate: MeanEstimate
    above: bool = True
    below: bool = True
    is_for_sign: bool = False


@dataclass(frozen=True)
class MeanEstimate:
    """An estimated mean [...].

    se: its standard error [...]. df: degrees of freedom of se. n: the number of independent units. looks: the planned
    looks, for which p-values and intervals are corrected. spread: `sd`, if the units are no pairs.
    checks: a p-value is the largest of its own and theirs. This can only lower the error rate.
    """

    mean: Array
    se: Array
    df: float
    n: int
    looks: PlannedLooks = ONE_LOOK
    spread: Array | None = field(default=None, kw_only=True)
    checks: tuple[SensitivityCheck, ...] = field(default=(), kw_only=True)

    @property
    def unchecked(self) -> MeanEstimate:
        """The same estimate with the p-values of the measured differences alone."""
        return replace(self, checks=())

    def doubt(self, p_value: Callable[[MeanEstimate], float | Array]) -> str | None:
        """The doubt of the check that raises this p-value most; None if none raises it."""
        doubt_by_p = {as_float(p_value(replace(self, checks=(check,)))): check.doubt for check in self.checks}
        return doubt_by_p[max(doubt_by_p)] if doubt_by_p and max(doubt_by_p) > p_value(self.unchecked) else None

    def list_doubts(self, p_value: Callable[[MeanEstimate], float | Array]) -> list[str]:
        """The doubts of all checks that raise this p-value from at most `ALPHA` to above it."""
        if p_value(self.unchecked) > ALPHA:
            return []
        blocking = (check for check in self.checks if p_value(replace(self, checks=(check,))) > ALPHA)
        return list(dict.fromkeys(check.doubt for check in blocking))

    def with_resolution(self, resolution: float) -> MeanEstimate:
        """Gives equal differences the standard error that they would have if one of them were off by `resolution`."""
        if not resolution or not self.df:
            return self
        return replace(self, se=np.where(self.se > 0, self.se, resolution / self.n))

    def with_shared_variance(self, variance: float) -> MeanEstimate:
        """Adds the variance of an error that all units have in common. The degrees of freedom stay, which is safe."""
        return replace(self, se=np.sqrt(self.se**2 + variance), spread=self.sd) if variance else self

    def without_luck(self, of: float | Array, against: float | Array) -> MeanEstimate:
        """Subtracts the luck that the two sides of a difference have had in the choice of their values (`best_of`).

        The true luck may as well be none or twice as much, so each side's luck also counts as an error of the mean.
        """
        if not np.any(of) and not np.any(against):
            return self
        variance = of**2 + against**2 - 2 * LUCK_CORRELATION * of * against
        se = np.sqrt(self.se**2 + variance) if self.df else self.se
        return replace(self, mean=np.asarray(self.mean - of + against), se=np.asarray(se), spread=self.sd)

    @property
    def has_enough_units(self) -> bool:
        """Whether there are enough units for an interval and a verdict (`MIN_UNITS`)."""
        return self.df > 0 and self.n >= MIN_UNITS

    @property
    def sd(self) -> Array:
        """The standard deviation of one independent unit. For runs without pairs, it is that of a new pair."""
        return np.asarray(self.se * np.sqrt(self.n)) if self.spread is None else self.spread

    def p_value_above(self, null: float = 0.0) -> Array:
        """The one-sided p-value for a mean greater than `null`."""
        check_p_values = [check.estimate.p_value_above(null) for check in self._select_checks(null) if check.above]
        return np.asarray(np.max([self._upper_tail_p_value(self.mean - null), *check_p_values], axis=0))

    def p_value_below(self, null: float = 0.0) -> Array:
        """The one-sided p-value for a mean less than `null`."""
        check_p_values = [check.estimate.p_value_below(null) for check in self._select_checks(null) if check.below]
        return np.asarray(np.max([self._upper_tail_p_value(null - self.mean), *check_p_values], axis=0))

    def _select_checks(self, null: float) -> list[SensitivityCheck]:
        return [check for check in self.checks if null == 0 or not check.is_for_sign]

    def p_value_within(self, margin: float) -> Array:
        """The p-value for a mean between -margin and margin, from two one-sided tests (Schuirmann, 1987)."""
        return np.maximum(self.p_value_above(-margin), self.p_value_below(margin))

    def interval(self, level: float = CONFIDENCE_LEVEL) -> tuple[Array, Array]:
        """The ends of the two-sided t interval."""
        level = self.looks.nominal_confidence(level)
        half_width = stdtrit(self.df, (1 + level) / 2) * self.se if self.df else np.full_like(self.mean, np.inf)
        return self.mean - half_width, self.mean + half_width

    def _upper_tail_p_value(self, excess: Array) -> Array:
        if not self.df:
            return np.ones_like(excess)
        has_variance = self.se > 0
        t = np.divide(excess, self.se, out=np.zeros_like(excess), where=has_variance)
        sign_flip_p = np.where(excess > TIE_TOLERANCE, 0.5**self.n, 1.0)
        return self.looks.adjust_p_values(np.where(has_variance, stdtr(self.df, -t), sign_flip_p))


def estimate_mean(
    differences: ArrayLike,
    bases: Sequence[str] = (),
    about: InferenceScope = InferenceScope.bases,
    looks: PlannedLooks = ONE_LOOK,
) -> MeanEstimate:
    """The mean of differences [..., units]. `bases` are the units' base models; empty if they need not be separated."""
    diffs, base_index, counts = _group_by_base_model(differences, bases)
    means = _mean_per_base_model(diffs, base_index, counts)
    if about is InferenceScope.recipe:
        diffs = means
        base_index = np.zeros(len(counts), dtype=int)
        counts = np.array([len(counts)])
        means = _mean_per_base_model(diffs, base_index, counts)
    n = diffs.shape[-1]
    df = diffs.shape[-1] - len(counts)
    mean = means.mean(axis=-1)
    if not df:
        return MeanEstimate(mean, np.zeros_like(mean), 0, n, looks)
    variance = ((diffs - means[..., base_index]) ** 2).sum(axis=-1) / df
    se = np.sqrt(variance * (1 / counts).sum()) / len(counts)
    return MeanEstimate(
        mean, np.where(se <= TIE_TOLERANCE * np.maximum(1.0, np.abs(diffs).max(axis=-1)), 0.0, se), df, n, looks
    )


def choose_inference_scope(bases: Sequence[str]) -> InferenceScope:
    """Chooses what a mean applies to. The recipe needs many base models, or a different one for each unit.

    This depends only on the design, so it is fixed before any difference is known.
    """
    num_bases = len(set(bases))
    return (
        InferenceScope.recipe
        if 1 < num_bases == len(bases) or num_bases >= MIN_BASES_FOR_RECIPE
        else InferenceScope.bases
    )


@dataclass(frozen=True)
class Heterogeneity:
    """How much the mean varies between base models beyond what seeds explain: the standard deviation and its p."""

    sd: float
    p: float


def estimate_heterogeneity(differences: ArrayLike, bases: Sequence[str]) -> Heterogeneity | None:
    """One-way analysis of variance with random bases for one study [units].

    None with only one base model, or only one seed on each.
    """
    diffs, base_index, counts = _group_by_base_model(differences, bases)
    n, n_bases = len(diffs), len(counts)
    if n_bases < 2 or n == n_bases:
        return None
    means = _mean_per_base_model(diffs, base_index, counts)
    between = float((counts * (means - diffs.mean()) ** 2).sum()) / (n_bases - 1)
    within = float(((diffs - means[base_index]) ** 2).sum()) / (n - n_bases)
    size = (n - (counts**2).sum() / n) / (n_bases - 1)  # average number of seeds per base model
    p = float(fdtrc(n_bases - 1, n - n_bases, between / within)) if within > 0 else float(between <= TIE_TOLERANCE**2)
    return Heterogeneity(float(np.sqrt(max(0.0, between - within) / size)), p)


def _group_by_base_model(
    differences: ArrayLike, bases: Sequence[str]
) -> tuple[Array, NDArray[np.intp], NDArray[np.intp]]:
    """The differences [..., units], each unit's base model index [units], and the unit counts [bases]."""
    diffs = np.asarray(differences, dtype=np.float64)
    if diffs.ndim == 0 or diffs.shape[-1] == 0:
        raise ValueError("no differences: an estimate needs at least one pair")
    if not np.isfinite(diffs).all():
        raise ValueError("differences must be finite: drop the pairs with a missing value first")
    _, base_index, counts = np.unique(list(bases) or [""] * diffs.shape[-1], return_inverse=True, return_counts=True)
    return diffs, base_index, counts


def _mean_per_base_model(diffs: Array, base_index: NDArray[np.intp], counts: NDArray[np.intp]) -> Array:
    """The mean of each base model [..., bases]."""
    weights = np.zeros((diffs.shape[-1], len(counts)))
    weights[np.arange(diffs.shape[-1]), base_index] = 1 / counts[base_index]
    return np.asarray(diffs @ weights)


def as_float(value: ArrayLike) -> float:
    """Converts a result without further axes to a number."""
    return float(np.asarray(value))
