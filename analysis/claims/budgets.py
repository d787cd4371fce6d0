"""Finds the verdicts that depend on the budget, by the rule of `analysis.compare.dependence`."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from rich.table import Table

from analysis.claims.decision import Status, label
from analysis.claims.verdicts import Finding, Verdict
from analysis.compare.contrast import plain_table
from analysis.compare.dependence import caveat, changes
from analysis.measures.x_axis import XAxis

__all__ = ["COMPARED", "budgets_table", "caveat", "changes", "with_budget"]

# Budgets at which verdicts are compared. Time is left out, because it depends on the machine and its load.
COMPARED = (XAxis.generated_tokens, XAxis.trained_tokens, XAxis.samples)


def with_budget(verdict: Verdict, other: Verdict, budget: XAxis) -> Verdict:
    """Adds the status of `other`, the verdict on the same claim at equal `budget`, if it is different."""
    tested = Status.not_tested not in (verdict.status, other.status)
    moved = any(_has_moved(each, there) for each, there in zip(verdict.findings, other.findings, strict=True))
    if not tested or verdict.status is other.status or not moved:
        return verdict
    return replace(verdict, budgets={**verdict.budgets, budget: other.status})


def _has_moved(steps: Finding, other: Finding) -> bool:
    low, high = other.interval
    return steps.effect < low or steps.effect > high


def budgets_table(verdicts: Sequence[Verdict]) -> Table | None:
    """One row for each verdict that changes with the budget, one column per budget; None if there is none."""
    shown = [budget for budget in COMPARED if any(budget in verdict.budgets for verdict in verdicts)]
    if not shown:
        return None
    table = plain_table("claim", "at equal steps", *(budget.label for budget in shown))
    for verdict in verdicts:
        if verdict.budgets:
            found = [verdict.status, *(verdict.budgets.get(budget, verdict.status) for budget in shown)]
            table.add_row(str(verdict.claim.id), *(label(status, verdict.claim) for status in found))
    return table
