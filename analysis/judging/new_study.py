"""Estimates how large a new study must be to find the smallest relevant differences in final accuracy."""

from __future__ import annotations

from collections.abc import Iterable

from minrl.analysis.claims.catalogue import Catalogue
from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.verdicts import ClaimVerdict
from minrl.analysis.compare.width import Widths
from minrl.analysis.judging.judge import judge
from minrl.analysis.measures.cost import cost_of
from minrl.analysis.measures.ends import ENDS
from minrl.analysis.planning.next_step import SeedPlan, detectable, plan_with, with_widths
from minrl.analysis.runs import Runs


def plans_for_new_study(source: Runs, catalogue: Catalogue, offered: Iterable[int]) -> list[SeedPlan]:
    """A plan with 80% power for each claim on final accuracy, all with the same precision of the final evaluation.

    It is the precision with which they take the least time together, if results vary as in `source`.

    offered: the numbers of responses to each problem to choose from.

    Empty if `source` has too few seeds, or does not show how much responses vary.
    """
    cost = cost_of(source)
    known = _on_final_accuracy(source, catalogue) if cost.response else []
    found = [[plan_with(responses, each, source, cost) for each in known] for responses in offered]
    # With fewer responses, a claim may need too many seeds for any plan.
    plans = [[plan for plan in each if plan is not None] for each in found]
    return min(plans, key=lambda each: (-len(each), sum(plan.seconds for plan in each)), default=[])


def detectable_in_new_study(source: Runs, catalogue: Catalogue, units: int, responses: int) -> list[float]:
    """For each claim on final accuracy, the difference that a study of this size detects with 80% probability.

    responses: to each problem in its final evaluation; 0 for the evaluation of the trials in `source`.
    """
    cost = cost_of(source)
    return [detectable(each, source, cost, responses, units) for each in _on_final_accuracy(source, catalogue)]


def _on_final_accuracy(source: Runs, catalogue: Catalogue) -> list[ClaimVerdict]:
    """The verdicts on claims on final accuracy, if it is known how much their responses vary."""
    widths = Widths([source])
    ids = [claim.id for claim in catalogue.claims if any(test.endpoint in ENDS for test in claim.tests)]
    verdicts = [with_widths(each, widths) for each in judge([source], catalogue, only=ids)]
    return [
        each for each in verdicts if each.status is not ClaimStatus.not_tested and any(f.width for f in each.findings)
    ]
