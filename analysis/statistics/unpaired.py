"""Compares the means of independent samples, for runs that form no pairs."""

from collections.abc import Sequence

import numpy as np

from minrl.analysis.statistics.looks import ONE_LOOK, PlannedLooks
from minrl.analysis.statistics.means import Array, InferenceScope, MeanEstimate, as_float, choose_inference_scope


def choose_unpaired_scope(of: Sequence[str], against: Sequence[str]) -> InferenceScope:
    """Seeds are the independent units only if both sides have the same base models. Otherwise the base models are."""
    have_same_bases = (
        set(of) == set(against)
        and choose_inference_scope(of) is choose_inference_scope(against) is InferenceScope.bases
    )
    return InferenceScope.bases if have_same_bases else InferenceScope.recipe


def is_confounded_by_base(of: Sequence[str], against: Sequence[str]) -> bool:
    """Whether each side repeats a different base model. Its effect then looks like that of the variant."""
    return len(set(of)) == len(set(against)) == 1 and of[0] != against[0] and max(len(of), len(against)) > 1


def combine_standard_errors(errors: Sequence[Array], dfs: Sequence[float | Array]) -> tuple[Array, Array]:
    """The standard error of a sum of independent means, and its degrees of freedom (Satterthwaite, 1946) [...]."""
    variance = np.sum([se**2 for se in errors], axis=0)
    df_denominator = np.sum([se**4 / df for se, df in zip(errors, dfs, strict=True)], axis=0)
    return np.sqrt(variance), np.divide(
        variance**2,
        df_denominator,
        out=np.array(np.broadcast_to(sum(dfs), variance.shape), float),
        where=df_denominator > 0,
    )


def estimate_welch_difference(of: MeanEstimate, against: MeanEstimate, looks: PlannedLooks = ONE_LOOK) -> MeanEstimate:
    """`of` minus `against`, each with its own spread (Welch, 1947). Both need degrees of freedom."""
    se, df = combine_standard_errors([of.se, against.se], [of.df, against.df])
    spread = np.hypot(of.sd, against.sd)
    return MeanEstimate(of.mean - against.mean, se, as_float(df), min(of.n, against.n), looks, spread=spread)


def estimate_with_borrowed_sd(of: MeanEstimate, against: MeanEstimate) -> MeanEstimate:
    """`of` minus `against`, if the runs of both vary like those of the side with more runs, by default `against`.

    Its interval has the width of a prediction interval: the mean of as many repeats of this side as the other has runs
    would lie this close to its mean. The other side may vary more, so this allows no verdict (`has_enough_units`).
    """
    repeated, other = (of, against) if of.n > against.n else (against, of)
    se = repeated.sd * np.sqrt(1 / repeated.n + 1 / other.n)
    return MeanEstimate(of.mean - against.mean, se, repeated.df, other.n, spread=repeated.sd * np.sqrt(2))


def average_estimates(parts: Sequence[MeanEstimate]) -> MeanEstimate:
    """The mean of independent estimates with equal weights, such as those of several benchmarks."""
    se, df = combine_standard_errors([part.se / len(parts) for part in parts], [part.df for part in parts])
    return MeanEstimate(np.mean([part.mean for part in parts], axis=0), se, as_float(df), sum(part.n for part in parts))
