"""Estimates the difference for one test of a claim, before any decision."""

from __future__ import annotations

from dataclasses import dataclass

from minrl.analysis.claims.catalogue import ComparisonRequest
from minrl.analysis.claims.decision import PValues, compute_p_values
from minrl.analysis.compare.unit_differences import UnitDifferences
from minrl.analysis.statistics.looks import PlannedLooks
from minrl.analysis.statistics.means import (
    Heterogeneity,
    InferenceScope,
    MeanEstimate,
    choose_inference_scope,
    estimate_heterogeneity,
)


@dataclass(frozen=True)
class EstimatedTest:
    """The result of one test: the estimate, what it applies to, and its uncorrected p-values.

    heterogeneity: how much the base models differ, if several of them have several seeds.
    without_collapsed: the estimate without the collapsed runs, if there are any. It is never tested.
    """

    estimate: MeanEstimate
    about: InferenceScope
    evidence: PValues
    heterogeneity: Heterogeneity | None
    without_collapsed: MeanEstimate | None = None


def estimate_claim_test(
    test: ComparisonRequest, pairs: UnitDifferences, looks: PlannedLooks, about: InferenceScope | None = None
) -> EstimatedTest:
    """Estimates the mean of at least one difference. `about` is for pairs, and defaults to what their design allows."""
    about = (about or choose_inference_scope(pairs.bases)) if pairs.samples is None else pairs.samples.about
    estimate = pairs.estimate(looks, about)
    base_variation = estimate_heterogeneity(pairs.values, pairs.bases) if pairs.samples is None else None
    without_collapsed = None if pairs.without is None else pairs.without.estimate(looks, about)
    return EstimatedTest(estimate, about, compute_p_values(test, estimate), base_variation, without_collapsed)
