"""Estimates the difference for one test of a claim, before any decision."""

from dataclasses import dataclass, replace

from minrl.analysis.claims.catalogue import ComparisonRequest
from minrl.analysis.claims.decision import PValues, compute_p_values
from minrl.analysis.compare.estimator import Doubt
from minrl.analysis.compare.unit_differences import UnitDifferences
from minrl.analysis.statistics.looks import PlannedLooks
from minrl.analysis.statistics.means import (
    Heterogeneity,
    InferenceScope,
    MeanEstimate,
    SensitivityCheck,
    choose_inference_scope,
    estimate_heterogeneity,
)
from minrl.analysis.statistics.shares import ShareEstimate, estimate_share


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


def estimate_claim_test(
    test: ComparisonRequest, pairs: UnitDifferences, looks: PlannedLooks, about: InferenceScope | None = None
) -> EstimatedTest:
    """Estimates the mean of at least one difference. `about` is for pairs, and defaults to what their design allows."""
    about = (about or choose_inference_scope(pairs.bases)) if pairs.samples is None else pairs.samples.about
    estimate = pairs.estimate(looks, about)
    share = None
    if test.share is not None:
        at_zero, at_one = (end.estimate(looks, about) for end in pairs.share_ends)
        share = estimate_share(at_zero, estimate, at_one, test.share)
        has_lead = SensitivityCheck(Doubt.no_lead, share.whole, below=False, is_for_sign=True)
        estimate = replace(estimate, checks=(*estimate.checks, has_lead))
    base_variation = estimate_heterogeneity(pairs.values, pairs.bases) if pairs.samples is None else None
    without_collapsed = None if pairs.without is None else pairs.without.estimate(looks, about)
    return EstimatedTest(estimate, about, compute_p_values(test, estimate), base_variation, without_collapsed, share)
