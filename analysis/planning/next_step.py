"""Completes verdicts for readers, and plans studies that find the smallest relevant difference.

A more precise evaluation reduces how many seeds such a study needs. Which is cheaper depends on how long training and
evaluation take.

A new evaluation always uses all held-out problems: 200 responses reduce the variance more as 2 to each of 100 problems
than as 4 to each of 50. More base models are no separate choice: where they matter, each new seed has its own.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

import pandas as pd

from minrl.analysis.claims.catalogue import Catalogue
from minrl.analysis.claims.verdicts import ClaimVerdict, Finding
from minrl.analysis.compare.width import RESPONSES, Widths
from minrl.analysis.measures.cost import Cost
from minrl.analysis.measures.ends import ENDS, EVALUATED_AFTER
from minrl.analysis.planning.advice import Advice
from minrl.analysis.planning.confirmation import with_outlooks
from minrl.analysis.planning.needed import Noise, units_to_plan
from minrl.analysis.runs import Runs, is_custom
from minrl.analysis.statistics.means import as_float
from minrl.analysis.statistics.power import POWER, power_t
from minrl.core import keys

OFFERED = (4, 16, RESPONSES, 256)  # responses to each problem
REEVALUATED = (*ENDS, *EVALUATED_AFTER)  # endpoints that `minrl reevaluate` makes more precise


@dataclass(frozen=True, order=True)
class SeedPlan:
    """seconds: for training the new seeds and for evaluating all seeds. responses: 0 without another evaluation."""

    seconds: float
    units: int
    responses: int


def with_next_steps(
    verdicts: Sequence[ClaimVerdict], sources: Sequence[Runs], catalogue: Catalogue, options: str = ""
) -> list[ClaimVerdict]:
    """Adds the sources of each interval's width, and what more seeds would add to undecided claims.

    This reads the recorded evaluations, which takes a moment, so call it only for verdicts that are shown.

    options: as in `Advice`.
    """
    widths, advice = Widths(sources), Advice(sources, catalogue, options)
    findings = [finding for verdict in verdicts for finding in (*verdict.findings, *verdict.beside) if finding.measured]
    for endpoint in dict.fromkeys(finding.comparison.endpoint for finding in findings):
        widths.read(endpoint, [each.pairs for each in findings if each.comparison.endpoint == endpoint])
    return with_outlooks([_with_needed(with_widths(verdict, widths), advice) for verdict in verdicts], advice)


def _with_needed(verdict: ClaimVerdict, advice: Advice) -> ClaimVerdict:
    """Adds `needed_if_reevaluated`."""
    source = None if verdict.needed is None or verdict.is_interim or verdict.unfinished else advice.source(verdict)
    best = None if source is None else min(_plans(verdict, source, advice.cost(source)), default=None)
    return replace(verdict, needed_if_reevaluated=best.units) if best and best.responses else verdict


def _plans(verdict: ClaimVerdict, source: Runs, cost: Cost) -> list[SeedPlan]:
    """The possible plans, each with enough seeds for a power of 80%."""
    pairs = zip(verdict.claim.tests, verdict.findings, strict=True)
    improved = [finding.width for test, finding in pairs if test.endpoint in REEVALUATED]
    offered = OFFERED if cost.response else (RESPONSES,)
    several = (0, *(offered if any(improved) and not is_custom(source) else ()))
    earlier = source.runs["seed"].nunique()  # `minrl reevaluate` evaluates the earlier seeds, too
    return [plan for responses in several if (plan := plan_with(responses, verdict, source, cost, earlier))]


def plan_with(responses: int, verdict: ClaimVerdict, source: Runs, cost: Cost, earlier: int = 0) -> SeedPlan | None:
    """The plan with so many responses to each problem; 0 without another evaluation. None as in `units_to_plan`.

    earlier: the number of seeds that are only evaluated again.
    """
    drawn = [responses if test.endpoint in REEVALUATED else 0 for test in verdict.claim.tests]
    noise = [_noise(each, source, k, cost.problems) for each, k in zip(verdict.findings, drawn, strict=True)]
    units = units_to_plan(verdict.findings, verdict.level, noise)
    if units is None:
        return None
    return SeedPlan(cost.training * units + cost.response * responses * (units + earlier), units, responses)


def detectable(verdict: ClaimVerdict, source: Runs, cost: Cost, responses: int, units: int) -> float:
    """The difference in final accuracy that so many units detect with 80% probability, at the claim's level.

    responses: as in `plan_with`. For several tests of final accuracy it is the largest difference; 0 without any.
    """
    found = [0.0]
    for test, finding in zip(verdict.claim.tests, verdict.findings, strict=True):
        if test.endpoint in REEVALUATED and finding.measured is not None:
            noise = _noise(finding, source, responses, cost.problems)
            variance = max(0.0, as_float(finding.measured.found.sd) ** 2 - noise.variance) + noise.variance * noise.left
            found.append(math.sqrt(variance) * _detectable(units, verdict.level / len(verdict.findings)))
    return max(found)


def _detectable(units: int, level: float) -> float:
    """The same in standard deviations of a unit."""
    from scipy.optimize import brentq  # only here, because importing it takes half a second

    return float(brentq(lambda size: power_t(size, 1.0, units, level) - POWER, 0.0, 1000.0))


def _noise(finding: Finding, source: Runs, responses: int, problems: float) -> Noise:
    """The evaluation noise of new units.

    responses: to each problem in another evaluation, 0 without one. problems: the task's held-out ones, 0 if unknown.
    """
    if finding.width is None or finding.measured is None:
        return Noise()
    parts, used = finding.width.parts, _Size(finding.width.responses, finding.width.problems)
    if responses:
        new = _Size(responses, problems or used.problems)
    else:
        new = used if finding.comparison.endpoint == "score" else _own_size(source, used, problems)
    variance = parts.responses + parts.problems
    left = parts.responses * used.drawn / new.drawn + parts.problems * used.problems / new.problems
    return Noise(variance * finding.measured.found.n, left / variance if variance else 1.0)


@dataclass(frozen=True)
class _Size:
    """The evaluations behind an accuracy."""

    responses: float  # to each problem
    problems: float

    @property
    def drawn(self) -> float:
        return self.responses * self.problems


def _own_size(source: Runs, used: _Size, problems: float) -> _Size:
    """The evaluations behind the final accuracy of a new run, before `minrl reevaluate`; `used` if unknown."""
    names = ("evaluation.final_k", "evaluation.final_problems", "evaluation.k", "evaluation.every", "trainer.steps")
    first = source.runs.iloc[0]
    final_k, final_problems, k, every, steps = (_known(first.get(name)) for name in names)
    if final_k:
        there = problems or used.problems
        return _Size(final_k, min(final_problems or there, there))
    late = steps // every - (1 - keys.LATE_SHARE) * steps // every if every else 0
    return _Size(k * late or used.responses, _known(first.get("heldout")) or used.problems)


def _known(value: Any) -> float:
    """A setting as a number; 0 if it is missing or null."""
    return 0.0 if pd.isna(value) else float(value)


def with_widths(verdict: ClaimVerdict, widths: Widths) -> ClaimVerdict:
    """Adds the sources of each interval's width."""
    findings, beside = (tuple(_with_width(f, widths) for f in each) for each in (verdict.findings, verdict.beside))
    return replace(verdict, findings=findings, beside=beside)


def _with_width(finding: Finding, widths: Widths) -> Finding:
    if finding.measured is None:
        return finding
    return replace(finding, width=widths.of(finding.comparison.endpoint, finding.pairs, finding.measured.about))
