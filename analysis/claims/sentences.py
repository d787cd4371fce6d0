"""Describes a verdict in one or two sentences, and formats its numbers."""

import math
from collections.abc import Callable, Mapping, Sequence

from minrl.analysis.claims.budgets import describe_budget_verdicts
from minrl.analysis.claims.catalogue import HypothesisKind
from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.gain import describe_gain, list_share_sentences
from minrl.analysis.claims.joint_evidence import list_joint_evidence
from minrl.analysis.claims.movement import NO_GAIN, NOT_MOVED
from minrl.analysis.claims.outlook import describe_claim_next_step, format_claim_ids
from minrl.analysis.claims.verdicts import ClaimFinding, ClaimVerdict
from minrl.analysis.compare.request import format_log_ratio
from minrl.analysis.measures.endpoints import LOG_RATIO, STEPS
from minrl.analysis.statistics.means import InferenceScope, as_float
from minrl.analysis.statistics.skewness import is_skewed
from minrl.core.values import pluralize

FEW_PAIRS = 5  # with fewer pairs, a verdict mentions that it assumes normally distributed differences


def describe_verdict(verdict: ClaimVerdict) -> str:
    """The verdict, the base models that it applies to, and the reasons."""
    if verdict.status is ClaimStatus.not_tested:
        return explain_verdict(verdict)
    return f"{verdict.label.capitalize()} {describe_inference_scope(verdict.deciding)}: {explain_verdict(verdict)}"


def explain_verdict(verdict: ClaimVerdict) -> str:
    """The deciding test with its numbers, or what an undecided claim shows, and what else readers must know."""
    if verdict.status is ClaimStatus.not_tested:
        remedy = verdict.to_run[:1].upper() + verdict.to_run[1:]
        gain = describe_gain([verdict]) if verdict.lacks_gain else ""
        return " ".join(filter(None, (f"Not tested: {'; '.join(verdict.missing)}.", gain, f"{remedy} would test it.")))
    deciding = verdict.deciding
    evidence = list_joint_evidence(verdict) if verdict.status is ClaimStatus.undecided else []
    if evidence:
        parts = [
            *(f"{statement.capitalized}." for statement in evidence),
            f"Joint intervals; {describe_sample_size(deciding)}.",
        ]
    else:
        weakest = "weakest" if verdict.status in (ClaimStatus.supported, ClaimStatus.undecided) else "clearest"
        prefix = f"{weakest} of {len(verdict.findings)} tests: " if len(verdict.findings) > 1 else ""
        parts = [f"{prefix}{describe_finding(deciding)}."]
    if confirmation := describe_confirmation([verdict]):
        parts.append(confirmation)
    if step := describe_claim_next_step(verdict):
        parts.append(step)
    if verdict.marks:
        parts.append(f"Runs: {verdict.marks}.")
    parts += list_verdict_cautions(verdict)
    heterogeneity = deciding.bases_differ
    if heterogeneity is not None:
        parts.append(
            "It varies between base models, with a standard deviation of "
            f"{_format_magnitude(heterogeneity.sd, deciding)}."
        )
    parts += describe_budget_verdicts(verdict)
    for axis, statuses in verdict.by_value.items():
        opening = "If all variants share one value, it" if axis in verdict.tuned else "It"
        parts.append(f"{opening} holds at {format_supported_count(statuses)} values of {axis}.")
    return " ".join(parts)


def format_supported_count(statuses: Mapping[str, ClaimStatus]) -> str:
    """``2 of 3``: at how many values of an axis a claim is supported."""
    return f"{list(statuses.values()).count(ClaimStatus.supported)} of {len(statuses)}"


def describe_inference_scope(finding: ClaimFinding) -> str:
    """What a result applies to, such as ``on these 2 base models``."""
    if finding.measured is not None and finding.measured.about is InferenceScope.recipe:
        return "for base models trained this way"
    num_bases = len(finding.pairs.by_base)
    return "on this base model" if num_bases == 1 else f"on these {num_bases} base models"


