"""Answers one of the paper's three questions in a sentence, above the short table of its claims.

An answer uses only the planned tests of the claims file, with their correction. It finds them by their variants,
because claims files number and group their claims differently.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from html import escape

from minrl.analysis.claims import brief
from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.gain import describe_gain, describe_share
from minrl.analysis.claims.outlook import format_in_unit
from minrl.analysis.claims.sentences import describe_no_learning
from minrl.analysis.claims.verdicts import (
    ClaimFinding,
    ClaimVerdict,
    are_toy_models,
    compute_joint_interval,
    describe_tested_runs,
)
from minrl.analysis.compare.request import Direction, HypothesisKind
from minrl.analysis.measures.end_scores import FINAL_EVAL_ENDPOINTS
from minrl.analysis.measures.endpoints import SHARE
from minrl.analysis.publication.verdicts.page import VERDICT_CSS, render_badge, sentence_to_html
from minrl.analysis.runs.untrained import UNTRAINED_VARIANT
from minrl.core.errors import ConfigError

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
    """A change, the variants with and without it, and the words for its outcomes.

    Without such words, only a test of a share answers it.
    """

    change: str
    variant: str
    baseline: str
    wording: Mapping[AblationOutcome, str]


QUESTIONS = {
    "positive_only": [AblationQuestion("training on correct samples alone", "raftpp", "grpo", IS_ENOUGH_WORDING)],
    "filtering": [
        AblationQuestion("dropping all-wrong groups", "reinforce_remove_all_wrong", "reinforce", HELPS_WORDING),
        AblationQuestion("dropping all-correct groups", "reinforce_remove_all_correct", "reinforce", HELPS_WORDING),
        AblationQuestion("dropping both kinds of groups", "reinforce_rej", "reinforce", HELPS_WORDING),
    ],
    "normalization": [
        AblationQuestion("dividing by the standard deviation", "reinforce_rej_std", "reinforce_rej", HELPS_WORDING),
        AblationQuestion(
            "subtracting the mean in addition to filtering", "reinforce_mean_zero", "reinforce_rej", HELPS_WORDING
        ),
        AblationQuestion("filtering without any normalization", "reinforce_rej", "grpo", {}),
    ],
}


@dataclass(frozen=True)
class AblationTest:
    """A claim's test of an ablation. is_reversed: it subtracts the variant from the baseline."""

    verdict: ClaimVerdict
    finding: ClaimFinding
    is_reversed: bool


def check_question(question: str) -> None:
    if question not in QUESTIONS:
        raise ConfigError(f"unknown question {question!r}: choose one of {', '.join(QUESTIONS)}")


def render_answer_html(question: str, verdicts: Sequence[ClaimVerdict], roles: Mapping[str, str]) -> str:
    """The answer, the differences behind it, the table of claims and their caveats, as HTML for another page.

    verdicts: on all claims of the file. roles: its variant for each role.
    """
    claim_ids = {verdict.claim.id for verdict in verdicts if verdict.claim.question == question}
    clauses = []
    evidence = []
    for ablation in QUESTIONS[question]:
        tests = _choose_tests(ablation, verdicts, roles)
        if not tests and not ablation.wording:
            continue
        claim_ids |= {test.verdict.claim.id for test in tests}
        clauses += [_describe_outcome(ablation, test) for test in tests if test.finding.measured is not None]
        no_test = f"not tested (no claim compares the accuracy of {ablation.variant} and {ablation.baseline})"
        for text in [_describe_evidence(test) for test in tests] or [no_test]:
            evidence.append(f"<li>{ablation.change.capitalize()}: {sentence_to_html(text)}.</li>")
    claims = [verdict for verdict in verdicts if verdict.claim.id in claim_ids]
    parts = [
        f"<p>{escape(gain)}</p>" if (gain := describe_gain(verdicts)) else "",
        f"<p style='font-size: 1.2em'><b>{escape(_format_headline(clauses, claims))}</b></p>",
        f"<ul>{''.join(evidence)}</ul>",
        _render_table(claims),
        f"<p class=faint>{'<br>'.join(map(sentence_to_html, brief.list_claim_caveats(claims)))}</p>",
    ]
    return f"<style>.claims {{ {VERDICT_CSS} }}</style><div class=claims>{''.join(parts)}</div>"


