"""The short form of verdicts: the answer, a row for each tested claim, the caveats, and the next step."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from math import exp, isnan

from minrl.analysis.claims import outlook
from minrl.analysis.claims.catalogue import HypothesisKind
from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.gain import describe_share, describe_whole_of_share, format_share
from minrl.analysis.claims.outlook import format_claim_ids, format_in_unit
from minrl.analysis.claims.sentences import (
    describe_confirmation,
    describe_doubt,
    describe_no_learning,
    format_supported_count,
    note_skewed_differences,
    note_welch_and_collapses,
)
from minrl.analysis.claims.verdicts import ClaimFinding, ClaimVerdict, SeedOutlook, are_toy_models
from minrl.analysis.compare.difference import PLUS_MINUS
from minrl.analysis.compare.more_seeds import MIN_USEFUL_POWER
from minrl.analysis.compare.notes import RUN_NOTE_KINDS, NoteKind, exclude_note_kinds
from minrl.analysis.compare.request import format_log_ratio
from minrl.analysis.compare.run_usage import (
    drop_pending_runs,
    join_with_conjunction,
    merge_endpoint_notes,
    summarize_issues_by_variant,
)
from minrl.analysis.measures.endpoints import LOG_RATIO, SHARE
from minrl.analysis.runs.replicates import format_seed_ranges
from minrl.core.values import pluralize

YES, NO, UNCLEAR = "yes", "no", "unclear"
_MAX_LISTED_REMEDIES = 2


def select_tested_verdicts(verdicts: Sequence[ClaimVerdict]) -> list[ClaimVerdict]:
    """The claims that get a row, with the decided ones first."""
    rows = [verdict for verdict in verdicts if verdict.status is not ClaimStatus.not_tested]
    return sorted(rows, key=lambda verdict: (YES, NO, UNCLEAR).index(format_yes_no_unclear(verdict)))


def format_yes_no_unclear(verdict: ClaimVerdict) -> str:
    return {ClaimStatus.supported: YES, ClaimStatus.undecided: UNCLEAR}.get(verdict.status, NO)


def summarize_verdicts(verdicts: Sequence[ClaimVerdict]) -> str:
    """How many claims the runs decide, and how to read the rows."""
    rows = select_tested_verdicts(verdicts)
    if not rows:
        return describe_no_learning(verdicts) or "These runs test no claim."
    findings = [finding for verdict in rows for finding in verdict.findings]
    counts = sorted({count for finding in findings for count in finding.pairs.counts})
    is_seeds = all(
        not finding.is_welch and len(set(finding.pairs.counts)) == 1 and len(finding.pairs.by_base) in (1, finding.n)
        for finding in findings
    )
    runs = pluralize(counts[-1], "seed" if is_seeds else "run")
    if len(counts) > 1:
        runs = f"{counts[0]} to {runs}"
    if not is_seeds:
        runs += " of each variant"
    if are_toy_models(kind for verdict in rows for kind in verdict.kinds):
        runs += " on the toy task"
    has_points = any(verdict.deciding.request.measured.unit == SHARE for verdict in rows)
    if all(verdict.has_few_units for verdict in rows):
        verb = "is" if counts == [1] else "are"
        legend = " (accuracy in points)" if has_points else ""
        return f"{runs} {verb} too few to test a claim{legend}."
    decided = sum(format_yes_no_unclear(verdict) != UNCLEAR for verdict in rows)
    # An interval may then suggest a verdict that the claim does not have.
    is_stricter = any(verdict.is_open and verdict.deciding.status is not ClaimStatus.undecided for verdict in rows)
    correction_text = ", after correction for related claims" if is_stricter else ""
    legend = f"accuracy in points, {PLUS_MINUS} 95%" if has_points else f"{PLUS_MINUS} 95%"
    return f"{runs} decide {decided} of {pluralize(len(rows), 'claim')}{correction_text} ({legend})."


def format_claim_statement(verdict: ClaimVerdict) -> str:
    """The claim's text. Brackets add which of several tests its row shows, and the margin if it matters."""
    test = verdict.deciding.request
    tests = [finding.request for finding in verdict.findings]
    if test.share is not None:
        return f"{verdict.claim.statement} [share of {test.of[0]}]"
    details = []
    if len({request.pair for request in tests}) > 1:
        details.append(test.pair)
    if len({request.measured.words for request in tests}) > 1:
        details.append(test.measured.words)
    if len({str(request.at) for request in tests}) > 1:
        details += [f"{key.rsplit('.', 1)[-1]} = {value}" for key, value in test.at.items()]
    is_small = verdict.status in (ClaimStatus.irrelevant, ClaimStatus.partial)
    if test.relevant is not None and (is_small or test.test is not HypothesisKind.superiority):
        unit = test.measured.unit
        margin = test.margin_words if unit == LOG_RATIO else format_in_unit(test.relevant, unit)
        details.append(f"within the margin {margin}" if is_small else f"margin {margin}")
    return verdict.claim.statement + (f" [{'; '.join(details)}]" if details else "")


