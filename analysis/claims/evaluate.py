"""Tests the claims of a file on runs.

`evaluate_claims` pools the sweeps, pairs their runs, tests each claim, and corrects for the number of claims in each
question. Each verdict also lists what was left out, what is missing, and whether it depends on failed runs.
`analysis.claims.decision` explains the decision.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from functools import partial
from shlex import quote

import numpy as np

from minrl.analysis.claims.advice import CommandAdvisor
from minrl.analysis.claims.budgets import COMPARED_BUDGETS, with_budget_verdict
from minrl.analysis.claims.catalogue import Claim, ClaimCatalogue, ComparisonRequest
from minrl.analysis.claims.claims_file import load_claims
from minrl.analysis.claims.confirmations import find_preregistered_claims
from minrl.analysis.claims.decision import ClaimStatus, FamilyDecision, decide_claims
from minrl.analysis.claims.estimation import EstimatedTest, estimate_claim_test
from minrl.analysis.claims.movement import NO_GAIN, NOT_MOVED, are_still_like_base, has_training_only_harmed
from minrl.analysis.claims.outlook import with_outlooks
from minrl.analysis.claims.roles import assign_roles, report_doubtful_roles
from minrl.analysis.claims.sensitivity import restrict_to_axis_value, with_axis_value_verdicts
from minrl.analysis.claims.study_size import (
    estimate_sample_size_range,
    with_reevaluated_sample_size,
    with_width_breakdowns,
)
from minrl.analysis.claims.verdicts import ClaimFinding, ClaimVerdict, list_test_estimates
from minrl.analysis.compare.conditions import SAME_SETTINGS, Condition, ConditionState, make_acceptable_failure
from minrl.analysis.compare.estimator import ComparisonMethod, Doubt, get_planned_looks
from minrl.analysis.compare.interval_width import WidthAnalyzer
from minrl.analysis.compare.request import ComparisonOptions
from minrl.analysis.compare.selection import RunSelection, check_comparable_settings, select_compared_runs
from minrl.analysis.compare.subtract import compute_unit_differences, with_common_endpoint
from minrl.analysis.compare.unit_differences import UnitDifferences
from minrl.analysis.measures.budget import is_budget_logged
from minrl.analysis.measures.endpoints import FINAL_PASS_PREFIX, PASS_PREFIX
from minrl.analysis.measures.histories import complete_metric_key
from minrl.analysis.measures.named_evaluations import find_evaluation_metric
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs, drafts
from minrl.analysis.runs.comparability import SettingsMismatchError, list_varied_settings
from minrl.analysis.runs.evaluations import list_evaluation_names, select_evaluation
from minrl.analysis.runs.in_progress import select_finished_results
from minrl.analysis.runs.pool import pool_sweeps
from minrl.analysis.runs.setups import list_run_setups
from minrl.analysis.runs.slices import find_averaged_axes
from minrl.analysis.runs.tuning import list_tuned_settings, reject_tuning_runs
from minrl.analysis.runs.untrained import add_untrained_variant
from minrl.analysis.statistics.means import ALPHA, MIN_UNITS, InferenceScope, as_float
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.keys import EVALUATIONS
from minrl.core.values import join_truncated

EstimateFunction = Callable[[ComparisonRequest, UnitDifferences], EstimatedTest]
DECIDING_EVALUATION = "precise"  # the one that `minrl sweep --until-decided` may add before its first test
ONLY_PASS_AT_ONE = Condition(
    "several responses to each problem",
    ConditionState.fails,
    reason="the runs have only pass@1, which is their accuracy",
    remedy="evaluate with several responses to each problem, such as evaluation.k=4",
    mark="only pass@1",
)


def select_claimed_evaluation(sources: Sequence[Runs], catalogue: ClaimCatalogue) -> tuple[list[Runs], ClaimCatalogue]:
    """The runs in the evaluation that the claims name, and the claims with that name.

    Without one, it is the planned evaluation, or the one that was chosen for the planned looks.
    """
    name = catalogue.evaluation
    if name is None and all(
        source.looks and DECIDING_EVALUATION in list_evaluation_names(source) for source in sources
    ):
        name = DECIDING_EVALUATION
    selected = [source if name is None else select_evaluation(source, name) for source in sources]
    return selected, replace(catalogue, evaluation=name)


def evaluate_claims_with_advice(
    sources: Sequence[Runs],
    catalogue: ClaimCatalogue,
    accept: bool = False,
    about: InferenceScope | None = None,
    confirm: Collection[int] | None = None,
    unpaired: bool = False,
    is_thorough: bool = False,
    only: Collection[int] | None = None,
) -> list[ClaimVerdict]:
    """Tests the claims, and adds the next step for each undecided one.

    is_thorough: also tests at other budgets and at each value of the axes. only: as in `evaluate_claims`.
    """
    sources = drafts.require_no_open_questions(sources, "a verdict")
    sources, catalogue = select_claimed_evaluation(sources, catalogue)
    budgets = COMPARED_BUDGETS if is_thorough else ()
    verdicts = evaluate_claims(sources, catalogue, accept, about, budgets, is_thorough, only, confirm, unpaired)
    options = "" if catalogue.evaluation is None else f" --evaluation {quote(catalogue.evaluation)}"
    if about:
        options += f" --about {about}"
    if accept:
        options += " --accept-differences"
    return with_next_steps(verdicts, sources, catalogue, options)


def with_next_steps(
    verdicts: Sequence[ClaimVerdict], sources: Sequence[Runs], catalogue: ClaimCatalogue, options: str = ""
) -> list[ClaimVerdict]:
    """Adds the sources of each interval's width, and what more seeds would add to undecided claims.

    This reads the recorded evaluations, which takes a moment, so call it only for verdicts that are shown.

    options: as in `CommandAdvisor`.
    """
    widths, advice = WidthAnalyzer(sources), CommandAdvisor(sources, catalogue, options)
    findings = [finding for verdict in verdicts for finding in (*verdict.findings, *verdict.beside) if finding.measured]
    for endpoint in dict.fromkeys(finding.request.endpoint for finding in findings):
        widths.read(endpoint, [finding.pairs for finding in findings if finding.request.endpoint == endpoint])
    return with_outlooks(
        [with_reevaluated_sample_size(with_width_breakdowns(verdict, widths), advice) for verdict in verdicts], advice
    )


def parse_inference_scope(about: str | None) -> InferenceScope | None:
    """The value of `--about`. Raises `ConfigError` for an unknown one."""
    if about is not None and about not in list(InferenceScope):
        raise ConfigError(f"--about {about!r} is neither bases nor recipe")
    return None if about is None else InferenceScope(about)


def evaluate_claims(
    sources: Sequence[Runs],
    catalogue: ClaimCatalogue | None = None,
    accept: bool = False,
    about: InferenceScope | None = None,
    budgets: Sequence[XAxis] = (),
    by_value: bool = False,
    only: Collection[int] | None = None,
    confirm: Collection[int] | None = None,
    unpaired: bool = False,
) -> list[ClaimVerdict]:
    """A verdict on every claim, in the order of the claims file.

    catalogue: by default the claims of arXiv 2504.11343.
    about: what the verdicts apply to; by default what the design of the runs allows (`choose_inference_scope`).
    budgets: also finds the verdicts that change at these budgets, if the runs have logged them.
    by_value: also finds the verdicts at each value of the axes.
    only: the ids of the claims to test. They are still corrected for all claims of their question.
    confirm: the ids of the claims that were chosen before these runs were trained; by default those in their plan. Only
    these are tested, and they are corrected only for each other.
    unpaired: uses Welch's test with all runs, also if they form pairs.

    A claim is not tested if its variants differ in a setting that it does not allow. Raises `ConfigError` if the runs
    of one variant differ in their settings. With `accept`, both are only warnings.
    """
    pooled = pool_sweeps([select_finished_results(source) for source in sources], accept)
    tuned = list_tuned_settings(sources)
    catalogue = (catalogue or load_claims()).with_allowed_differences(list_varied_settings(sources), tuned)
    catalogue = assign_roles(catalogue, pooled)
    catalogue = catalogue.for_variants({*pooled.variants, *(trial["variant"] for trial in pooled.missing)})
    if confirms := find_preregistered_claims(sources, catalogue, confirm):
        catalogue = replace(catalogue, claims=tuple(claim for claim in catalogue.claims if claim.id in confirms))
    family_sizes = {question: len(claims) for question, claims in catalogue.by_question.items()}
    if only is not None:
        catalogue = replace(catalogue, claims=tuple(claim for claim in catalogue.claims if claim.id in only))
    reject_tuning_runs(pooled)
    report_doubtful_roles(catalogue)
    measure_test = partial(estimate_claim_test, looks=get_planned_looks(sources), about=about)
    runs = add_untrained_variant(pooled, catalogue.roles.values(), catalogue.gaining_variant)
    options = ComparisonOptions(unpaired, accept, counts_base_noise=catalogue.gaining_variant is not None)
    compute_verdicts = partial(
        _compute_verdicts,
        runs,
        advice=CommandAdvisor(sources, catalogue),
        measure_test=measure_test,
        families=family_sizes,
    )
    verdicts = [replace(verdict, tuned=tuned, confirms=confirms) for verdict in compute_verdicts(options, catalogue)]
    for budget in budgets:
        if catalogue.budget is XAxis.step and is_budget_logged(runs, budget):
            others = compute_verdicts(options, catalogue.at_budget(budget), plans=False)
            verdicts = [
                with_budget_verdict(verdict, other, budget) for verdict, other in zip(verdicts, others, strict=True)
            ]
    if by_value:
        for axis, values in find_averaged_axes(pooled).items():
            at_values = [
                (value, compute_verdicts(options, restrict_to_axis_value(catalogue, axis, value), plans=False))
                for value in values
            ]
            verdicts = [
                with_axis_value_verdicts(verdict, axis, [(value, others[row]) for value, others in at_values])
                for row, verdict in enumerate(verdicts)
            ]
    if not pooled.runs["state"].isin(keys.ENDED_EARLY).any():
        return verdicts
    with_zeros = compute_verdicts(replace(options, after_stop="zero"), catalogue)
    return [
        replace(verdict, without_carrying=other.status) if other.status is not verdict.status else verdict
        for verdict, other in zip(verdicts, with_zeros, strict=True)
    ]


def _compute_verdicts(
    runs: Runs,
    options: ComparisonOptions,
    catalogue: ClaimCatalogue,
    advice: CommandAdvisor,
    measure_test: EstimateFunction,
    families: Mapping[str, int],
    plans: bool = True,
) -> list[ClaimVerdict]:
    """Tests each claim, and decides the claims of each question together.

    families: the number of claims in each question. plans: whether to compute the sample size that claims need.
    """
    by_id: dict[int, ClaimVerdict] = {}
    run_test = partial(_run_claim_test, runs, options, catalogue, measure_test)
    # The gain needs no correction: it can only take verdicts away.
    gain = tuple(run_test(catalogue.gain, test) for test in catalogue.gain.tests) if catalogue.gain else ()
    run_test = partial(run_test, gain=gain)
    for question, claims in catalogue.by_question.items():
        findings = {claim.id: [run_test(claim, test) for test in claim.tests] for claim in claims}
        tested = [claim for claim in claims if all(finding.measured for finding in findings[claim.id])]
        estimates = [list_test_estimates(findings[claim.id]) for claim in tested]
        decision = decide_claims(estimates, family=families[question]) if tested else None
        for claim in claims:
            decided = (decision, tested.index(claim)) if decision and claim in tested else None
            beside = tuple(run_test(claim, test) for test in claim.beside)
            verdict = _build_verdict(
                claim, findings[claim.id], beside, runs, catalogue, decided, advice, families[question]
            )
            if plans and verdict.status is ClaimStatus.undecided and verdict.doubt is None:
                verdict = replace(verdict, needed=estimate_sample_size_range(verdict.findings, verdict.level))
            by_id[claim.id] = replace(verdict, gain=gain)
    return [by_id[claim.id] for claim in catalogue.claims]


def _build_verdict(
    claim: Claim,
    findings: Sequence[ClaimFinding],
    beside: tuple[ClaimFinding, ...],
    runs: Runs,
    catalogue: ClaimCatalogue,
    decided: tuple[FamilyDecision, int] | None,
    advice: CommandAdvisor,
    family: int,
) -> ClaimVerdict:
    """Builds a claim's verdict from the results of its tests.

    decided: the decision on the claim's question and the claim's index in it; None if the claim was not tested.
    """
    pairs = [finding.pairs for finding in findings]
    status = ClaimStatus.not_tested
    p = math.nan
    p_opposite = math.nan
    level = math.nan
    doubt = None
    if decided is not None:
        decision, row = decided
        status = decision.status(row)
        p = as_float(decision.p[row])
        level = as_float(decision.level[row])
        doubt = _find_deciding_doubt(findings, status, family)
        p_opposite = _compute_opposite_p_value(findings, level)
    rows = zip(runs.read_column("variant"), runs.read_column("state"), runs.read_column("sweep"), strict=True)
    ended = [(variant, state, sweep) for variant, state, sweep in rows if state in keys.ENDED]
    states = {role: [state for variant, state, _ in ended if variant == catalogue.roles[role]] for role in claim.roles}
    existing = {*runs.variants, *(trial["variant"] for trial in runs.missing)}
    verdict = ClaimVerdict(
        claim=claim,
        status=status,
        findings=tuple(findings),
        beside=beside,
        p=p,
        needed=None,
        diverged={role: (role_states.count("diverged"), len(role_states)) for role, role_states in states.items()},
        stopped={role: (role_states.count("stopped"), len(role_states)) for role, role_states in states.items()},
        sweeps=tuple(dict.fromkeys(str(sweep) for _, _, sweep in ended)),
        kinds=tuple(list_run_setups(runs, {catalogue.roles[role] for role in claim.roles} & existing)),
        to_run=advice.describe_needed_runs(claim, pairs),
        lines_to_add=advice.list_lines_to_add(pairs),
        more_seeds=None,
        p_opposite=p_opposite,
        family=family,
        level=level,
        doubt=doubt,
    )
    if not verdict.is_open:
        return verdict
    return replace(
        verdict, more_seeds=advice.build_add_seeds_commands(verdict), unfinished=advice.is_unfinished(verdict)
    )


def _find_deciding_doubt(findings: Sequence[ClaimFinding], status: ClaimStatus, family: int) -> Doubt | None:
    """The doubt that changes the verdict; None if the intervals alone give the same verdict."""
    estimates = list_test_estimates(findings)
    doubts = [Doubt(check.doubt) for _, estimate in estimates for check in estimate.checks]
    if not doubts:
        return None
    if decide_claims([[(test, estimate.unchecked) for test, estimate in estimates]], family).status(0) is status:
        return None
    return next((doubt for doubt in (Doubt.failed_runs, Doubt.reversal) if doubt in doubts), doubts[0])


def select_runs_for_test(
    runs: Runs, catalogue: ClaimCatalogue, claim: Claim, test: ComparisonRequest, accept: bool = False
) -> RunSelection:
    """The runs of a claim's test. Without `accept`, raises `ConfigError` if they differ in more than it allows."""
    of, against = ([catalogue.roles[role] for role in side] for side in (test.of, test.against))
    selection = select_compared_runs(runs, of, against, test.at, catalogue.reference)
    check_comparable_settings(runs, selection, claim.may_differ or (), accept)
    return selection