def describe_finding(finding: ClaimFinding) -> str:
    """The result of a test.

    For example: ``RAFT++ is above GRPO in late training accuracy: +0.0202 (0.0149 to 0.0255; 5 seeds)``.
    """
    test, words = finding.request, finding.request.endpoint_words
    if test.test is HypothesisKind.description:
        return f"{test.pair}: {words} {format_finding_value(finding.effect, finding)} ({describe_sample_size(finding)})"
    interval_text = "" if math.isnan(finding.interval[0]) else f"{format_finding_interval(finding)}; "
    effect_text = (
        f"{format_finding_value(finding.effect, finding, signed=True)} ({interval_text}{describe_sample_size(finding)})"
    )
    if test.share is not None:
        return f"{test.pair} in {words}: {effect_text}"
    if test.name is not None:
        return f"the {test.name}, in {words}: {effect_text}"
    of, against = (" and ".join(side) for side in (test.of, test.against))
    verb = "is" if len(test.of) == 1 else "are together"
    return (
        f"{of} {verb} {_describe_relation(finding)} {against} in {words}: {effect_text}{_describe_relevance(finding)}"
    )


def _describe_relation(finding: ClaimFinding) -> str:
    """Uses the 95% interval: "above" and "below" only if it excludes 0."""
    low, high = finding.interval
    relevant = finding.request.relevant or 0.0
    if -relevant < low and high < relevant:
        return f"within {finding.request.margin_words} of"
    if low > 0:
        return "above"
    if high < 0:
        return "below"
    return "not clearly different from"


def _describe_relevance(finding: ClaimFinding) -> str:
    """Whether a clear difference is also large enough to matter."""
    (low, high), relevant = finding.interval, finding.request.relevant or 0.0
    if _describe_relation(finding) not in ("above", "below"):
        return ""
    size = "more than" if low >= relevant or high <= -relevant else "perhaps by less than"
    return f", {size} the relevant {finding.request.margin_words}"


def describe_confirmation(verdicts: Sequence[ClaimVerdict]) -> str:
    """A sentence on what the verdicts of a confirmation are corrected for; "" for an ordinary study."""
    ids = next((verdict.confirms for verdict in verdicts), ())
    if not ids:
        return ""
    return (
        f"Confirmation of {format_claim_ids(ids)}: not corrected for other claims, so valid only if chosen before "
        "training."
    )


def describe_no_learning(verdicts: Sequence[ClaimVerdict]) -> str:
    """What to say first if no claim is tested because training has changed or gained nothing; otherwise ""."""
    is_any_tested = any(verdict.status is not ClaimStatus.not_tested for verdict in verdicts)
    if not is_any_tested and any(verdict.lacks_gain for verdict in verdicts):
        if any(finding.measured is None for finding in verdicts[0].gain):
            return "The gain from training cannot be tested, so the runs decide no claim."
        reason = NO_GAIN.reason.capitalize() if verdicts[0].gain else "Every variant has lost held-out accuracy"
        return f"{reason}, so the runs decide no claim. {NO_GAIN.remedy.capitalize()}."
    if is_any_tested or not any(verdict.has_not_moved for verdict in verdicts):
        return ""
    return (
        "No variant of these claims has moved from the base model in KL, entropy or accuracy, so the runs decide none "
        f"of them. {NOT_MOVED.remedy.capitalize()}."
    )


def format_verdicts_preface(verdicts: Sequence[ClaimVerdict]) -> str:
    """What readers must know before a table of verdicts; "" for an ordinary study."""
    limits = describe_no_learning(verdicts) or describe_confirmation(verdicts)
    return f"{describe_gain(verdicts)} {limits}".strip()


def describe_doubt(verdict: ClaimVerdict) -> str:
    """Why a claim with a `doubt` does not have the verdict that its intervals suggest."""
    assert verdict.doubt is not None
    return f"the verdict that the intervals suggest depends on {verdict.doubt}: {verdict.doubt.remedy}"


def _format_signed(finding: ClaimFinding, value: float) -> str:
    return format_finding_value(value, finding, signed=True)


def note_welch_and_collapses(
    verdict: ClaimVerdict, format_effect: Callable[[ClaimFinding, float], str] = _format_signed
) -> list[str]:
    """Sentences on a test without pairs, and on what collapsed runs change."""
    sentences = (
        ["Welch's test: the runs are not paired."] if any(finding.is_welch for finding in verdict.findings) else []
    )
    for finding in verdict.findings:
        if finding.measured is not None and (without := finding.measured.without_collapsed) is not None:
            sizes = [format_effect(finding, effect) for effect in (finding.effect, as_float(without.mean))]
            words = f"{finding.request.pair} in {finding.request.measured.words}"
            sentences.append(f"{words} is {sizes[0]} with the collapsed runs, and {sizes[1]} without.")
    return sentences