def format_finding_effect(finding: ClaimFinding, effect: float | None = None) -> str:
    """``+3.5 ± 2.0`` in points, ``+0.162 ± 0.150 nats``, or a ratio with its interval.

    effect: formats this value instead of the finding's, without an interval.
    """
    if effect is None and finding.share is not None:
        return format_share(finding)
    unit = finding.request.measured.unit
    value = finding.effect if effect is None else effect
    low, high = finding.interval
    has_interval = effect is None and not isnan(low)
    if unit == LOG_RATIO:
        return format_log_ratio(value) + (f" ({exp(low):.2f} to {exp(high):.2f})" if has_interval else "")
    half_width = (high - low) / 2 if has_interval else 0.0
    interval = f" {PLUS_MINUS} {format_in_unit(half_width, unit)}" if has_interval else ""
    return f"{format_in_unit(value, unit, '+', half_width)}{interval} {'' if unit == SHARE else unit}".rstrip()


def list_claim_caveats(verdicts: Sequence[ClaimVerdict]) -> list[str]:
    """A line for each caveat that these runs cause, with its claims. Then the claims that are not tested."""
    if describe_no_learning(verdicts):  # `summarize_verdicts` has reported these claims
        verdicts = [verdict for verdict in verdicts if not (verdict.has_not_moved or verdict.lacks_gain)]
    ids_by_text: dict[str, list[int]] = {}
    for verdict in verdicts:
        for text in dict.fromkeys(_iter_verdict_caveats(verdict)):
            ids_by_text.setdefault(text, []).append(verdict.claim.id)
    lines = [f"{format_claim_ids(ids).capitalize()}: {text}" for text, ids in ids_by_text.items()]
    findings = [finding for verdict in select_tested_verdicts(verdicts) for finding in verdict.findings]
    skipped = [note for finding in findings for note in finding.pairs.notes if note.kind is NoteKind.skipped_updates]
    lines += [f"{note.capitalized}." for note in merge_endpoint_notes({"": skipped})]
    return list(filter(None, (describe_confirmation(verdicts), *lines, *_describe_untested_claims(verdicts))))


def _describe_withheld_effect(finding: ClaimFinding) -> str:
    measured = finding.request.measured
    unit = " points" if measured.unit == SHARE and finding.share is None else ""
    subject = measured.words.removeprefix("ratio of ")  # the effect is written as a ratio
    return f"{finding.request.pair} is {format_finding_effect(finding)}{unit} in {subject}"


def _iter_verdict_caveats(verdict: ClaimVerdict) -> Iterator[str]:
    if verdict.status is ClaimStatus.not_tested:
        yield from (f"not tested, because {reason}." for reason in _list_failed_conditions(verdict))
        for withheld in filter(None, (finding.withheld for finding in verdict.findings)):
            yield f"{_describe_withheld_effect(withheld)}."
        return
    yield from _describe_shares(verdict)
    if verdict.note:
        yield verdict.note
    # The sentence on the gain has reported the runs of the control.
    control = {role for finding in verdict.gain[1:] for role in finding.request.against}
    findings = [finding for finding in verdict.findings if control.isdisjoint(finding.request.against)]
    settled_runs = [drop_pending_runs(finding.pairs.accounts) for finding in findings]
    if marks := dict.fromkeys(mark for runs in settled_runs for mark in summarize_issues_by_variant(runs)):
        yield f"{'; '.join(marks)}."
    if verdict.doubt is not None:
        yield f"{describe_doubt(verdict)}."
    yield from note_welch_and_collapses(replace(verdict, findings=tuple(findings)), format_finding_effect)
    yield from note_skewed_differences(verdict)
    all_notes = (note for finding in verdict.findings for note in finding.pairs.notes)
    notes = exclude_note_kinds(all_notes, *RUN_NOTE_KINDS, NoteKind.skipped_updates)  # one line has those of all claims
    yield from (f"{line}." for line in notes)
    if verdict.deciding.bases_differ is not None:
        yield "the difference varies between base models."
    budgets: dict[str, list[str]] = {}
    for budget, other in verdict.at_budgets.items():
        if format_yes_no_unclear(other) != format_yes_no_unclear(verdict):
            budgets.setdefault(format_yes_no_unclear(other), []).append(budget.label)
    yield from (
        f'at equal {join_with_conjunction(labels, "or")}, the verdict is "{name}".' for name, labels in budgets.items()
    )
    for axis, statuses in verdict.by_value.items():
        if len({verdict.status, *statuses.values()}) > 1:
            yield f"the verdict depends on {axis}; the claim holds at {format_supported_count(statuses)} values."


