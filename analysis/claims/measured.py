"""Estimates the difference for one test of a claim, before any decision."""

from __future__ import annotations

from dataclasses import dataclass

from minrl.analysis.claims.catalogue import Request
from minrl.analysis.claims.decision import PValues, evidence
from minrl.analysis.compare.values import Values
from minrl.analysis.statistics.looks import Looks
from minrl.analysis.statistics.means import About, Estimate, Heterogeneity, heterogeneity, subject


@dataclass(frozen=True)
class EstimatedTest:
    """The result of one test: the estimate, what it applies to, and its uncorrected p-values.

    heterogeneity: how much the base models differ, if several of them have several seeds.
    without_collapsed: the estimate without the collapsed runs, if there are any. It is never tested.
    """

    estimate: Estimate
    about: About
    evidence: PValues
    heterogeneity: Heterogeneity | None
    without_collapsed: Estimate | None = None


def measure(test: Request, pairs: Values, looks: Looks, about: About | None = None) -> EstimatedTest:
    """Estimates the mean of at least one difference. `about` is for pairs, and defaults to what their design allows."""
    about = (about or subject(pairs.bases)) if pairs.samples is None else pairs.samples.about
    estimate = pairs.estimate(looks, about)
    base_variation = heterogeneity(pairs.values, pairs.bases) if pairs.samples is None else None
    without_collapsed = None if pairs.without is None else pairs.without.estimate(looks, about)
    return EstimatedTest(estimate, about, evidence(test, estimate), base_variation, without_collapsed)
