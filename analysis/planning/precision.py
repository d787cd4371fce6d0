"""Chooses how many responses to draw before the claims of a sweep are tested for the first time.

More responses remove noise from the evaluation. Otherwise, the sweep needs more seeds. A choice that depended on the
differences between variants would raise the error rate. This one does not: it only compares how long the responses take
with how long the seeds take that the noise would cost.
"""

from __future__ import annotations

from collections.abc import Sequence

from minrl.analysis.claims.verdicts import ClaimVerdict
from minrl.analysis.compare.width import Widths
from minrl.analysis.measures.cost import Cost, cost_of
from minrl.analysis.planning.needed import units_for_noise
from minrl.analysis.planning.next_step import OFFERED, REEVALUATED
from minrl.analysis.runs import Runs, is_custom


def responses_before_test(verdicts: Sequence[ClaimVerdict], source: Runs) -> int:
    """Responses to each problem for another evaluation of all trials. 0 if the present one is precise enough.

    verdicts: on the claims that are to be decided. Only their tests are used, not their results.
    """
    cost = cost_of(source)
    if not cost.response or is_custom(source):
        return 0
    widths, units, drawn = Widths([source]), 0.0, 0
    for verdict in verdicts:
        pairs = zip(verdict.claim.tests, verdict.findings, strict=True)
        sampled = [
            widths.sampled(finding.comparison.endpoint, finding.pairs) if test.endpoint in REEVALUATED else None
            for test, finding in pairs
        ]
        noise = [0.0 if each is None else each.noise for each in sampled]
        units = max(units, units_for_noise(verdict.findings, verdict.level, noise))
        drawn = max([drawn, *(each.responses for each in sampled if each)])
    return fastest(units, drawn / cost.problems, cost, source.runs["seed"].nunique())


def fastest(units: float, responses: float, cost: Cost, seeds: int) -> int:
    """The number of responses to each problem that takes the least time in all; 0 for no other evaluation.

    units: the seeds that the noise of the present evaluation costs, which has this many `responses` to each problem.
    seeds: how many would be evaluated again.
    """

    def seconds(new: int) -> float:
        return cost.training * units * (responses / new if new else 1.0) + cost.response * new * seeds

    return min((0, *OFFERED), key=seconds)
