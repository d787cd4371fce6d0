"""Renders the claims table as GitHub-flavoured Markdown, for documents and issues."""

from __future__ import annotations

import re
from collections.abc import Sequence

from analysis.claims.chances import HEADING, cell
from analysis.claims.decision import Status
from analysis.claims.sentences import confirming, found, interval, number, p_value, unusual
from analysis.claims.shown import progress
from analysis.claims.verdicts import Finding, Verdict, all_of, heading
from trainer.escapes import for_markdown

HEAD = ("#", "Claim", "{}", "Test: difference (95% interval)", "Corrected p", HEADING.capitalize())


def markdown(verdicts: Sequence[Verdict]) -> str:
    """The models and tasks of the runs, one row per claim with all of its tests, then what undecided claims show."""
    of = all_of(verdicts)
    above = filter(None, (of and f"Runs of {of}.", confirming(verdicts)))
    head = f"| {' | '.join(HEAD)} |\n{'|---' * len(HEAD)}|".format(heading(verdicts).capitalize())
    undecided = [
        f"- Claim {each.claim.id}: {prose(found(each))}" for each in verdicts if each.status is Status.undecided
    ]
    return "\n\n".join(filter(None, [*above, "\n".join([head, *map(_row, verdicts)]), "\n".join(undecided)])) + "\n"


def prose(text: str) -> str:
    """A sentence as Markdown, with commands as code."""
    parts = re.split("(`minrl [^`\n]+`[.,]?)", text)
    return " ".join(filter(None, (part if place % 2 else for_markdown(part) for place, part in enumerate(parts))))


def _row(verdict: Verdict) -> str:
    tests = "<br>".join(_test(finding) for finding in verdict.findings if finding.n)
    tests += "".join(f"<br>{for_markdown(each)}" for each in (verdict.marks, *unusual(verdict)) if tests and each)
    shown = ", ".join(filter(None, (f"**{verdict.label}**", progress(verdict))))
    cells = (
        verdict.claim.id,
        for_markdown(verdict.claim.statement),
        shown,
        tests or "-",
        p_value(verdict.p),
        cell(verdict),
    )
    return f"| {' | '.join(map(str, cells))} |"


def _test(finding: Finding) -> str:
    words = for_markdown(finding.comparison.words)
    return f"{words}: {number(finding.effect, finding, signed=True)} ({interval(finding)})"