def _check_allowed_settings(runs: Runs, selection: RunSelection, claim: Claim, accept: bool) -> list[Condition]:
    """A failed condition if the variants differ in a setting that the claim does not allow; otherwise an empty list."""
    try:
        check_comparable_settings(runs, selection, claim.may_differ or (), accept)
    except SettingsMismatchError as error:
        settings = join_truncated([f"{each.key} ({each.first} and {each.second})" for each in error.differences], 3)
        reason = f"the variants also differ in {settings}"
        failure = make_acceptable_failure(SAME_SETTINGS, reason, "train them with equal values", "other settings")
        return [replace(failure, keeps_numbers=True)]
    return []


def _run_claim_test(
    runs: Runs,
    options: ComparisonOptions,
    catalogue: ClaimCatalogue,
    measure_test: EstimateFunction,
    claim: Claim,
    test: ComparisonRequest,
    gain: Sequence[ClaimFinding] = (),
) -> ClaimFinding:
    selection = select_runs_for_test(runs, catalogue, replace(claim, may_differ=("*",)), test, options.accept)
    if test.endpoint.startswith(f"{EVALUATIONS}/"):
        key = find_evaluation_metric(test.endpoint.removeprefix(f"{EVALUATIONS}/"), runs)
        test = replace(test, endpoint=key or test.endpoint)
    test = with_common_endpoint(runs, selection, test, options)
    pairs = compute_unit_differences(runs, selection, test, options)
    if failures := _check_allowed_settings(runs, selection, claim, options.accept):
        pairs = replace(pairs, conditions=(*pairs.conditions, *failures))
    if gain:
        lacks_gain = any(finding.status is not ClaimStatus.supported for finding in gain)
    else:
        lacks_gain = bool(claim.paper) and has_training_only_harmed(runs)
    if pairs.n and claim.paper and are_still_like_base(runs, [catalogue.roles[role] for role in claim.roles]):
        pairs = replace(pairs, conditions=(NOT_MOVED, *pairs.conditions))
    elif lacks_gain and pairs.n >= MIN_UNITS:  # fewer runs decide nothing anyway, and keep their numbers
        pairs = replace(pairs, conditions=(NO_GAIN, *pairs.conditions))
    if pairs.n and claim.paper and _is_pass_at_one(runs, test):
        pairs = replace(pairs, conditions=(*pairs.conditions, ONLY_PASS_AT_ONE))
    withheld = None
    if pairs.n and pairs.failure and pairs.keeps_numbers:
        withheld = ClaimFinding(test, pairs, ClaimStatus.not_tested, measure_test(test, pairs))
    if missing := _explain_untestable(pairs):
        pairs = replace(pairs, values=np.empty(0), bases=(), seeds=(), samples=None, missing=missing)
    if not pairs.n:
        return ClaimFinding(test, pairs, ClaimStatus.not_tested, withheld=withheld)
    measured = measure_test(test, pairs)
    return ClaimFinding(test, pairs, decide_claims([[(test, measured.estimate)]]).status(0), measured)


def _is_pass_at_one(runs: Runs, test: ComparisonRequest) -> bool:
    """Whether the test leaves the k of pass@k to the runs, and they have only k = 1."""
    key = test.of_one_run.key
    return key in (PASS_PREFIX, FINAL_PASS_PREFIX) and complete_metric_key(key, runs.logged) == f"{key}1"


def _explain_untestable(pairs: UnitDifferences) -> str:
    """Why these differences cannot test a claim; "" if nothing prevents it."""
    if pairs.failure:
        return str(pairs.failure)
    if pairs.samples is not None and pairs.method is not ComparisonMethod.welch and pairs.n >= MIN_UNITS:
        return "the runs form no pairs, and have too few base models"
    return ""


def _compute_opposite_p_value(findings: Sequence[ClaimFinding], level: float) -> float:
    """The p-value of the claim's opposite, scaled so that 5% corresponds to the corrected `level`.

    One failed test is enough, so it is Bonferroni-corrected for the number of tests.
    """
    fails = [as_float(finding.measured.evidence.fails) for finding in findings if finding.measured]
    return min(1.0, len(fails) * min(fails) * ALPHA / level)