def _describe_shares(verdict: ClaimVerdict) -> Iterator[str]:
    """Sentences on the claim's shares, without what its row and the sentence on the gain show."""
    gains = [(gain.request.endpoint, *gain.request.of, *gain.request.against) for gain in verdict.gain]
    for finding in verdict.findings:
        if finding.share is None:
            continue
        is_in_row = finding is verdict.deciding and finding.share.whole.has_enough_units
        if not is_in_row or isnan(finding.share.value):
            yield f"{describe_share(finding)}."
        elif (finding.request.endpoint, *finding.request.against) not in gains:
            yield f"the share is of {describe_whole_of_share(finding)}."


def _list_failed_conditions(verdict: ClaimVerdict) -> list[str]:
    """Why runs that exist cannot test the claim."""
    return [str(finding.pairs.failure) for finding in verdict.findings if finding.pairs.failure]


def _select_lacking_runs(verdicts: Sequence[ClaimVerdict]) -> list[ClaimVerdict]:
    return [
        verdict
        for verdict in verdicts
        if verdict.status is ClaimStatus.not_tested and not _list_failed_conditions(verdict)
    ]


def lists_needed_runs(verdicts: Sequence[ClaimVerdict]) -> bool:
    """Whether the short form says what to run for the claims that lack runs. Next to verdicts, it lists only a few."""
    remedies = {verdict.to_run for verdict in _select_lacking_runs(verdicts)}
    return len(remedies) <= _MAX_LISTED_REMEDIES or not select_tested_verdicts(verdicts)


def _describe_untested_claims(verdicts: Sequence[ClaimVerdict]) -> list[str]:
    """One line on the claims that lack runs. If no claim is tested at all, each sweep to run gets its own line."""
    lacking = _select_lacking_runs(verdicts)
    ids_by_remedy: dict[str, list[int]] = {}
    for verdict in lacking:
        ids_by_remedy.setdefault(verdict.to_run, []).append(verdict.claim.id)
    if not select_tested_verdicts(verdicts):
        return [f"Not tested: {format_seed_ranges(ids)} (run {remedy})." for remedy, ids in ids_by_remedy.items()]
    if not lists_needed_runs(verdicts):
        return [
            f"Not tested: {format_seed_ranges(verdict.claim.id for verdict in lacking)} (--details prints what to run)."
        ]
    parts = [f"{format_seed_ranges(ids)} (run {remedy})" for remedy, ids in ids_by_remedy.items()]
    return [f"Not tested: {'; '.join(parts)}."] if parts else []


def suggest_study_next_step(verdicts: Sequence[ClaimVerdict]) -> tuple[str, list[tuple[str, str]]]:
    """One sentence and its commands: the step that must come first, or else a confirmation."""
    open_verdicts = [candidate for candidate in verdicts if outlook.describe_claim_next_step(candidate)]
    if not open_verdicts:
        return "", []
    first = next(
        (candidate for candidate in open_verdicts if not candidate.outlook or candidate.outlook.adds_seeds), None
    )
    if first is not None:
        text = outlook.describe_claim_next_step(first, ending="")
        return f"{text[:1].lower()}{text[1:]} (claim {first.claim.id}).", outlook.list_timed_commands(first)
    plans = [(candidate, candidate.outlook) for candidate in open_verdicts if candidate.outlook]
    verdict, plan = max(plans, key=lambda pair: _outlook_priority(pair[1]))
    forecast_text = outlook.describe_expected_precision(
        verdict, [option for option in plan.options if option.seeds == plan.seeds] or plan.options[-1:]
    )
    if plan.seeds is None or len(plan.claims) > 1:
        forecast_text += f" for claim {verdict.claim.id}"
    if plan.test.measured.words != verdict.deciding.request.measured.words:  # its row shows another measure
        forecast_text += f" ({plan.test.measured.words})"
    if verdict.confirms:
        return "report the intervals. Another confirmation would raise the error rate.", []
    if plan.seeds is None:
        reason = (
            "too wide for its margin" if plan.options[-1].chance < MIN_USEFUL_POWER else "little more precise than now"
        )
        return f"report the intervals. {forecast_text}, {reason}.", []
    commands = outlook.list_timed_commands(verdict)
    train = f" Train {join_with_conjunction(plan.variants)} first." if len(commands) == 1 else ""
    return f"confirm {format_claim_ids(plan.claims)}. {forecast_text}.{train}", commands


def _outlook_priority(plan: SeedOutlook) -> tuple[bool, bool, float]:
    """Ranks the outlooks for the next step. Most readers know an accuracy best, so it stands for the others."""
    return bool(plan.seeds), plan.test.measured.unit == SHARE, plan.options[-1].chance
