"""Tests the claims of a file on runs.

`evaluate_claims` pools the sweeps, tests each claim (`analysis.claims.findings`), and corrects for the number of claims
in each question (`analysis.claims.decision`). Each verdict also lists what was left out, what is missing, and whether
it depends on failed runs.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from functools import partial
from shlex import quote

from minrl.analysis.claims.advice import CommandAdvisor
from minrl.analysis.claims.budgets import COMPARED_BUDGETS, with_budget_verdict
from minrl.analysis.claims.catalogue import Claim, ClaimCatalogue
from minrl.analysis.claims.claims_file import load_claims
from minrl.analysis.claims.confirmations import find_preregistered_claims
from minrl.analysis.claims.decision import ClaimStatus, decide_claims
from minrl.analysis.claims.findings import ClaimRules, run_claim_test
from minrl.analysis.claims.outlook import with_outlooks
from minrl.analysis.claims.roles import assign_roles, report_doubtful_roles
from minrl.analysis.claims.sensitivity import restrict_to_axis_value, with_axis_value_verdicts
from minrl.analysis.claims.study_size import (
    estimate_sample_size_range,
    with_width_breakdowns,
)
from minrl.analysis.claims.verdicts import ClaimFinding, ClaimVerdict, list_test_estimates
from minrl.analysis.compare.estimator import Doubt, get_planned_looks
from minrl.analysis.compare.interval_width import WidthAnalyzer
from minrl.analysis.compare.request import ComparisonOptions
from minrl.analysis.measures.benchmarks import with_benchmark_mean
from minrl.analysis.measures.budget import is_budget_logged
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs, drafts
from minrl.analysis.runs.comparability import list_varied_settings
from minrl.analysis.runs.earlier_ends import select_compared_ends
from minrl.analysis.runs.evaluations import list_evaluation_names, select_evaluation
from minrl.analysis.runs.pool import pool_sweeps
from minrl.analysis.runs.setups import list_run_setups
from minrl.analysis.runs.slices import find_averaged_axes
from minrl.analysis.runs.tuning import list_tuned_settings, reject_tuning_runs
from minrl.analysis.runs.untrained import add_untrained_variant
from minrl.analysis.statistics.means import InferenceScope, as_float
from minrl.core import keys
from minrl.core.errors import ConfigError

DECIDING_EVALUATION = "precise"  # the one that `minrl sweep --until-decided` may add before its first test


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
    return with_outlooks([with_width_breakdowns(verdict, widths) for verdict in verdicts], advice)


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
    catalogue = catalogue or load_claims()
    variants = None if catalogue.names_methods else list(catalogue.roles.values())
    by_step = any(test.budget is XAxis.step for claim in catalogue.claims for test in claim.tests)
    pooled = pool_sweeps(select_compared_ends(sources, variants, by_step), accept)
    catalogue, confirms = _select_claims(catalogue, sources, pooled, confirm)
    family_sizes = {question: len(claims) for question, claims in catalogue.by_question.items()}
    if only is not None:
        catalogue = catalogue.select_claims(only)
    reject_tuning_runs(pooled)
    report_doubtful_roles(catalogue)
    runs = with_benchmark_mean(add_untrained_variant(pooled, catalogue.roles.values(), catalogue.gaining_variant))
    options = ComparisonOptions(unpaired, accept, counts_base_noise=catalogue.gaining_variant is not None)
    decide = partial(_compute_verdicts, runs, ClaimRules(options, get_planned_looks(sources), about), family_sizes)
    advice, tuned = CommandAdvisor(sources, catalogue), list_tuned_settings(sources)
    verdicts = [
        replace(
            _with_needed_runs(verdict, advice), tuned=tuple(dict.fromkeys((*tuned, *verdict.tuned))), confirms=confirms
        )
        for verdict in decide(catalogue)
    ]
    for budget in budgets:
        if catalogue.budget is XAxis.step and is_budget_logged(runs, budget):
            others = decide(catalogue.at_budget(budget))
            verdicts = [with_budget_verdict(*pair, budget) for pair in zip(verdicts, others, strict=True)]
    if not by_value:
        return verdicts
    for axis, values in find_averaged_axes(pooled).items():
        at_values = [(value, decide(restrict_to_axis_value(catalogue, axis, value))) for value in values]
        verdicts = [
            with_axis_value_verdicts(verdict, axis, [(value, others[row]) for value, others in at_values])
            for row, verdict in enumerate(verdicts)
        ]
    return verdicts


def _select_claims(
    catalogue: ClaimCatalogue, sources: Sequence[Runs], pooled: Runs, confirm: Collection[int] | None
) -> tuple[ClaimCatalogue, tuple[int, ...]]:
    """The claims for these runs, with their variants. Also the ids of those that the runs confirm, if any."""
    catalogue = catalogue.with_allowed_differences(list_varied_settings(sources), list_tuned_settings(sources))
    catalogue = assign_roles(catalogue, pooled)
    catalogue = catalogue.for_variants({*pooled.variants, *(trial["variant"] for trial in pooled.missing)})
    confirms = find_preregistered_claims(sources, catalogue, confirm)
    return catalogue.select_claims(confirms) if confirms else catalogue, confirms


def _compute_verdicts(
    runs: Runs, rules: ClaimRules, family_sizes: Mapping[str, int], catalogue: ClaimCatalogue
) -> list[ClaimVerdict]:
    """Tests each claim, and decides it with the correction for the `family_sizes` claims of its question."""
    gain: tuple[ClaimFinding, ...] = ()
    if catalogue.gain:  # it needs no correction, because it can only take verdicts away
        gain = tuple(run_claim_test(runs, rules, catalogue, catalogue.gain, test) for test in catalogue.gain.tests)
    return [
        _decide_verdict(_test_claim(runs, rules, catalogue, claim, gain), family_sizes[claim.question])
        for claim in catalogue.claims
    ]


def _test_claim(
    runs: Runs, rules: ClaimRules, catalogue: ClaimCatalogue, claim: Claim, gain: tuple[ClaimFinding, ...]
) -> ClaimVerdict:
    """The results of the claim's tests, and the description of its runs. The claim is not decided yet."""
    findings = tuple(run_claim_test(runs, rules, catalogue, claim, test, gain) for test in claim.tests)
    rows = zip(*map(runs.read_column, ("variant", "state", "sweep")), strict=True)
    ended = [(variant, state, sweep) for variant, state, sweep in rows if state in keys.ENDED]
    states = {role: [state for variant, state, _ in ended if variant == catalogue.roles[role]] for role in claim.roles}
    existing = {*runs.variants, *(trial["variant"] for trial in runs.missing)}
    return ClaimVerdict(
        claim=claim,
        findings=findings,
        beside=tuple(run_claim_test(runs, rules, catalogue, claim, test, gain) for test in claim.beside),
        gain=gain,
        diverged={role: (role_states.count("diverged"), len(role_states)) for role, role_states in states.items()},
        stopped={role: (role_states.count("stopped"), len(role_states)) for role, role_states in states.items()},
        sweeps=tuple(dict.fromkeys(str(sweep) for _, _, sweep in ended)),
        kinds=tuple(list_run_setups(runs, {catalogue.roles[role] for role in claim.roles} & existing)),
        tuned=tuple(dict.fromkeys(axis for finding in findings for axis in finding.best_axes)),
    )


def _decide_verdict(verdict: ClaimVerdict, family: int) -> ClaimVerdict:
    """Adds the decision if all tests have runs. family: the number of claims in the claim's question."""
    findings = verdict.findings
    if not all(finding.measured for finding in findings):
        return replace(verdict, family=family)
    decision = decide_claims([list_test_estimates(findings)], family)
    status, level = decision.status(0), as_float(decision.level[0])
    return replace(
        verdict,
        status=status,
        p=as_float(decision.p[0]),
        family=family,
        level=level,
        doubt=_find_deciding_doubt(findings, status, family),
    )


def _with_needed_runs(verdict: ClaimVerdict, advice: CommandAdvisor) -> ClaimVerdict:
    """Adds the runs that would test the claim, or decide it."""
    pairs = [finding.pairs for finding in verdict.findings]
    verdict = replace(
        verdict, to_run=advice.describe_needed_runs(verdict.claim, pairs), lines_to_add=advice.list_lines_to_add(pairs)
    )
    if not verdict.is_open:
        return verdict
    return replace(
        verdict,
        more_seeds=advice.build_add_seeds_commands(verdict),
        unfinished=advice.is_unfinished(verdict),
        needed=estimate_sample_size_range(verdict.findings, verdict.level),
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
