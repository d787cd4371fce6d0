"""Renders the claims table as GitHub-flavoured Markdown, for documents and issues."""

from __future__ import annotations

from collections.abc import Sequence

from analysis.claims.decision import label
from analysis.claims.sentences import interval, needed, number, p_value
from analysis.claims.verdicts import Finding, Verdict, all_of, heading
from trainer.escapes import for_markdown

HEAD = "| # | Claim | {} | Test: difference (95% interval) | Corrected p | Pairs needed |\n|---|---|---|---|---|---|"


def markdown(verdicts: Sequence[Verdict]) -> str:
    """The models and tasks of the runs, then one row per claim with all of its tests in one cell."""
    of = all_of(verdicts)
    return (
        "\n".join(
            [*([f"Runs of {of}.", ""] if of else []), HEAD.format(heading(verdicts).capitalize()), *map(_row, verdicts)]
        )
        + "\n"
    )


def _row(verdict: Verdict) -> str:
    tests = "<br>".join(_test(finding) for finding in verdict.findings if finding.n)
    claim, shown = verdict.claim, label(verdict.status, verdict.claim)
    tests += f"<br>{for_markdown(verdict.marks)}" if tests and verdict.marks else ""
    said = for_markdown(claim.statement)
    return f"| {claim.id} | {said} | **{shown}** | {tests or '-'} | {p_value(verdict.p)} | {needed(verdict)} |"


def _test(finding: Finding) -> str:
    words = for_markdown(finding.comparison.words)
    return f"{words}: {number(finding.effect, finding, signed=True)} ({interval(finding)})"
