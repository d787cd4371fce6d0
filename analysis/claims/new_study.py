"""Estimates how large a new study must be to find the smallest relevant differences in final accuracy."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from analysis.claims.catalogue import Catalogue
from analysis.claims.cost import cost_of
from analysis.claims.judge import judge
from analysis.claims.next_step import Plan, plan_with, with_widths
from analysis.compare.width import Widths
from analysis.measures.ends import ENDS
from analysis.runs import Runs


def plans_for_new_study(source: Runs, catalogue: Catalogue, offered: Iterable[int]) -> list[Plan]:
    """A plan with 80% power for each claim on final accuracy, all with the same precision of the final evaluation.

    It is the precision with which they take the least time together, if results vary as in `source`.

    offered: the numbers of responses to each problem to choose from.

    Empty if `source` has too few seeds, or does not show how much responses vary.
    """
    widths, cost = Widths([source]), cost_of(source)
    if not cost.response:
        return []
    chosen = tuple(claim for claim in catalogue.claims if any(test.endpoint in ENDS for test in claim.tests))
    verdicts = [with_widths(each, widths) for each in judge([source], replace(catalogue, claims=chosen))]
    # The correction is for all claims of a question, also for those that are left out here.
    known = [
        replace(each, level=each.level * each.family / len(catalogue.by_question[each.claim.question]))
        for each in verdicts
        if any(finding.width for finding in each.findings)
    ]
    found = [[plan_with(responses, each, source, cost) for each in known] for responses in offered]
    # With fewer responses, a claim may need too many seeds for any plan.
    plans = [[plan for plan in each if plan is not None] for each in found]
    return min(plans, key=lambda each: (-len(each), sum(plan.seconds for plan in each)), default=[])
