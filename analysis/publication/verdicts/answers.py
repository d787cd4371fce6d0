"""Answers one of the paper's three questions in a sentence, above the short table of its claims.

The sentence uses only the planned tests of the claims file, with their correction. It finds them by their variants,
because claims files number and group their claims differently. A change without such a test gets only its interval.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto

from minrl.analysis.claims import brief
from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.gain import describe_gain, describe_share
from minrl.analysis.claims.outlook import format_claim_ids, format_in_unit
from minrl.analysis.claims.sentences import describe_no_learning
from minrl.analysis.claims.verdicts import (
    ClaimFinding,
    ClaimVerdict,
    are_toy_models,
    compute_joint_interval,
    describe_tested_runs,
)
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.difference import PLUS_MINUS, PairedDifference
from minrl.analysis.compare.request import Direction, HypothesisKind
from minrl.analysis.compare.run_usage import join_with_conjunction, merge_endpoint_notes, summarize_issues_by_variant
from minrl.analysis.compare.selection import describe_absent_variants
from minrl.analysis.figures.html_templates import render_template
from minrl.analysis.measures.end_scores import FINAL_EVAL_ENDPOINTS
from minrl.analysis.measures.endpoints import SHARE
from minrl.analysis.measures.headlines import choose_headline_endpoints
from minrl.analysis.runs import Runs
from minrl.analysis.runs.method_settings import format_variant_line
from minrl.analysis.runs.methods import MethodMatches, find_methods
from minrl.analysis.runs.untrained import UNTRAINED_VARIANT
from minrl.core.errors import ConfigError, reword_for_python

ACCURACY_ENDPOINTS = (*FINAL_EVAL_ENDPOINTS, "score", "accuracy_late")  # at the end of training; held-out comes first


class AblationOutcome(Enum):
    """What the runs show about the effect of a change on accuracy. A small effect is within the test's margin."""

    small = auto()
    gain = auto()
    loss = auto()
    no_gain = auto()  # at most a small one
    no_loss = auto()
    unclear = auto()


HELPS_WORDING = {
    AblationOutcome.small: "{} makes no relevant difference",
    AblationOutcome.gain: "{} raises {accuracy}",
    AblationOutcome.loss: "{} lowers {accuracy}",
    AblationOutcome.no_gain: "{} brings no relevant gain",
    AblationOutcome.no_loss: "{} does no relevant harm, but a gain is not shown",
    AblationOutcome.unclear: "it is unclear whether {} helps",
}
IS_ENOUGH_WORDING = {
    AblationOutcome.small: "{} is enough to match GRPO",
    AblationOutcome.gain: "{} is enough, and even beats GRPO",
    AblationOutcome.loss: "{} falls short of GRPO",
    AblationOutcome.no_gain: "it is unclear whether {} is enough",
    AblationOutcome.no_loss: "{} is enough to match GRPO",
    AblationOutcome.unclear: "it is unclear whether {} is enough",
}


@dataclass(frozen=True)
class AblationQuestion:
    """A change, the methods with and without it, and the words for its outcomes.

    Without such words, only a test of a share gives a verdict.
    second_pair: two further methods that differ in the same change. The mean of both pairs is more precise.
    """

    change: str
    variant: str
    baseline: str
    wording: Mapping[AblationOutcome, str]
    second_pair: tuple[str, str] | None = None

    @property
    def pairs(self) -> list[tuple[str, str]]:
        return [(self.variant, self.baseline), *filter(None, [self.second_pair])]


