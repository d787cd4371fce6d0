"""Plans the size of a study that finds the smallest relevant differences: its seeds, and its evaluation.

A more precise evaluation reduces how many seeds such a study needs. Which is cheaper depends on how long training and
evaluation take.

A new evaluation always uses all held-out problems: 200 responses reduce the variance more as 2 to each of 100 problems
than as 4 to each of 50. More base models are no separate choice: where they matter, each new seed has its own.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from minrl.analysis.claims.verdicts import ClaimFinding, ClaimVerdict
from minrl.analysis.compare.estimator import is_interim_look
from minrl.analysis.compare.interval_width import REEVALUATION_K, WidthAnalyzer
from minrl.analysis.measures.cost import SeedCost, estimate_seed_cost
from minrl.analysis.measures.end_scores import END_SCORE_ALIASES, FINAL_EVAL_ENDPOINTS
from minrl.analysis.runs import Runs
from minrl.analysis.statistics.means import MeanEstimate, as_float
from minrl.analysis.statistics.power import (
    MAX_UNITS,
    TARGET_POWER,
    sample_size_for_estimated_sd,
    sample_size_for_known_sd,
    sd_upper_bound,
)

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

    seconds: for training and evaluating the seeds. responses: to each problem.
    """

    seconds: float
    units: int
    responses: int


def build_seed_plan(responses: int, verdict: ClaimVerdict, cost: SeedCost) -> SeedPlan | None:
    """The plan with so many responses to each problem. None as in `plan_sample_size`."""
    noise = [
        _forecast_evaluation_noise(finding, responses, cost.problems)
        if test.endpoint in REEVALUATED_ENDPOINTS
        else EvaluationNoise()
        for test, finding in zip(verdict.claim.tests, verdict.findings, strict=True)
    ]
    units = plan_sample_size(verdict.findings, verdict.level, noise)
    if units is None:
        return None
    return SeedPlan((cost.training + cost.response * responses) * units, units, responses)


def _forecast_evaluation_noise(finding: ClaimFinding, responses: int, problems: float) -> EvaluationNoise:
    """The evaluation noise of new units, with so many responses to each of so many problems (0: as now)."""
    if finding.width is None or finding.measured is None:
        return EvaluationNoise()
    parts = finding.width.parts
    problem_ratio = finding.width.problems / (problems or finding.width.problems)
    variance = parts.responses + parts.problems
    remaining = (parts.responses * finding.width.responses / responses + parts.problems) * problem_ratio
    return EvaluationNoise(variance * finding.measured.estimate.n, remaining / variance if variance else 1.0)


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
    if not cost.response or not source.has_standard_settings:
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
