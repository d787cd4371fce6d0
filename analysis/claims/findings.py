"""Asks `compare_runs` one test of a claim, and adds the conditions that only claims have."""

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from minrl.analysis.claims.catalogue import Claim, ClaimCatalogue
from minrl.analysis.claims.decision import ClaimStatus, decide_claims
from minrl.analysis.claims.estimation import estimate_claim_test
from minrl.analysis.claims.movement import NO_GAIN, NOT_MOVED, are_still_like_base, has_training_only_harmed
from minrl.analysis.claims.verdicts import ClaimFinding
from minrl.analysis.compare.choosing import ChoiceRule
from minrl.analysis.compare.comparing import Comparison, OtherSettings, Question, compare_runs
from minrl.analysis.compare.conditions import Condition, ConditionState
from minrl.analysis.compare.endpoint_lookup import EndpointLookup
from minrl.analysis.compare.estimator import ComparisonMethod
from minrl.analysis.compare.percentage_points import infer_point_size
from minrl.analysis.compare.request import ComparisonOptions, ComparisonRequest
from minrl.analysis.compare.unit_differences import UnitDifferences
from minrl.analysis.measures.end_scores import END_SCORE_ALIASES
from minrl.analysis.measures.endpoints import ENDPOINTS, FINAL_PASS_PREFIX, PASS_PREFIX, SHARE
from minrl.analysis.measures.headlines import choose_headline_endpoints, find_metrics_for_word
from minrl.analysis.measures.histories import complete_metric_key
from minrl.analysis.measures.metric_aliases import is_logged
from minrl.analysis.measures.name_words import is_accuracy_metric, is_benchmark_accuracy
from minrl.analysis.measures.named_evaluations import find_evaluation_metric
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.statistics.looks import PlannedLooks
from minrl.analysis.statistics.means import MIN_UNITS, InferenceScope
from minrl.core.keys import EVALUATIONS

ONLY_PASS_AT_ONE = Condition(
    "several responses to each problem",
    ConditionState.fails,
    reason="the runs have only pass@1, which is their accuracy",
    remedy="evaluate with several responses to each problem, such as evaluation.k=4",
    mark="only pass@1",
)


class ClaimRules(NamedTuple):
    """What holds for all tests of a claims file. The fields are those of `Question`."""

    options: ComparisonOptions
    looks: PlannedLooks
    about: InferenceScope | None


def run_claim_test(
    runs: Runs,
    rules: ClaimRules,
    catalogue: ClaimCatalogue,
    claim: Claim,
    test: ComparisonRequest,
    gain: Sequence[ClaimFinding] = (),
) -> ClaimFinding:
    """The result of one of the claim's tests. gain: the results of the tests on which the claim rests."""
    question = Question(
        *catalogue.list_sides(test),
        _resolve_endpoint(runs, test),
        rules.options,
        _choose_by_first_test(runs, claim),
        catalogue.reference,
        claim.may_differ or (),
        OtherSettings.withhold,
        rules.looks,
        rules.about,
    )
    comparison = compare_runs(runs, question)
    values = comparison.values
    before = _check_learning(runs, catalogue, claim, values.n, gain)
    after = [ONLY_PASS_AT_ONE] if values.n and claim.paper and _is_pass_at_one(runs, test) else []
    return _decide_test(replace(comparison, values=replace(values, conditions=(*before, *values.conditions, *after))))


def _choose_by_first_test(runs: Runs, claim: Claim) -> ChoiceRule:
    """The claim's first test chooses best values, as the first ``--metric`` of `minrl compare` does."""
    first = _resolve_endpoint(runs, claim.tests[0])
    is_known = first.endpoint in ENDPOINTS or is_logged(first.endpoint, runs.logged)
    return ChoiceRule(first.endpoint if is_known else None, first.budget if first.has_value else XAxis.step)


def _resolve_endpoint(runs: Runs, test: ComparisonRequest) -> ComparisonRequest:
    """Replaces the endpoint ``evaluations/NAME`` by its metric, and a score by the accuracy of another tool."""
    if test.endpoint in ("score", *END_SCORE_ALIASES) and not runs.are_trials and not is_logged("score", runs.logged):
        return _use_imported_accuracy(runs, test)
    if not test.endpoint.startswith(f"{EVALUATIONS}/"):
        return test
    key = find_evaluation_metric(test.endpoint.removeprefix(f"{EVALUATIONS}/"), runs)
    return replace(test, endpoint=key or test.endpoint)


def _use_imported_accuracy(runs: Runs, test: ComparisonRequest) -> ComparisonRequest:
    """The test on the held-out metric that ``accuracy`` means in a requirement; unchanged if there is none.

    The test's margin is a share, so it is converted if that metric is in percent. A column ``score`` may have any
    scale, so it counts only if it is between 0 and 1.
    """
    names = find_metrics_for_word("accuracy", runs) or choose_headline_endpoints(runs)
    if len(names) != 1:
        return test
    endpoints = EndpointLookup(runs, test.budget)
    definition = endpoints.define(names[0])
    values = endpoints.histories.values(definition)
    values = values[np.isfinite(values)]
    parts = definition.parts or (definition.key,)
    are_accuracies = all(is_accuracy_metric(key) or is_benchmark_accuracy(key) for key in parts)
    are_scores = all(key.rpartition("/")[2] == "score" for key in parts) and bool(((values >= 0) & (values <= 1)).all())
    point_size = infer_point_size(definition.key, float(values.max(initial=0.0)))
    if point_size is None or definition.unit not in ("", SHARE) or not (are_accuracies or are_scores):
        return test
    return replace(test, endpoint=names[0], relevant=test.relevant and test.relevant * (100 * point_size))


def _check_learning(
    runs: Runs, catalogue: ClaimCatalogue, claim: Claim, num_units: int, gain: Sequence[ClaimFinding]
) -> list[Condition]:
    """A failed condition if the variants have not moved, or show no gain; otherwise an empty list."""
    if num_units and claim.paper and are_still_like_base(runs, [catalogue.roles[role] for role in claim.roles]):
        return [NOT_MOVED]
    if gain:
        lacks_gain = any(finding.status is not ClaimStatus.supported for finding in gain)
    else:
        lacks_gain = bool(claim.paper) and has_training_only_harmed(runs)
    return [NO_GAIN] if lacks_gain and num_units >= MIN_UNITS else []  # fewer runs keep their numbers


def _decide_test(comparison: Comparison) -> ClaimFinding:
    """The estimate with the test's own verdict. If a condition fails, the finding has no differences."""
    test, pairs = comparison.request, comparison.values
    finding = ClaimFinding(test, pairs, ClaimStatus.not_tested, best_axes=comparison.best_axes)
    if missing := _explain_untestable(pairs):
        keeps_numbers = pairs.n and pairs.failure and pairs.keeps_numbers
        withheld = replace(finding, measured=estimate_claim_test(comparison)) if keeps_numbers else None
        pairs = replace(pairs, values=np.empty(0), bases=(), seeds=(), samples=None, missing=missing)
        return replace(finding, pairs=pairs, withheld=withheld)
    if not pairs.n:
        return finding
    measured = estimate_claim_test(comparison)
    return replace(finding, status=decide_claims([[(test, measured.estimate)]]).status(0), measured=measured)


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
