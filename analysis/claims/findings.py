"""Runs one test of a claim: it compares the runs as `minrl compare` does, and adds the conditions of claims."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from functools import partial

import numpy as np

from minrl.analysis.claims.catalogue import Claim, ClaimCatalogue
from minrl.analysis.claims.decision import ClaimStatus, decide_claims
from minrl.analysis.claims.estimation import estimate_claim_test
from minrl.analysis.claims.movement import NO_GAIN, NOT_MOVED, are_still_like_base, has_training_only_harmed
from minrl.analysis.claims.verdicts import ClaimFinding
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.conditions import SAME_SETTINGS, Condition, ConditionState, make_acceptable_failure
from minrl.analysis.compare.estimator import ComparisonMethod
from minrl.analysis.compare.former_cells import has_tried_cells
from minrl.analysis.compare.request import ComparisonOptions, ComparisonRequest
from minrl.analysis.compare.selection import RunSelection, check_comparable_settings, select_compared_runs
from minrl.analysis.compare.subtract import compute_unit_differences, with_common_endpoint
from minrl.analysis.compare.unit_differences import UnitDifferences
from minrl.analysis.measures.endpoints import ENDPOINTS, FINAL_PASS_PREFIX, PASS_PREFIX
from minrl.analysis.measures.histories import complete_metric_key
from minrl.analysis.measures.named_evaluations import find_evaluation_metric
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.runs.axis_rules import BEST, list_best_axes
from minrl.analysis.runs.comparability import SettingsMismatchError
from minrl.analysis.statistics.looks import PlannedLooks
from minrl.analysis.statistics.means import MIN_UNITS, InferenceScope
from minrl.core.keys import EVALUATIONS
from minrl.core.values import join_truncated

ONLY_PASS_AT_ONE = Condition(
    "several responses to each problem",
    ConditionState.fails,
    reason="the runs have only pass@1, which is their accuracy",
    remedy="evaluate with several responses to each problem, such as evaluation.k=4",
    mark="only pass@1",
)


@dataclass(frozen=True)
class ClaimTester:
    """Runs the tests of claims on pooled runs. about: as in `evaluate_claims`."""

    runs: Runs
    options: ComparisonOptions
    looks: PlannedLooks
    about: InferenceScope | None
    _at_best_values: dict[tuple[object, ...], Comparisons] = field(default_factory=dict)

    def run_test(
        self, catalogue: ClaimCatalogue, claim: Claim, test: ComparisonRequest, gain: Sequence[ClaimFinding] = ()
    ) -> ClaimFinding:
        """The result of one of the claim's tests. gain: the results of the tests on which the claim rests."""
        runs, accept = self.runs, self.options.accept
        selection = select_runs_for_test(runs, catalogue, replace(claim, may_differ=("*",)), test, accept)
        finding = self._subtract_runs(selection, claim, test)
        before, after = self._check_learning(catalogue, claim, finding.n, gain), []
        if finding.n and claim.paper and _is_pass_at_one(runs, test):
            after = [ONLY_PASS_AT_ONE]
        settings = _check_allowed_settings(runs, selection, claim, accept)
        pairs = replace(finding.pairs, conditions=(*before, *finding.pairs.conditions, *settings, *after))
        return self._estimate(replace(finding, pairs=pairs))

    def _subtract_runs(self, selection: RunSelection, claim: Claim, test: ComparisonRequest) -> ClaimFinding:
        """The finding before its estimate. Along a learning rate, each variant keeps the runs of its best value."""
        runs, at_best = self.runs, self._choose_best_values(selection, claim, test)
        if at_best is not None:
            runs = at_best.runs
            selection = select_compared_runs(runs, selection.of, selection.against)
        test = with_common_endpoint(runs, selection, self._resolve_named_evaluation(test), self.options)
        pairs = compute_unit_differences(runs, selection, test, self.options)
        if at_best is None or at_best.choices is None:
            return ClaimFinding(test, pairs, ClaimStatus.not_tested)
        pairs = at_best.allow_for_choice(selection, test, pairs)
        return ClaimFinding(test, pairs, ClaimStatus.not_tested, best_axes=at_best.choices.axes)

    def _choose_best_values(self, selection: RunSelection, claim: Claim, test: ComparisonRequest) -> Comparisons | None:
        """The runs that `minrl compare` would use, with the claim's first test as `--metric`.

        None if the test leaves no axis with a best value open, and no value was removed from a sweep file.
        """
        at = {**test.at, **selection.fixed}
        open_axes = set(self.runs.cached(list_best_axes, partial(list_best_axes, self.runs))) - at.keys()
        if selection.absent or not (open_axes or BEST in test.at.values() or has_tried_cells(self.runs)):
            return None
        first = self._resolve_named_evaluation(claim.tests[0])
        is_known = first.endpoint in ENDPOINTS or first.endpoint in self.runs.logged
        choose_by, budget = first.endpoint if is_known else None, first.budget if first.has_value else XAxis.step
        key = repr(at), choose_by, budget
        if key not in self._at_best_values:
            comparisons = Comparisons([self.runs], at=at, budget=budget, checks=False, choose_by=choose_by)
            self._at_best_values[key] = comparisons
        return self._at_best_values[key]

    def _resolve_named_evaluation(self, test: ComparisonRequest) -> ComparisonRequest:
        """Replaces the endpoint ``evaluations/NAME`` by its metric."""
        if not test.endpoint.startswith(f"{EVALUATIONS}/"):
            return test
        key = find_evaluation_metric(test.endpoint.removeprefix(f"{EVALUATIONS}/"), self.runs)
        return replace(test, endpoint=key or test.endpoint)

    def _check_learning(
        self, catalogue: ClaimCatalogue, claim: Claim, num_units: int, gain: Sequence[ClaimFinding]
    ) -> list[Condition]:
        """A failed condition if the variants have not moved, or show no gain; otherwise an empty list."""
        variants = [catalogue.roles[role] for role in claim.roles]
        if num_units and claim.paper and are_still_like_base(self.runs, variants):
            return [NOT_MOVED]
        if gain:
            lacks_gain = any(finding.status is not ClaimStatus.supported for finding in gain)
        else:
            lacks_gain = bool(claim.paper) and has_training_only_harmed(self.runs)
        return [NO_GAIN] if lacks_gain and num_units >= MIN_UNITS else []  # fewer runs keep their numbers

    def _estimate(self, finding: ClaimFinding) -> ClaimFinding:
        """Adds the estimate and the test's own verdict. If a condition fails, it removes the differences instead."""
        test, pairs = finding.request, finding.pairs
        if missing := _explain_untestable(pairs):
            withheld = None
            if pairs.n and pairs.failure and pairs.keeps_numbers:
                withheld = replace(finding, measured=estimate_claim_test(test, pairs, self.looks, self.about))
            pairs = replace(pairs, values=np.empty(0), bases=(), seeds=(), samples=None, missing=missing)
            return replace(finding, pairs=pairs, withheld=withheld)
        if not pairs.n:
            return finding
        measured = estimate_claim_test(test, pairs, self.looks, self.about)
        return replace(finding, status=decide_claims([[(test, measured.estimate)]]).status(0), measured=measured)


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
