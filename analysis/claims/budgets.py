"""Finds the verdicts that depend on the budget, by the rule of `analysis.compare.dependence`."""

from dataclasses import replace

from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.joint_evidence import list_joint_evidence
from minrl.analysis.claims.verdicts import ClaimFinding, ClaimVerdict
from minrl.analysis.measures.x_axis import XAxis

# Budgets at which verdicts are compared. Time is left out, because it depends on the machine and its load.
COMPARED_BUDGETS = (XAxis.generated_tokens, XAxis.trained_tokens, XAxis.samples)


def with_budget_verdict(verdict: ClaimVerdict, other: ClaimVerdict, budget: XAxis) -> ClaimVerdict:
    """Adds `other`, the verdict on the same claim at equal `budget`, if it is different."""
    tested = ClaimStatus.not_tested not in (verdict.status, other.status)
    moved = any(
        _is_outside_interval(at_steps, at_budget)
        for at_steps, at_budget in zip(verdict.findings, other.findings, strict=True)
    )
    if not tested or verdict.status is other.status or not moved:
        return verdict
    return replace(verdict, at_budgets={**verdict.at_budgets, budget: other})


def _is_outside_interval(at_steps: ClaimFinding, at_budget: ClaimFinding) -> bool:
    low, high = at_budget.interval
    return at_steps.effect < low or at_steps.effect > high


def describe_budget_verdicts(verdict: ClaimVerdict) -> list[str]:
    """One sentence for each verdict that other budgets give. If it contradicts the claim, the reason follows."""
    by_label: dict[str, list[XAxis]] = {}
    for budget, other in verdict.at_budgets.items():
        by_label.setdefault(other.label, []).append(budget)
    sentences = []
    for name, budgets in by_label.items():
        other = verdict.at_budgets[budgets[0]]
        evidence = list_joint_evidence(other, with_budget=len(budgets) > 1)
        reason = f": {evidence[0].text}" if evidence and other.status is ClaimStatus.contradicted else ""
        sentences.append(
            f'At equal {" or ".join(budget.label for budget in budgets)}, the verdict is "{name}"{reason}.'
        )
    return sentences
