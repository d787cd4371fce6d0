"""Finds the results that depend on the budget: differences from a baseline, and verdicts on claims.

A result at another budget counts as different only if the difference at equal steps is outside the interval there.
Without this rule, small changes around p = 5% would be listed.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from rich.table import Table

from analysis.claims.compare import Comparisons
from analysis.claims.contrast import plain_table
from analysis.claims.decision import Status, label
from analysis.claims.ranking import Ranked, ranking
from analysis.claims.verdicts import Finding, Verdict
from analysis.measures.ends import END
from analysis.measures.metric_words import is_logged
from analysis.measures.x_axis import XAxis
from trainer.values import few

# These show whether a difference moves. The final evaluation has no value at another budget, so its own noise would
# look like a change.
_ENDPOINTS = ("score", "accuracy_late")
# Budgets at which verdicts are compared. Time is left out, because it depends on the machine and its load.
COMPARED = (XAxis.generated_tokens, XAxis.trained_tokens, XAxis.samples)


def changes(comparisons: Comparisons, against: str, budget: XAxis = XAxis.generated_tokens) -> str | None:
    """The variants whose difference from the baseline has another sign or significance at equal `budget` than steps.

    None if no variant changes, if `comparisons` are not at equal steps, or if no run has logged the budget.
    """
    pairs = _changed(comparisons, against, budget)
    found = [f"{each.difference.of} {_size(each)} \N{RIGHTWARDS ARROW} {_size(other)}" for each, other in pairs]
    if not found:
        return None
    return f"Results change{budget.at_equal} (--budget {budget}): {', '.join(found)} (*: significant)."


def caveat(comparisons: Comparisons, against: str, names: Mapping[str, str]) -> str | None:
    """`changes` without numbers, to follow a finding. `names` are those of the variants."""
    found = [names[each.difference.of] for each, _ in _changed(comparisons, against, XAxis.generated_tokens)]
    if not found:
        return None
    return f"At equal generated tokens instead of steps, the result changes for {few(found, 3)}."


def _changed(comparisons: Comparisons, against: str, budget: XAxis) -> list[tuple[Ranked, Ranked]]:
    """Each difference that changes, at equal steps and at equal `budget`."""
    logged = comparisons.runs.logged
    endpoint = next((name for name in _ENDPOINTS if is_logged(name, logged)), None)
    if comparisons.budget is not XAxis.step or budget.key not in logged or endpoint is None:
        return []
    others = {each.difference.of: each for each in ranking(comparisons.at_budget(budget), against, endpoint)}
    # Users read the result of the final evaluation first, which can be significant where the late one is not.
    finals = {each.difference.of: each for each in ranking(comparisons, against, END)} if endpoint == "score" else {}
    changed = []
    for late in ranking(comparisons, against, endpoint):
        other = others.get(late.difference.of)
        if other is not None and not other.difference.low <= late.difference.effect <= other.difference.high:
            at_steps = (late, finals.get(late.difference.of, late))
            changed += [(each, other) for each in at_steps if _side(each) != _side(other)][:1]
    return changed


def _side(ranked: Ranked) -> int:
    """1 if significantly above the baseline, -1 if below, 0 if neither."""
    return (1 if ranked.difference.effect > 0 else -1) if ranked.is_clear else 0


def _size(ranked: Ranked) -> str:
    return f"{ranked.difference.effect:+.3f}{'*' if ranked.is_clear else ''}"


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