def name_test_methods(verdicts: Sequence[ClaimVerdict]) -> str:
    """``Paired t tests``: the tests behind these verdicts; "" if there are too few runs for any."""
    tested = [
        finding for verdict in verdicts if verdict.status is not ClaimStatus.not_tested for finding in verdict.findings
    ]
    kinds = {finding.is_welch for finding in tested if finding.measured and finding.measured.estimate.has_enough_units}
    names = [name for is_welch, name in ((False, "Paired"), (True, "Welch's")) if is_welch in kinds]
    return f"{' and '.join(names)} t tests" if names else ""


def list_verdict_cautions(verdict: ClaimVerdict) -> list[str]:
    """What readers must know about the tests behind a verdict."""
    sentences = [] if verdict.doubt is None else [f"{describe_doubt(verdict).capitalize()}."]
    deciding = verdict.deciding
    decided = verdict.status not in (ClaimStatus.undecided, ClaimStatus.not_tested)
    sentences += list_share_sentences(verdict)
    if verdict.note:
        sentences.append(verdict.note)
    sentences += note_welch_and_collapses(verdict)
    if decided and deciding.n < FEW_PAIRS:
        runs = "runs on one side" if deciding.is_welch else "pairs of runs"
        sentences.append(f"With {deciding.n} {runs}, this relies on normally distributed differences.")
    return sentences + note_skewed_differences(verdict)


def note_skewed_differences(verdict: ClaimVerdict) -> list[str]:
    """A sentence if a verdict rests on skewed differences."""
    endpoints = [finding.request.measured.words for finding in verdict.findings if is_skewed(finding.pairs.values)]
    if not endpoints or verdict.status in (ClaimStatus.undecided, ClaimStatus.not_tested):
        return []
    words = " and ".join(dict.fromkeys(endpoints))
    return [f"The differences in {words} are skewed, so that a t test may be wrong more often than 5%."]


def describe_sample_size(finding: ClaimFinding, is_short: bool = False) -> str:
    """``5 seeds``, ``10 seeds on 2 base models``, or ``10 base models`` if each seed has its own.

    Without pairs, it is ``5 and 3 runs``. is_short: ``10 on 2 bases``, for a column of seeds.
    """
    if finding.pairs.samples is not None and not finding.pairs.weights:
        return "{} and {} runs".format(*finding.pairs.counts)
    num_bases = len(finding.pairs.by_base)
    bases = f"{num_bases} bases" if is_short else f"{num_bases} base models"
    if num_bases > 1 and num_bases == finding.n:
        return bases
    seeds = str(finding.n) if is_short else pluralize(finding.n, "seed")
    return f"{seeds} on {bases}" if num_bases > 1 else seeds


def format_finding_value(value: float, finding: ClaimFinding, signed: bool = False) -> str:
    """The number with one digit for steps and four for other units; a factor for a ratio; a dash for NaN."""
    if math.isnan(value):
        return "-"
    if finding.request.measured.unit == LOG_RATIO:
        return format_log_ratio(value, 3)
    if value < 0:
        sign = "\N{MINUS SIGN}"
    elif signed:
        sign = "+"
    else:
        sign = ""
    return f"{sign}{_format_magnitude(value, finding)}"


def _format_magnitude(value: float, finding: ClaimFinding) -> str:
    return f"{abs(value):.{1 if finding.request.measured.unit == STEPS else 4}f}"


def format_finding_interval(finding: ClaimFinding) -> str:
    """The interval, or a dash if there are too few units for one (`MIN_UNITS`)."""
    low, high = finding.interval
    return "-" if math.isnan(low) else f"{format_finding_value(low, finding)} to {format_finding_value(high, finding)}"


def format_corrected_p(verdict: ClaimVerdict) -> str:
    """The p of a verdict; a dash if there are too few runs for a test."""
    return "-" if verdict.has_few_units else format_p_value(verdict.p)


def format_p_value(p: float) -> str:
    if math.isnan(p):
        return "-"
    if p < 0.0001:
        return "<0.0001"
    if p < 0.01:
        return f"{p:.4f}"
    if p < 0.1:
        return f"{p:.3f}"
    return f"{p:.2f}"
