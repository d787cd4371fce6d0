"""Describes the gain on which the claims of a file rest, and the shares of it that variants reach."""

import math
from collections.abc import Sequence

from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.outlook import format_in_unit
from minrl.analysis.claims.verdicts import ClaimFinding, ClaimVerdict
from minrl.analysis.compare.difference import PLUS_MINUS
from minrl.analysis.compare.run_usage import drop_pending_runs, summarize_issues_by_variant
from minrl.analysis.measures.endpoints import SHARE
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs.untrained import UNTRAINED_VARIANT
from minrl.analysis.statistics.means import MeanEstimate, as_float


def describe_gain(verdicts: Sequence[ClaimVerdict]) -> str:
    """Sentences on the tests of the gain; "" if the claims rest on none."""
    findings = next((verdict.gain for verdict in verdicts), ())
    sentences = [describe_lead(finding, findings[:index]) for index, finding in enumerate(findings)]
    if len(findings) == 1 and findings[0].status is ClaimStatus.supported:
        sentences.append("No control shows that the rewards cause this gain.")
    return " ".join(sentences)


def describe_lead(finding: ClaimFinding, earlier: Sequence[ClaimFinding] = ()) -> str:
    """A sentence on a test that one role is above another. It does not repeat what the `earlier` tests measured."""
    test = finding.request
    of, against = test.of[0], _name_baseline(test.against[0])
    if finding.measured is None:
        return f"{of} cannot be compared with {against}: {finding.pairs.missing}."
    relation = {
        ClaimStatus.supported: "beats",
        ClaimStatus.contradicted: "ends below",
        ClaimStatus.irrelevant: "has no relevant gain over",
    }.get(finding.status, "is not shown to beat")
    size = _format_estimate(finding.measured.estimate, test.measured.unit)
    notes = summarize_issues_by_variant(drop_pending_runs(finding.pairs.accounts))
    if finding.status is ClaimStatus.undecided and finding.interval[0] > 0:
        notes.append(f"this depends on {finding.measured.estimate.doubt(MeanEstimate.p_value_above) or 'few runs'}")
    suffix = f" ({'; '.join(notes)})" if notes else ""
    endpoint = _format_endpoint_and_step(finding)
    if any(other.measured is not None and _format_endpoint_and_step(other) == endpoint for other in earlier):
        endpoint = ""
    return f"{of} {relation} {against}: {size}{endpoint}{suffix}."


def list_share_sentences(verdict: ClaimVerdict) -> list[str]:
    """A sentence for each share of a tested claim."""
    return [f"{describe_share(finding)}." for finding in verdict.findings if finding.share is not None]


def describe_whole_of_share(finding: ClaimFinding) -> str:
    """The lead of which a share is taken: ``GRPO's lead over Reinforce (+1.7 ± 1.4 points at step 24)``."""
    leader, baseline = finding.request.against
    return f"{leader}'s lead over {_name_baseline(baseline)} ({_format_whole(finding)})"


def describe_share(finding: ClaimFinding) -> str:
    """The share with its interval and its step, or that there is no lead to take a share of."""
    test, share = finding.request, finding.share
    assert share is not None
    leader, baseline = test.against[0], _name_baseline(test.against[1])
    whole = _format_whole(finding)
    if not share.whole.has_enough_units:
        return f"{leader} minus {baseline} is {whole}, from too few runs for a share"
    if math.isnan(share.value):
        return f"{leader} is not shown to lead {baseline} ({whole}), so there is no lead to explain"
    return f"{test.of[0]} reaches {format_share(finding)} of {describe_whole_of_share(finding)}"


def _format_whole(finding: ClaimFinding) -> str:
    assert finding.share is not None
    return f"{_format_estimate(finding.share.whole, finding.request.measured.unit)}{_format_step(finding)}"


def format_share(finding: ClaimFinding) -> str:
    """``86% (79% to 93%)``; a dash if there is no lead."""
    if finding.share is None or math.isnan(finding.share.value):
        return "-"
    low, high = finding.share.interval()
    return f"{finding.share.value:z.0%} ({low:z.0%} to {high:z.0%})"


def find_compared_step(finding: ClaimFinding) -> int | None:
    """The last step of the compared runs; None at another budget, or if their lengths differ."""
    lengths = {run.length for run in finding.pairs.accounts if run.used and not run.is_untrained}
    if finding.request.compared_at is not XAxis.step:
        return None
    return finding.pairs.until or (lengths.pop() if len(lengths) == 1 else None)


def _format_endpoint_and_step(finding: ClaimFinding) -> str:
    return f" in {finding.request.endpoint_words}{_format_step(finding)}"


def _format_step(finding: ClaimFinding) -> str:
    return f" at step {step}" if (step := find_compared_step(finding)) else ""


def _name_baseline(role: str) -> str:
    return "the base model" if role == UNTRAINED_VARIANT else role


def _format_estimate(estimate: MeanEstimate, unit: str) -> str:
    half_width = as_float(estimate.interval()[1] - estimate.mean) if estimate.has_enough_units else 0.0
    text = format_in_unit(as_float(estimate.mean), unit, "+", half_width)
    if estimate.has_enough_units:
        text += f" {PLUS_MINUS} {format_in_unit(half_width, unit)}"
    return f"{text} {'points' if unit == SHARE else unit}".rstrip()