_WRONG, _CORRECT, _BOTH = "reinforce_remove_all_wrong", "reinforce_remove_all_correct", "reinforce_rej"
_MEAN, _STD = "reinforce_mean_zero", "reinforce_rej_std"
QUESTIONS = {
    "positive_only": [AblationQuestion("training on correct samples alone", "raftpp", "grpo", IS_ENOUGH_WORDING)],
    "filtering": [
        AblationQuestion("dropping all-wrong groups", _WRONG, "reinforce", HELPS_WORDING, (_BOTH, _CORRECT)),
        AblationQuestion("dropping all-correct groups", _CORRECT, "reinforce", HELPS_WORDING, (_BOTH, _WRONG)),
        AblationQuestion("dropping both kinds of groups", _BOTH, "reinforce", HELPS_WORDING),
    ],
    "normalization": [
        AblationQuestion("dividing by the standard deviation", _STD, _BOTH, HELPS_WORDING, ("grpo", _MEAN)),
        AblationQuestion("subtracting the mean in addition to filtering", _MEAN, _BOTH, HELPS_WORDING),
        AblationQuestion("filtering without any normalization", _BOTH, "grpo", {}),
    ],
}
NO_PLANNED_TEST = "No planned test answers this question. These are the measured differences:"
NO_VERDICT = "These runs give a measured difference, but no verdict."
_UNTESTED_NOTE = "A difference without a verdict has a 95% interval that is not corrected for the other comparisons."


@dataclass(frozen=True)
class AblationTest:
    """A claim's test of an ablation. is_reversed: it subtracts the variant from the baseline."""

    verdict: ClaimVerdict
    finding: ClaimFinding
    is_reversed: bool


def check_question(question: str) -> None:
    if question not in QUESTIONS:
        raise ConfigError(f"unknown question {question!r}: choose one of {', '.join(QUESTIONS)}")


def render_answer_html(
    question: str, verdicts: Sequence[ClaimVerdict], roles: Mapping[str, str], comparisons: Comparisons
) -> str:
    """The answer, the differences behind it, the table of claims and their caveats, as HTML for another page.

    verdicts: on all claims of the file. roles: its variant for each role. comparisons: of the same runs.
    """
    methods = [method for ablation in QUESTIONS[question] for pair in ablation.pairs for method in pair]
    matches = find_methods(comparisons.runs, [*methods, "grpo"])
    claim_ids = {verdict.claim.id for verdict in verdicts if verdict.claim.question == question}
    clauses, evidence = [], []
    differences: list[PairedDifference] = []
    for ablation in QUESTIONS[question]:
        tests = _choose_tests(ablation, verdicts, roles, matches)
        claim_ids |= {test.verdict.claim.id for test in tests}
        clauses += [_describe_outcome(ablation, test) for test in tests if test.finding.measured is not None]
        texts = [_describe_evidence(test) for test in tests]
        if all(test.finding.pairs.absent for test in tests):
            if (difference := _compare_present_pairs(ablation, matches, comparisons)) is not None:
                differences.append(difference)
                texts = [_describe_difference(difference)]
            elif not tests:
                lacking = [method for method in ablation.pairs[0] if method not in matches.labels]
                texts = [f"not tested ({describe_absent_variants(list(map(matches.get_label, lacking)), '')})"]
        else:
            texts += _describe_headline_difference(tests, comparisons, roles)
        evidence += [f"{ablation.change.capitalize()}: {text}" for text in texts]
    claims = [verdict for verdict in verdicts if verdict.claim.id in claim_ids]
    has_intervals = any(difference.is_tested for difference in differences)
    notes = [text for method, text in {**matches.questions, **matches.caveats}.items() if method in methods]
    variant_lines = _list_missing_variant_lines(matches, methods, comparisons.runs)
    html = render_template(
        "answer.html",
        gain=describe_gain(verdicts),
        headline=_format_headline(clauses, claims, has_intervals),
        evidence=evidence,
        notes=[note[0].upper() + note[1:] for note in notes],
        variant_lines=variant_lines,
        claims=claims,
        tested=brief.select_tested_verdicts(claims),
        setup=describe_tested_runs(claims),
        caveats=_list_caveats(claims, differences, has_listed_methods=bool(notes or variant_lines)),
        brief=brief,
    )
    return reword_for_python(html)


