"""Plans the size of a study that finds the smallest relevant differences: its seeds, and its evaluation.

A more precise evaluation reduces how many seeds such a study needs. Which is cheaper depends on how long training and
evaluation take.

A new evaluation always uses all held-out problems: 200 responses reduce the variance more as 2 to each of 100 problems
than as 4 to each of 50. More base models are no separate choice: where they matter, each new seed has its own.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

import pandas as pd

from minrl.analysis.claims.advice import CommandAdvisor
from minrl.analysis.claims.verdicts import ClaimFinding, ClaimVerdict
from minrl.analysis.compare.estimator import is_interim_look
from minrl.analysis.compare.interval_width import REEVALUATION_K, WidthAnalyzer
from minrl.analysis.measures.cost import SeedCost, estimate_seed_cost
from minrl.analysis.measures.end_scores import END_SCORE_ALIASES, FINAL_EVAL_ENDPOINTS
from minrl.analysis.runs import Runs, has_custom_trainer
from minrl.analysis.statistics.means import MeanEstimate, as_float
from minrl.analysis.statistics.power import (
    MAX_UNITS,
    TARGET_POWER,
    sample_size_for_estimated_sd,
    sample_size_for_known_sd,
    sd_upper_bound,
)
from minrl.core import keys

CANDIDATE_K = (4, 16, REEVALUATION_K, 256)  # responses to each problem
# Endpoints that `minrl reevaluate` makes more precise.
REEVALUATED_ENDPOINTS = (*END_SCORE_ALIASES, *FINAL_EVAL_ENDPOINTS)
# A standard deviation, in relevant differences. It is so large that the units needed are proportional to the variance.
_LARGE_SD = 10.0


@dataclass(frozen=True)
class EvaluationNoise:
    """The evaluation noise of a unit, now and in a new study.

    variance: what sampled responses add to a unit's variance. left: the share of it that new units will have.
    """

    variance: float = 0.0
    left: float = 1.0


def plan_sample_size(findings: Sequence[ClaimFinding], level: float, noise: Sequence[EvaluationNoise]) -> int | None:
    """The number of units with which a new study detects a relevant difference in all tests with 80% probability.

    noise: for each test. None as in `estimate_sample_size_range`.
    """
    num_tests = len(findings)
    by_test = []
    for finding, test_noise in zip(findings, noise, strict=True):
        measured, relevant = finding.measured, finding.request.relevant
        if measured is None or not measured.estimate.has_enough_units or relevant is None:
            return None
        sd, df = as_float(measured.estimate.sd), measured.estimate.df
        by_test.append(
            sample_size_for_estimated_sd(
                relevant,
                sd,
                df,
                level / num_tests,
                1 - (1 - TARGET_POWER) / num_tests,
                test_noise.variance,
                test_noise.left,
            )
        )
    return None if None in by_test else max(filter(None, by_test))


def estimate_sample_size_range(findings: Sequence[ClaimFinding], level: float) -> tuple[int, int] | None:
    """The range of units that would detect a relevant difference in every test of a claim.

    The two ends use the observed spread and its upper bound. They are calculated for the test that will be made: at the
    claim's corrected level, or at the level of each look if more looks are planned.

    Returns None if 10,000 units are not enough, or if there are too few units to know the spread. For a claim with k
    tests, each test gets power 1 - 0.2 / k, so that all of them together have a power of at least 0.8.
    """
    num_tests = len(findings)
    by_test = []
    for finding in findings:
        test, measured = finding.request, finding.measured
        if measured is None or not measured.estimate.has_enough_units or test.relevant is None:
            return None
        sd = as_float(measured.estimate.sd)
        spreads = (sd, sd_upper_bound(sd, measured.estimate.df))
        nominal = _alpha_per_look(measured.estimate, finding.n, level / num_tests)
        by_test.append(
            [
                sample_size_for_known_sd(test.relevant, spread, nominal, 1 - (1 - TARGET_POWER) / num_tests)
                for spread in spreads
            ]
        )
    min_units = max(bounds[0] or MAX_UNITS + 1 for bounds in by_test)
    max_units = max(bounds[1] or MAX_UNITS for bounds in by_test)
    return None if min_units > MAX_UNITS else (min_units, max_units)


def extra_units_for_noise(findings: Sequence[ClaimFinding], level: float, variances: Sequence[float]) -> float:
    """How many more units a claim needs because of a part of their variance, such as that of sampled responses.

    variances: this part, for each test. The result does not depend on the other parts, nor on any difference.
    """
    num_tests = len(findings)
    by_test = [0.0]
    for finding, variance in zip(findings, variances, strict=True):
        measured, relevant = finding.measured, finding.request.relevant
        if measured is None or relevant is None:
            continue
        alpha = _alpha_per_look(measured.estimate, finding.n, level / num_tests)
        units = sample_size_for_known_sd(1.0, _LARGE_SD, alpha, 1 - (1 - TARGET_POWER) / num_tests) or MAX_UNITS
        by_test.append(units * variance / (relevant * _LARGE_SD) ** 2)
    return max(by_test)


def _alpha_per_look(estimate: MeanEstimate, n: int, alpha: float) -> float:
    """The level of the test at each look, if more looks are planned after `n` units."""
    return estimate.looks.nominal_alpha(alpha) if is_interim_look(estimate, n) else alpha


@dataclass(frozen=True, order=True)
class SeedPlan:
    """A number of seeds and an evaluation size, with the time that they take.

    seconds: for training the new seeds and for evaluating all seeds. responses: 0 without another evaluation.
    """

    seconds: float
    units: int
    responses: int


def with_reevaluated_sample_size(verdict: ClaimVerdict, advice: CommandAdvisor) -> ClaimVerdict:
    """Adds the sample size that the claim needs with a more precise evaluation, if that takes less time."""
    source = (
        None
        if verdict.needed is None or verdict.is_interim or verdict.unfinished
        else advice.find_extendable_sweep(verdict)
    )
    best = None if source is None else min(_list_seed_plans(verdict, source, advice.cost(source)), default=None)
    return replace(verdict, needed_if_reevaluated=best.units) if best and best.responses else verdict


def _list_seed_plans(verdict: ClaimVerdict, source: Runs, cost: SeedCost) -> list[SeedPlan]:
    """The possible plans, each with enough seeds for a power of 80%."""
    pairs = zip(verdict.claim.tests, verdict.findings, strict=True)
    improved = [finding.width for test, finding in pairs if test.endpoint in REEVALUATED_ENDPOINTS]
    sizes = [0]
    if any(improved) and not has_custom_trainer(source):
        offered = CANDIDATE_K if cost.response else (REEVALUATION_K,)
        sizes.extend(offered)
    earlier = source.runs["seed"].nunique()  # `minrl reevaluate` evaluates the earlier seeds, too
    return [plan for responses in sizes if (plan := build_seed_plan(responses, verdict, source, cost, earlier))]


def build_seed_plan(
    responses: int, verdict: ClaimVerdict, source: Runs, cost: SeedCost, earlier: int = 0
) -> SeedPlan | None:
    """The plan with so many responses to each problem; 0 without another evaluation. None as in `plan_sample_size`.

    earlier: the number of seeds that are only evaluated again.
    """
    k_by_test = [responses if test.endpoint in REEVALUATED_ENDPOINTS else 0 for test in verdict.claim.tests]
    noise = [
        _forecast_evaluation_noise(finding, source, k, cost.problems)
        for finding, k in zip(verdict.findings, k_by_test, strict=True)
    ]
    units = plan_sample_size(verdict.findings, verdict.level, noise)
    if units is None:
        return None
    return SeedPlan(cost.training * units + cost.response * responses * (units + earlier), units, responses)


def _forecast_evaluation_noise(finding: ClaimFinding, source: Runs, responses: int, problems: float) -> EvaluationNoise:
    """The evaluation noise of new units.

    responses: to each problem in another evaluation, 0 without one. problems: the task's held-out ones, 0 if unknown.
    """
    if finding.width is None or finding.measured is None:
        return EvaluationNoise()
    parts = finding.width.parts
    used = _EvaluationSize(finding.width.responses, finding.width.problems)
    if responses:
        new = _EvaluationSize(responses, problems or used.problems)
    else:
        new = used if finding.request.endpoint == "score" else _get_configured_eval_size(source, used, problems)
        if finding.request.endpoint == "final_score" and keys.AVERAGE_POWER in source.logged:
            last_weights_k = _float_or_zero(source.runs.iloc[0].get("evaluation.last_weights_k"))
            new = _EvaluationSize(min(new.responses, last_weights_k or new.responses), new.problems)
    variance = parts.responses + parts.problems
    remaining = (
        parts.responses * used.total_responses / new.total_responses + parts.problems * used.problems / new.problems
    )
    return EvaluationNoise(variance * finding.measured.estimate.n, remaining / variance if variance else 1.0)


@dataclass(frozen=True)
class _EvaluationSize:
    """The evaluations behind an accuracy."""

    responses: float  # to each problem
    problems: float

    @property
    def total_responses(self) -> float:
        return self.responses * self.problems


def _get_configured_eval_size(source: Runs, used: _EvaluationSize, problems: float) -> _EvaluationSize:
    """The evaluations behind the final accuracy of a new run, before `minrl reevaluate`; `used` if unknown."""
    names = ("evaluation.final_k", "evaluation.final_problems", "evaluation.k", "evaluation.every", "trainer.steps")
    first_run = source.runs.iloc[0]
    final_k, final_problems, k, every, steps = (_float_or_zero(first_run.get(name)) for name in names)
    if final_k:
        available = problems or used.problems
        return _EvaluationSize(final_k, min(final_problems or available, available))
    num_late_evaluations = steps // every - (1 - keys.LATE_SHARE) * steps // every if every else 0
    return _EvaluationSize(
        k * num_late_evaluations or used.responses, _float_or_zero(first_run.get("heldout")) or used.problems
    )


def _float_or_zero(value: Any) -> float:
    """A setting as a number; 0 if it is missing or null."""
    return 0.0 if pd.isna(value) else float(value)


def with_width_breakdowns(verdict: ClaimVerdict, widths: WidthAnalyzer) -> ClaimVerdict:
    """Adds the sources of each interval's width."""
    findings = tuple(_with_width_breakdown(finding, widths) for finding in verdict.findings)
    beside = tuple(_with_width_breakdown(finding, widths) for finding in verdict.beside)
    return replace(verdict, findings=findings, beside=beside)


