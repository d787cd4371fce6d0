"""The evidence of a comparison for one test of a claim, before any decision."""

from dataclasses import dataclass

from minrl.analysis.claims.decision import PValues, compute_p_values
from minrl.analysis.compare.comparing import Comparison
from minrl.analysis.statistics.means import (
    Heterogeneity,
    InferenceScope,
    MeanEstimate,
    choose_inference_scope,
    estimate_heterogeneity,
)
from minrl.analysis.statistics.shares import ShareEstimate


@dataclass(frozen=True)
class EstimatedTest:
    """The result of one test: the estimate, what it applies to, and its uncorrected p-values.

    heterogeneity: how much the base models differ, if several of them have several seeds.
    without_collapsed: the estimate without the collapsed runs, if there are any. It is never tested.
    share: for a test of a share, its estimate.
    """

    estimate: MeanEstimate
    about: InferenceScope
    evidence: PValues
    heterogeneity: Heterogeneity | None
    without_collapsed: MeanEstimate | None = None
    share: ShareEstimate | None = None


def estimate_claim_test(comparison: Comparison) -> EstimatedTest:
    """The evidence of a comparison that has at least one difference."""
    pairs, estimate, rest = comparison.values, comparison.estimate, comparison.without_collapsed
    assert estimate is not None
    is_paired = pairs.samples is None
    return EstimatedTest(
        estimate,
        pairs.samples.about if pairs.samples else comparison.about or choose_inference_scope(pairs.bases),
        compute_p_values(comparison.request, estimate),
        estimate_heterogeneity(pairs.values, pairs.bases) if is_paired else None,
        None if rest is None else rest.estimate,
        comparison.share,
    )