def _list_caveats(
    claims: Sequence[ClaimVerdict], differences: Sequence[PairedDifference], has_listed_methods: bool
) -> list[str]:
    """The caveats of the claims, and then those of the differences without a verdict.

    has_listed_methods: the answer says what to add, so claims that lack methods get no advice of their own.
    """
    lacking = [verdict.claim.id for verdict in claims if has_listed_methods and verdict.lines_to_add]
    claims = [verdict for verdict in claims if verdict.claim.id not in lacking]
    withheld = [verdict.claim.id for verdict in claims if any(finding.withheld for finding in verdict.findings)]
    lines = brief.list_claim_caveats([verdict for verdict in claims if verdict.claim.id not in withheld])
    if withheld:
        lines.append(f"No verdict: {format_claim_ids(withheld)}. `study.claims()` has the reason for each.")
    if lacking:
        lines.append(f"Not tested: {format_claim_ids(lacking)}. `study.claims()` lists the runs that each needs.")
    tested = brief.select_tested_verdicts(claims)
    of_claims = [note for verdict in tested for finding in verdict.findings for note in finding.pairs.notes]
    notes = [note for difference in differences for note in difference.notes if note not in of_claims]
    lines += [f"{note.capitalized}." for note in merge_endpoint_notes({"": notes})]
    if any(difference.is_tested for difference in differences):
        lines.append(_UNTESTED_NOTE)
    return lines


def _compare_present_pairs(
    ablation: AblationQuestion, matches: MethodMatches, comparisons: Comparisons
) -> PairedDifference | None:
    """The mean difference of the ablation's pairs that the runs have; None if they have none."""
    pairs = [pair for pair in ablation.pairs if matches.labels.keys() >= set(pair)]
    endpoints = choose_headline_endpoints(comparisons.runs)
    if not pairs or not endpoints:
        return None
    of, against = (tuple(matches.labels[method] for method in side) for side in zip(*pairs, strict=True))
    if len(pairs) == 1:
        return comparisons.try_compare(of[0], against[0], endpoints[0])
    return comparisons.try_compare(of, against, endpoints[0])


def _describe_headline_difference(
    tests: Sequence[AblationTest], comparisons: Comparisons, roles: Mapping[str, str]
) -> list[str]:
    """The difference that `minrl compare` and the figures show, if the planned test reads training accuracy instead."""
    request = tests[0].finding.request
    endpoint = next(iter(choose_headline_endpoints(comparisons.runs)), request.endpoint)
    if request.endpoint != "accuracy_late" or endpoint == request.endpoint or request.share is not None:
        return []
    sides = [tuple(roles[role] for role in side) for side in (request.of, request.against)]
    of, against = (side if len(side) > 1 else side[0] for side in sides)
    difference = comparisons.try_compare(of, against, endpoint, request.at)
    if not difference.n:
        return []
    return [f"the claim is about training accuracy. The main result is {_describe_difference(difference)}"]


def _describe_side(side: Sequence[str]) -> str:
    return side[0] if len(side) == 1 else f"the mean of {join_with_conjunction(side)}"


def _describe_difference(difference: PairedDifference) -> str:
    if not difference.n:
        return f"not tested ({difference.untested})"
    of, against = (_describe_side(difference.display_names.name_variants(side)) for side in difference.sides)
    half_width = difference.half_width if difference.is_tested else 0.0
    size = format_in_unit(difference.effect, difference.unit, "+", half_width)
    if difference.is_tested:
        size += f" {PLUS_MINUS} {format_in_unit(half_width, difference.unit)}"
    unit = "points of" if difference.unit == SHARE else "in"
    limit = "no verdict" if difference.is_tested else difference.untested or "too few runs for an interval"
    return f"{size} {unit} {difference.endpoint}, for {of} compared with {against} ({limit})"


