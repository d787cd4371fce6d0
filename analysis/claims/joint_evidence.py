"""Describes what the tests of a claim show, also if the claim is undecided.

All statements come from joint intervals (`ClaimVerdict.joint`), which hold together for all tests of a question.
"""

import math
from dataclasses import dataclass, replace

from minrl.analysis.claims.catalogue import ComparisonRequest, HypothesisKind
from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.verdicts import ClaimFinding, ClaimVerdict, JointInterval
from minrl.analysis.compare.request import format_log_ratio
from minrl.analysis.measures.endpoints import LOG_RATIO, STEPS
from minrl.analysis.measures.x_axis import XAxis


@dataclass(frozen=True)
class JointEvidence:
    """What one test shows, as a sentence without a full stop."""

    joint: JointInterval
    text: str
    capitalized: str  # for the start of a sentence


def list_joint_evidence(verdict: ClaimVerdict, with_budget: bool = True) -> list[JointEvidence]:
    """All tests of an undecided claim, those with a result first. Of a refuted claim, the tests that refute it."""
    if verdict.status in (ClaimStatus.not_tested, ClaimStatus.supported):
        return []
    joints = [(finding, verdict.joint(finding)) for finding in verdict.findings]
    if verdict.status is not ClaimStatus.undecided:
        joints = [
            (finding, joint)
            for finding, joint in joints
            if joint.status not in (ClaimStatus.supported, ClaimStatus.undecided)
        ]
    evidence = [
        JointEvidence(
            joint,
            _describe_joint_result(finding, joint, "the", with_budget),
            _describe_joint_result(finding, joint, "The", with_budget),
        )
        for finding, joint in joints
        if math.isfinite(joint.high - joint.low)
    ]
    return sorted(evidence, key=lambda statement: not statement.joint.has_result)


def describe_partial_support(verdict: ClaimVerdict) -> str:
    """``2 of 3 hold`` or ``direction shown`` for an undecided claim; "" if its tests show nothing, or it is decided."""
    if verdict.status is not ClaimStatus.undecided:
        return ""
    joints = [verdict.joint(finding) for finding in verdict.findings]
    holding = sum(joint.status is ClaimStatus.supported for joint in joints)
    if holding:
        return f"{holding} of {len(joints)} {'holds' if holding == 1 else 'hold'}"
    return "direction shown" if any(joint.direction for joint in joints) else ""


def format_verdict_headline(verdict: ClaimVerdict) -> str:
    """The verdict's label with its `describe_partial_support`: ``undecided, 2 of 3 hold``."""
    return ", ".join(filter(None, (verdict.label, describe_partial_support(verdict))))


def _describe_joint_result(finding: ClaimFinding, joint: JointInterval, article: str, with_budget: bool) -> str:
    """Describes what the joint interval of one test shows.

    article: precedes the name of a test. with_budget: the endpoint names its budget.
    """
    test = finding.request if with_budget else replace(finding.request, budget=XAxis.step)
    relevant = test.relevant or 0.0
    bounds = f"{_format_bound(joint.low, test)} to {_format_bound(joint.high, test)}"
    if test.share is not None:
        verb = {1: "reaches more than", 0: "is not shown to reach", -1: "reaches less than"}[joint.direction]
        if finding.share is None or math.isnan(finding.share.value):
            return f"{test.of[0]} has no share, because {test.against[0]} is not shown to lead {test.against[1]}"
        lead = f"{test.against[0]}'s lead over {test.against[1]}"
        return f"{test.of[0]} {verb} {test.share:.0%} of {lead} in {test.endpoint_words}"
    if -relevant < joint.low and joint.high < relevant:
        relation = f"within {test.margin_words} of"
    elif joint.direction:
        relation = "above" if joint.direction > 0 else "below"
    elif _min_abs_bound(joint) < relevant and test.measured.unit != LOG_RATIO:
        relation = (
            f"at most {_format_bound(_min_abs_bound(joint), test)} {'below' if joint.low > -relevant else 'above'}"
        )
    else:
        return (
            f"{test.pair} in {test.endpoint_words}: between {_format_bound(joint.low, test)} and "
            f"{_format_bound(joint.high, test)}"
        )
    of, against = (" and ".join(side) for side in (test.of, test.against))
    if test.name is not None:
        of, against = f"{article} {test.name}", format_log_ratio(0.0, 0) if test.measured.unit == LOG_RATIO else "0"
    verb = "is" if test.name is not None or len(test.of) == 1 else "are together"
    text = f"{of} {verb} {relation} {against} in {test.endpoint_words} ({bounds})"
    is_open = joint.direction and joint.status is ClaimStatus.undecided and test.test is not HypothesisKind.superiority
    if is_open and _min_abs_bound(joint) < relevant:
        return f"{text}; a gap above {test.margin_words} is not shown"
    return text


def _min_abs_bound(joint: JointInterval) -> float:
    return min(abs(joint.low), abs(joint.high))


def _format_bound(value: float, test: ComparisonRequest) -> str:
    """An end of an interval, with more digits if it would otherwise look like 0 or like the relevant difference."""
    if test.measured.unit == LOG_RATIO:
        return format_log_ratio(value, 3)
    min_decimals = 1 if test.measured.unit == STEPS else 3
    limits = (0.0, test.relevant)
    digits = next(
        (decimals for decimals in range(min_decimals, min_decimals + 3) if round(abs(value), decimals) not in limits),
        min_decimals,
    )
    return f"{value:.{digits}f}".replace("-", "\N{MINUS SIGN}")
