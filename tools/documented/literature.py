"""The page of `minrl literature`, with one difference for each claim and without advice on new seeds."""

from __future__ import annotations

import tempfile
from collections.abc import Sequence
from pathlib import Path

from minrl.analysis.claims import sentences
from minrl.analysis.claims.budgets import at_other_budgets
from minrl.analysis.claims.decision import ClaimStatus, label
from minrl.analysis.claims.literature import Statement, judge_literature
from minrl.analysis.publication.verdicts.literature import literature_markdown
from minrl.analysis.runs.source import open_sources


def page(archives: Sequence[str]) -> str:
    with tempfile.TemporaryDirectory() as runs_dir:
        return literature_markdown(judge_literature(open_sources(archives, Path(runs_dir))), difference)


def difference(statement: Statement) -> str:
    """The deciding difference with its interval, then what limits the verdict."""
    verdict = statement.verdict
    if verdict is None or verdict.status is ClaimStatus.not_tested:
        return statement.said
    test = verdict.deciding
    size = f"{sentences.number(test.effect, test, signed=True)} ({sentences.interval(test)})"
    at = "".join(f" at {key}={value}" for key, value in test.comparison.at.items())
    parts = [f"{test.comparison.pair}, {test.comparison.measured.words}{at}: {size}."]
    parts += [f"Runs: {verdict.marks}."] if verdict.marks else []
    parts += [*sentences.cautions(verdict), *at_other_budgets(verdict)]
    parts += [f"Holds at {sentences.holds_at(each)} shared learning rates." for each in verdict.by_value.values()]
    if statement.untuned not in (ClaimStatus.not_tested, statement.status):
        parts.append(f"Without tuning: {label(statement.untuned, statement.claim)}.")
    return " ".join(parts)