def _list_missing_variant_lines(matches: MethodMatches, methods: Sequence[str], runs: Runs) -> list[str]:
    """What the user must add to the sweep file, so that the runs have all of these methods."""
    if not runs.has_standard_settings:
        return []
    return [f"  {format_variant_line(method)}" for method in matches.absent if method in methods]


def _format_headline(clauses: Sequence[str], claims: Sequence[ClaimVerdict], has_intervals: bool) -> str:
    if not clauses:
        no_verdict = NO_PLANNED_TEST if has_intervals else "These runs cannot answer this question."
        if any(finding.withheld for claim in claims for finding in claim.findings):
            no_verdict = NO_VERDICT
        return describe_no_learning(claims) or no_verdict
    scope = "On the toy task" if are_toy_models(kind for claim in claims for kind in claim.kinds) else "In these runs"
    first, *others = sorted(clauses, key=lambda clause: clause.startswith("it is unclear"))
    return " ".join([f"{scope}, {first}.", *(f"{clause[0].upper()}{clause[1:]}." for clause in others)])


def _describe_outcome(ablation: AblationQuestion, test: AblationTest) -> str:
    request = test.finding.request
    if request.share is not None:
        return _describe_share_outcome(ablation.change, test)
    accuracy = request.measure.training_name if request.endpoint == "accuracy_late" else request.measure.name
    settings = "".join(f" at {key} = {value}" for key, value in request.at.items())
    return ablation.wording[_decide_outcome(test)].format(ablation.change, accuracy=accuracy) + settings


def _describe_share_outcome(change: str, test: AblationTest) -> str:
    request, share = test.finding.request, test.finding.share
    leader, baseline = request.against
    if share is not None and share.whole.has_enough_units and math.isnan(share.value):
        return f"{leader} is not shown to lead {baseline}, so there is no lead that {change} could explain"
    lead = "gain" if baseline == UNTRAINED_VARIANT else f"lead over {baseline}"
    threshold = f"{request.share:.0%} of {leader}'s {lead}"
    low, high = _compute_effect_bounds(test.verdict, test.finding)
    if low <= 0 <= high:
        return f"it is unclear whether {change} gives {threshold}"
    clause = f"{change} gives {'more' if low > 0 else 'less'} than {threshold}"
    for other in test.verdict.findings:
        is_control = other.request.of == request.of and other.request.endpoint in ACCURACY_ENDPOINTS
        if low > 0 and is_control and other.status is not ClaimStatus.supported:
            clause += f", but is not shown to beat {other.request.against[0]}"
    return clause


def _choose_tests(
    ablation: AblationQuestion, verdicts: Sequence[ClaimVerdict], roles: Mapping[str, str], matches: MethodMatches
) -> list[AblationTest]:
    """One test, or one for each value of a setting that the runs vary. The choice never depends on the results."""
    variant, baseline, grpo = map(matches.get_label, (ablation.variant, ablation.baseline, "grpo"))
    with_change, without = (sorted(map(matches.get_label, side)) for side in zip(*ablation.pairs, strict=True))
    contrasts = (sorted([[variant], [baseline]]), sorted([with_change, without]))
    tests = []
    for verdict in verdicts:
        for finding in verdict.findings:
            request = finding.request
            sides = [[roles[role] for role in side] for side in (request.of, request.against)]
            if request.share is None:
                is_match = bool(ablation.wording) and sorted(map(sorted, sides)) in contrasts
            else:
                is_match = sides[0] == [variant] and sides[1] in ([grpo, baseline], [baseline, UNTRAINED_VARIANT])
            if request.endpoint in ACCURACY_ENDPOINTS and is_match:
                tests.append(AblationTest(verdict, finding, is_reversed=variant not in sides[0]))
    at_settings = [test for test in tests if test.finding.request.at and test.finding.measured is not None]
    if len(at_settings) > 1:
        return at_settings
    return sorted(tests, key=_test_sort_key)[:1]