def _format_headline(clauses: Sequence[str], claims: Sequence[ClaimVerdict]) -> str:
    if not clauses:
        return describe_no_learning(claims) or "These runs cannot answer this question."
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
    ablation: AblationQuestion, verdicts: Sequence[ClaimVerdict], roles: Mapping[str, str]
) -> list[AblationTest]:
    """One test, or one for each value of a setting that the runs vary. The choice never depends on the results."""
    wanted = [[ablation.variant], [ablation.baseline]]
    tests = []
    for verdict in verdicts:
        for finding in verdict.findings:
            request = finding.request
            sides = [[roles[role] for role in side] for side in (request.of, request.against)]
            if request.share is None:
                is_match = bool(ablation.wording) and sorted(sides) == sorted(wanted)
            else:
                is_match = sides[0] == wanted[0] and sides[1] in (
                    ["grpo", ablation.baseline],
                    [ablation.baseline, UNTRAINED_VARIANT],
                )
            if request.endpoint in ACCURACY_ENDPOINTS and is_match:
                tests.append(AblationTest(verdict, finding, is_reversed=sides[0] != wanted[0]))
    at_settings = [test for test in tests if test.finding.request.at and test.finding.measured is not None]
    if len(at_settings) > 1:
        return at_settings
    return sorted(tests, key=_test_sort_key)[:1]


def _test_sort_key(test: AblationTest) -> tuple[bool, int, bool]:
    request = test.finding.request
    return test.finding.measured is None, ACCURACY_ENDPOINTS.index(request.endpoint), bool(request.at)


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


def _describe_evidence(test: AblationTest) -> str:
    finding, request = test.finding, test.finding.request
    if finding.measured is None:
        return f"not tested ({finding.pairs.missing})"
    if finding.share is not None:
        return f"in {request.endpoint_words}, {describe_share(finding)}"
    text = f"{request.pair} is {brief.format_finding_effect(finding)} points of {request.endpoint_words}"
    low, high = finding.interval
    outcome = _decide_outcome(test)
    if math.isnan(low):
        return f"{text}, from too few runs for an interval"
    if outcome not in (AblationOutcome.gain, AblationOutcome.loss) and request.relevant is not None:
        text += f" (margin {format_in_unit(request.relevant, SHARE)})"
    if outcome not in (AblationOutcome.gain, AblationOutcome.loss, AblationOutcome.small) and (low > 0 or high < 0):
        text += ". This interval excludes 0, but the corrected one does not"
    if test.verdict.status is ClaimStatus.not_tested and test.verdict.marks:  # the caveats cover only tested claims
        text += f" ({test.verdict.marks})"
    return text


def _render_table(claims: Sequence[ClaimVerdict]) -> str:
    """The rows of `minrl claims`; "" if no claim is tested."""
    rows = [
        f"<tr><td>{render_badge(verdict.status, brief.format_yes_no_unclear(verdict))}</td><td "
        f"class=n>{verdict.claim.id}</td><td style='text-align: "
        f"left'>{escape(brief.format_claim_statement(verdict))}</td><td "
        f"class=n>{escape(brief.format_finding_effect(verdict.deciding))}</td></tr>"
        for verdict in brief.select_tested_verdicts(claims)
    ]
    if not rows:
        return ""
    caption = brief.summarize_verdicts(claims)
    if description := describe_tested_runs(claims):
        caption += f" Runs of {description}."
    return f"<p>{escape(caption)}</p><table style='table-layout: auto'>{''.join(rows)}</table>"
