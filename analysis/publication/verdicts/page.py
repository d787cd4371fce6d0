"""Renders the verdicts as one HTML page, which needs no network and can be printed."""

import math
from collections.abc import Sequence

from minrl.analysis.claims.joint_evidence import describe_partial_support, list_joint_evidence
from minrl.analysis.claims.outlook import FORECAST_HEADING, format_forecast_cell
from minrl.analysis.claims.sentences import (
    describe_sample_size,
    describe_verdict,
    format_finding_interval,
    format_finding_value,
    format_p_value,
    format_verdicts_preface,
)
from minrl.analysis.claims.verdicts import (
    ClaimFinding,
    ClaimVerdict,
    describe_tested_runs,
    format_verdict_counts,
    verdict_column_heading,
)
from minrl.analysis.figures.html_templates import render_template
from minrl.core.errors import reword_for_python
from minrl.core.values import pluralize

_PLOT_RADIUS = 68  # pixels from zero to the farthest value in an interval's plot


def render_verdicts_page(verdicts: Sequence[ClaimVerdict], title: str) -> str:
    """A summary table, then a section for each claim with all tests and what is missing."""
    sweeps = dict.fromkeys(sweep for verdict in verdicts for sweep in verdict.sweeps)
    counts = describe_verdict_counts(verdicts)
    return _render_verdicts("verdicts_page.html", verdicts, title=title, sweeps=sweeps, counts=counts)


def render_verdicts_fragment(verdicts: Sequence[ClaimVerdict]) -> str:
    """The summary and a section for each tested claim, with their CSS, for a notebook."""
    return reword_for_python(_render_verdicts("verdicts_fragment.html", verdicts))


def describe_verdict_counts(verdicts: Sequence[ClaimVerdict]) -> str:
    """``4 supported, 2 contradicted``, or for claims of papers ``4 same direction, 2 opposite direction``."""
    return ", ".join(text for _, text in format_verdict_counts(verdicts))


def _render_verdicts(template: str, verdicts: Sequence[ClaimVerdict], **values: object) -> str:
    functions = (
        describe_partial_support,
        describe_sample_size,
        describe_verdict,
        format_finding_interval,
        format_finding_value,
        format_forecast_cell,
        format_p_value,
        format_verdicts_preface,
        list_claim_details,
        list_joint_evidence,
        list_test_remarks,
        place_interval,
        verdict_column_heading,
    )
    values |= {function.__name__: function for function in functions}
    setup = describe_tested_runs(verdicts)
    return render_template(template, verdicts=verdicts, setup=setup, forecast_heading=FORECAST_HEADING, **values)


def list_claim_details(verdict: ClaimVerdict) -> list[str]:
    claim = verdict.claim
    details = [claim.where] if claim.where else []
    if claim.question:
        details.append(f"question: {claim.question.replace('_', ' ')}")
    if verdict.of:
        details.append(f"runs of {verdict.of}")
    if not math.isnan(verdict.p):
        details.append(f"p {format_p_value(verdict.p)}, corrected for {pluralize(verdict.family, 'claim')}")
    details += [f"{role}: {k} of {n} runs diverged" for role, (k, n) in verdict.diverged.items() if k]
    details += [f"{role}: {k} of {n} runs were stopped" for role, (k, n) in verdict.stopped.items() if k]
    return details


def list_test_remarks(finding: ClaimFinding) -> list[str]:
    """The effect on each base model, if there are several, and the notes on the runs."""
    pairs = finding.pairs
    if len(pairs.by_base) < 2 or pairs.samples is not None:
        return list(pairs.notes)
    bases = (f"base {base}: {format_finding_value(effect, finding, True)}" for base, effect in pairs.by_base.items())
    return [", ".join(bases) + (" (they differ)" if finding.bases_differ else ""), *pairs.notes]


def place_interval(finding: ClaimFinding) -> dict[str, object] | None:
    """The pixels from zero to the interval's ends, the effect and the relevant differences; None without a scale."""
    relevant = finding.request.relevant
    margins = [] if relevant is None or finding.share is not None else [-relevant, relevant]
    values = [*finding.interval, finding.effect, *margins]
    farthest = max(map(abs, values))
    if not farthest or not all(map(math.isfinite, values)):
        return None
    low, high, effect, *placed_margins = (round(_PLOT_RADIUS * value / farthest, 1) for value in values)
    return {"low": low, "high": high, "effect": effect, "margins": placed_margins}