def _test_sort_key(test: AblationTest) -> tuple[bool, int, bool, int]:
    request = test.finding.request
    return test.finding.measured is None, ACCURACY_ENDPOINTS.index(request.endpoint), bool(request.at), len(request.of)


def _decide_outcome(test: AblationTest) -> AblationOutcome:
    low, high = _compute_effect_bounds(test.verdict, test.finding)
    if test.is_reversed:
        low, high = -high, -low
    margin = test.finding.request.relevant or 0.0
    if -margin <= low and high <= margin:
        return AblationOutcome.small
    if low > 0:
        return AblationOutcome.gain
    if high < 0:
        return AblationOutcome.loss
    if high <= margin:
        return AblationOutcome.no_gain
    return AblationOutcome.no_loss if low >= -margin else AblationOutcome.unclear


def _compute_effect_bounds(verdict: ClaimVerdict, finding: ClaimFinding) -> tuple[float, float]:
    """The test's joint interval, narrowed by what the claim's verdict shows. So the answer agrees with the table."""
    assert finding.measured is not None
    request = finding.request
    corrected = compute_joint_interval(request, finding.measured.estimate, verdict.family * len(verdict.findings))
    status = corrected.status
    is_decided = verdict.status not in (ClaimStatus.undecided, ClaimStatus.not_tested)
    if verdict.status is ClaimStatus.supported or (is_decided and finding is verdict.deciding):
        status = verdict.status
    low, high = _bounds_implied_by_status(finding, status)
    return max(low, corrected.low), min(high, corrected.high)


def _bounds_implied_by_status(finding: ClaimFinding, status: ClaimStatus) -> tuple[float, float]:
    request = finding.request
    margin = request.relevant or 0.0
    positive, negative = (math.ulp(0), math.inf), (-math.inf, -math.ulp(0))
    if status is ClaimStatus.undecided:
        return -math.inf, math.inf
    if status is ClaimStatus.contradicted:
        return positive if finding.effect > 0 else negative
    if request.test is HypothesisKind.share:
        return positive
    if status is ClaimStatus.supported and request.test is HypothesisKind.superiority:
        return positive if request.direction is Direction.greater else negative
    if request.test is HypothesisKind.non_superiority:
        return -math.inf, margin
    return -margin, margin


def _describe_effect(finding: ClaimFinding) -> str:
    request = finding.request
    sides = f"for {_describe_side(request.of)} compared with {_describe_side(request.against)}"
    return f"{brief.format_finding_effect(finding)} points of {request.endpoint_words}, {sides}"


def _describe_evidence(test: AblationTest) -> str:
    finding, request = test.finding, test.finding.request
    if finding.withheld is not None:
        size = _describe_effect(finding.withheld)
        if finding.withheld.share is not None:
            size = f"in {request.endpoint_words}, {describe_share(finding.withheld)}"
        return f"{size}. No verdict, because {finding.pairs.missing}"
    if finding.measured is None:
        return f"not tested ({finding.pairs.missing})"
    if finding.share is not None:
        return f"in {request.endpoint_words}, {describe_share(finding)}"
    text = _describe_effect(finding)
    low, high = finding.interval
    outcome = _decide_outcome(test)
    if math.isnan(low):
        return f"{text}, from too few runs for an interval"
    if outcome not in (AblationOutcome.gain, AblationOutcome.loss) and request.relevant is not None:
        text += f" (margin {format_in_unit(request.relevant, SHARE)})"
    if outcome not in (AblationOutcome.gain, AblationOutcome.loss, AblationOutcome.small) and (low > 0 or high < 0):
        text += ". This interval excludes 0, but the corrected one does not"
    marks = summarize_issues_by_variant(finding.pairs.accounts)
    if test.verdict.status is ClaimStatus.not_tested and marks:  # the caveats cover only tested claims
        text += f" ({'; '.join(marks)})"
    return text