def _with_width_breakdown(finding: ClaimFinding, widths: WidthAnalyzer) -> ClaimFinding:
    if finding.measured is None:
        return finding
    return replace(finding, width=widths.decompose(finding.request.endpoint, finding.pairs, finding.measured.about))


def choose_reevaluation_k(verdicts: Sequence[ClaimVerdict], source: Runs) -> int:
    """Responses to each problem for another evaluation of all trials. 0 if the present one is precise enough.

    verdicts: on the claims that are to be decided. Only their tests are used: a choice that depended on their results
    would raise the error rate. It compares the time of the responses with that of the seeds that the noise would cost.
    """
    cost = estimate_seed_cost(source)
    if not cost.response or has_custom_trainer(source):
        return 0
    widths = WidthAnalyzer([source])
    units = 0.0
    total_responses = 0
    for verdict in verdicts:
        pairs = zip(verdict.claim.tests, verdict.findings, strict=True)
        sampled = [
            widths.estimate_response_noise(finding.request.endpoint, finding.pairs)
            if test.endpoint in REEVALUATED_ENDPOINTS
            else None
            for test, finding in pairs
        ]
        noise = [0.0 if test_noise is None else test_noise.noise for test_noise in sampled]
        units = max(units, extra_units_for_noise(verdict.findings, verdict.level, noise))
        total_responses = max([total_responses, *(test_noise.responses for test_noise in sampled if test_noise)])
    return find_fastest_k(units, total_responses / cost.problems, cost, source.runs["seed"].nunique())


def find_fastest_k(units: float, responses: float, cost: SeedCost, seeds: int) -> int:
    """The number of responses to each problem that takes the least time in all; 0 for no other evaluation.

    units: the seeds that the noise of the present evaluation costs, which has this many `responses` to each problem.
    seeds: how many would be evaluated again.
    """

    def total_seconds(new_k: int) -> float:
        return cost.training * units * (responses / new_k if new_k else 1.0) + cost.response * new_k * seeds

    return min((0, *CANDIDATE_K), key=total_seconds)
