"""Turns estimated differences into verdicts, and limits the chance of a wrong one.

An estimate holds one number for a real study, and an array with thousands of studies for a simulation.

Each test can show one of three statements: it holds, its opposite holds, or (for a superiority test) the difference is
too small to matter. At most two of them can be wrong at the same time, so each is tested at half of the claim's level.
This level is 5% divided by the number of claims in the question, tested or not. The chance of any wrong verdict in a
question is therefore at most 5% if the differences are normal (`benchmarks/calibration.py` measures it).

A step-down procedure such as Holm's would raise the level after each decided claim. It assumes that a decided claim can
no longer be decided wrongly. Here it can: if the true difference is 0, "no relevant difference" is right, but
"supported" and "contradicted" are still wrong.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Any

import numpy as np
from numpy.typing import NDArray

from minrl.analysis.claims.catalogue import Claim, ComparisonRequest, Direction, HypothesisKind
from minrl.analysis.statistics.means import ALPHA, Array, MeanEstimate

MAX_WRONG_STATEMENTS = 2  # statements about one claim that can be wrong at the same time


class ClaimStatus(StrEnum):
    """A verdict.

    partial: some tests of the claim show no relevant difference, but not all of them.
    undecided: no statement about the claim is significant at its corrected level.
    """

    supported = "supported"
    contradicted = "contradicted"
    irrelevant = "no relevant difference"
    partial = "does not fully hold"
    undecided = "undecided"
    not_tested = "not tested"


# Labels for claims of papers. A few runs of one model show a direction; they cannot contradict a paper.
PAPER_LABELS: Mapping[str, str] = {
    ClaimStatus.supported: "same direction",
    ClaimStatus.contradicted: "opposite direction",
}
NOT_EQUIVALENT, FAILS = "not equivalent", "a test fails"


def format_verdict_label(status: ClaimStatus, claim: Claim, failed: ComparisonRequest | None = None) -> str:
    """The verdict as shown to readers. Files contain the status itself.

    failed: the test that contradicts the claim, if known. A claim of equivalence has no direction, so its opposite is
    not the "opposite direction".
    """
    if not claim.paper:
        return str(status)
    tests = claim.tests if failed is None else (failed,)
    if status is ClaimStatus.contradicted and any(test.test is HypothesisKind.share for test in tests):
        return FAILS
    equivalences = [test.test is HypothesisKind.equivalence for test in tests]
    if status is ClaimStatus.contradicted and any(equivalences):
        return NOT_EQUIVALENT if all(equivalences) else FAILS
    return PAPER_LABELS.get(status, str(status))


@dataclass(frozen=True)
class PValues:
    """p-values of three statements: the test holds, its opposite holds, the difference is too small to matter."""

    holds: Array
    fails: Array
    negligible: Array


def compute_p_values(test: ComparisonRequest, estimate: MeanEstimate) -> PValues:
    """The uncorrected evidence of an estimate for `test`. All p-values are 1 for a description and for too few units.

    The opposite of superiority is superiority in the other direction. The opposite of equivalence is a relevant
    difference in either direction. The opposite of "no relevant gain" is a relevant gain.
    """
    no_evidence = np.ones_like(estimate.mean)
    if test.relevant is None or not estimate.has_enough_units:
        return PValues(no_evidence, no_evidence, no_evidence)
    if test.test is HypothesisKind.superiority:
        sides = (estimate.p_value_above(), estimate.p_value_below())
        holds, fails = sides if test.direction is Direction.greater else sides[::-1]
        return PValues(holds, fails, estimate.p_value_within(test.relevant))
    if test.test is HypothesisKind.share:  # the share is its own margin
        return PValues(estimate.p_value_above(), estimate.p_value_below(), no_evidence)
    if test.test is HypothesisKind.non_superiority:
        return PValues(estimate.p_value_below(test.relevant), estimate.p_value_above(test.relevant), no_evidence)
    outside = np.minimum(estimate.p_value_above(test.relevant), estimate.p_value_below(-test.relevant))
    return PValues(estimate.p_value_within(test.relevant), np.minimum(1.0, 2 * outside), no_evidence)


@dataclass(frozen=True)
class FamilyDecision:
    """The verdicts on the claims of one question, as arrays [claims, ...]. Each claim has at most one verdict.

    p: of the best supported statement, corrected for all claims of the question.
    level: the level at which each statement about a claim is tested.
    """

    p: Array
    level: Array
    supported: NDArray[np.bool_]
    contradicted: NDArray[np.bool_]
    irrelevant: NDArray[np.bool_]
    partial: NDArray[np.bool_]

    def status(self, claim: int) -> ClaimStatus:
        """The verdict on the claim with this index in a real study, where the arrays have the shape [claims]."""
        masks = {
            ClaimStatus.supported: self.supported,
            ClaimStatus.contradicted: self.contradicted,
            ClaimStatus.irrelevant: self.irrelevant,
            ClaimStatus.partial: self.partial,
        }
        return next((status for status, claims in masks.items() if claims[claim]), ClaimStatus.undecided)


def per_claim_alpha(claims: int) -> float:
    """The level at which each statement about a claim is tested, if its question has this many claims."""
    return ALPHA / claims / MAX_WRONG_STATEMENTS


def decide_claims(
    claims: Sequence[Sequence[tuple[ComparisonRequest, MeanEstimate]]], family: int | None = None
) -> FamilyDecision:
    """Decides the tested claims of one question together. Each claim is a sequence of tests with their estimates.

    A claim holds if all of its tests hold. One failed test is enough to contradict it, and one difference that is too
    small to matter is enough to show that it does not fully hold. It is not fixed in advance which test that is, so
    these p-values are Bonferroni-corrected for the number of tests.

    family: the number of claims in the question, by default those given. Claims without runs count too, so that leaving
    out runs makes no verdict easier.
    """
    family_size = family or len(claims)
    level = per_claim_alpha(family_size) if family_size else ALPHA
    p_values = [_stack_p_values([compute_p_values(test, estimate) for test, estimate in claim]) for claim in claims]
    min_p_values = [
        np.min([claim_p.holds.max(axis=0), claim_p.fails.min(axis=0), claim_p.negligible.min(axis=0)], axis=0)
        for claim_p in p_values
    ]
    p = np.minimum(1.0, family_size * MAX_WRONG_STATEMENTS * np.array(min_p_values))
    verdicts = np.array([_compute_verdict_masks(claim_p, level) for claim_p in p_values], dtype=bool).reshape(
        len(p_values), 4, *p.shape[1:]
    )
    return FamilyDecision(p, np.full_like(p, level), *(verdicts[:, index] for index in range(4)))


def _stack_p_values(parts: Sequence[PValues]) -> PValues:
    """The p-values of a claim's tests [tests, ...], Bonferroni-corrected for statements that one test can show."""
    return PValues(
        np.array([part.holds for part in parts]),
        len(parts) * np.array([part.fails for part in parts]),
        len(parts) * np.array([part.negligible for part in parts]),
    )


def _compute_verdict_masks(p_values: PValues, level: float) -> tuple[Any, Any, Any, Any]:
    """Whether a claim is supported, contradicted, without a relevant difference, or not fully true.

    A difference that is too small to matter does not contradict a claim.
    """
    negligible = np.asarray(p_values.negligible <= level)
    contradicted = np.any((p_values.fails <= level) & ~negligible, axis=0)
    all_negligible = np.all(negligible, axis=0) & ~contradicted
    any_negligible = np.any(negligible, axis=0) & ~contradicted
    supported = np.all(p_values.holds <= level, axis=0) & ~contradicted & ~any_negligible
    return supported, contradicted, all_negligible, any_negligible & ~all_negligible
