"""Describes a verdict in one or two sentences, and formats its numbers."""

from __future__ import annotations

import math
from collections.abc import Mapping

from analysis.claims.catalogue import Kind
from analysis.claims.decision import Status, label
from analysis.claims.verdicts import Finding, Verdict
from analysis.measures.endpoints import STEPS
from analysis.statistics.means import About
from analysis.statistics.power import MOST_UNITS, POWER
from analysis.statistics.skewness import is_skewed

FEW = 5  # with fewer pairs, a verdict mentions that it assumes normally distributed differences


def sentence(verdict: Verdict) -> str:
    """The verdict, the base models that it applies to, and the reasons."""
    if verdict.status is Status.not_tested:
        return found(verdict)
    return f"{label(verdict.status, verdict.claim).capitalize()} {subject(verdict.deciding)}: {found(verdict)}"


def found(verdict: Verdict) -> str:
    """The deciding test with its numbers, and everything that readers must know about it."""
    if verdict.status is Status.not_tested:
        return (
            f"Not tested: {'; '.join(verdict.missing)}. {verdict.to_run[:1].upper()}{verdict.to_run[1:]} would test it."
        )
    deciding = verdict.deciding
    which = ""
    if len(verdict.findings) > 1:
        weakest = verdict.status in (Status.supported, Status.undecided)
        which = f"{'weakest' if weakest else 'clearest'} of {len(verdict.findings)} tests: "
    parts = [f"{which}{fact(deciding)}{_needed(verdict)}."]
    if verdict.unfinished:
        parts.append(f"Finish the planned trials first{f': {verdict.more_seeds}' if verdict.more_seeds else ''}.")
    elif _few_units(verdict):
        parts.append(
            f"Too few runs to estimate the spread: add seeds{f', {verdict.more_seeds}' if verdict.more_seeds else ''}."
        )
    parts += [f"Runs: {verdict.marks}."] if verdict.marks else []
    parts += cautions(verdict)
    differing = deciding.bases_differ
    if differing is not None:
        parts.append(f"It varies between base models, with a standard deviation of {_size(differing.sd, deciding)}.")
    if verdict.without_carrying is not None:
        parts.append(
            f"This depends on runs that ended early: with accuracy 0 after their end, it is {verdict.without_carrying}."
        )
    parts += _at_other_budgets(verdict)
    for axis, statuses in verdict.by_value.items():
        it = "If all variants share one value, it" if axis in verdict.tuned else "It"
        parts.append(f"{it} holds at {holds_at(statuses)} values of {axis}.")
    return " ".join(parts)


def _at_other_budgets(verdict: Verdict) -> list[str]:
    """One sentence for each verdict that other budgets give."""
    budgets: dict[Status, list[str]] = {}
    for budget, status in verdict.budgets.items():
        budgets.setdefault(status, []).append(budget.label)
    return [
        f'At equal {" or ".join(labels)}, the verdict is "{label(status, verdict.claim)}".'
        for status, labels in budgets.items()
    ]


def holds_at(found: Mapping[str, Status]) -> str:
    """``2 of 3``: at how many values of an axis a claim is supported."""
    return f"{[*found.values()].count(Status.supported)} of {len(found)}"


def subject(finding: Finding) -> str:
    """What a result applies to, such as ``on these 2 base models``."""
    if finding.measured is not None and finding.measured.about is About.recipe:
        return "for base models trained this way"
    several = len(finding.pairs.by_base)
    return "on this base model" if several == 1 else f"on these {several} base models"


def fact(finding: Finding) -> str:
    """The result of a test.

    For example: ``RAFT++ is above GRPO in late training accuracy: +0.0202 (0.0149 to 0.0255; 5 seeds)``.
    """
    comparison = finding.comparison
    at = "".join(f" at {key.rsplit('.', 1)[-1]} = {value}" for key, value in comparison.at.items())
    words = f"{comparison.measured.words}{at}"
    if comparison.test is Kind.description:
        return f"{comparison.pair}: {words} {number(finding.effect, finding)} ({units(finding)})"
    spread = "" if math.isnan(finding.interval[0]) else f"{interval(finding)}; "
    size = f"{number(finding.effect, finding, signed=True)} ({spread}{units(finding)})"
    if comparison.name is not None:
        return f"the {comparison.name}, in {words}: {size}"
    of, against = (" and ".join(side) for side in (comparison.of, comparison.against))
    together = "is" if len(comparison.of) == 1 else "are together"
    return f"{of} {together} {_relation(finding)} {against} in {words}: {size}{_relevance(finding)}"


def _relation(finding: Finding) -> str:
    """Uses the 95% interval: "above" and "below" only if it excludes 0."""
    low, high = finding.interval
    relevant = finding.comparison.relevant or 0.0
    if -relevant < low and high < relevant:
        return f"within {relevant:g} of"
    return "above" if low > 0 else "below" if high < 0 else "not clearly different from"


def _relevance(finding: Finding) -> str:
    """Whether a clear difference is also large enough to matter."""
    (low, high), relevant = finding.interval, finding.comparison.relevant or 0.0
    if _relation(finding) not in ("above", "below"):
        return ""
    known = low >= relevant or high <= -relevant
    return f", more than the relevant {relevant:g}" if known else f", perhaps by less than the relevant {relevant:g}"


def _needed(verdict: Verdict) -> str:
    if verdict.status is not Status.undecided or verdict.unfinished or verdict.doubt or _few_units(verdict):
        return ""
    if verdict.needed is None:
        return "; no realistic number of seeds would decide it"
    units, measured = f"{_unit(verdict.deciding)}s", verdict.deciding.measured
    if not verdict.is_interim and measured is not None and measured.found.is_shown:
        units = f"new {units}, tested on their own,"
    sharper = f", or about {verdict.planned}{_evaluated(verdict)}" if verdict.responses else ""
    commands = f" ({verdict.more_seeds})" if verdict.more_seeds else ""
    return f"; {needed(verdict)} {units} would decide it{sharper}{commands}"


def next_step(verdict: Verdict) -> str:
    """What to run for an undecided claim that has `more_seeds`."""
    if verdict.unfinished:
        return f"next step, finish the planned trials: {verdict.more_seeds}"
    if _few_units(verdict):
        return f"next step, for a first test: {verdict.more_seeds}"
    if verdict.planned is None:
        return f"next step: {verdict.more_seeds}"
    units = f"{verdict.planned} new {_unit(verdict.deciding)}s{_evaluated(verdict)}"
    return f"next step, {units} decide it with {POWER:.0%} probability: {verdict.more_seeds}"


def _evaluated(verdict: Verdict) -> str:
    if not verdict.responses:
        return ""
    each = f"of {verdict.problems} problems" if verdict.problems else "problem"
    return f" evaluated with {verdict.responses} responses to each {each}"


def doubted(verdict: Verdict) -> str:
    """Why a claim with a `doubt` does not have the verdict that its intervals suggest."""
    assert verdict.doubt is not None
    return f"the verdict that the intervals suggest depends on {verdict.doubt}: {verdict.doubt.remedy}"


def cautions(verdict: Verdict) -> list[str]:
    """What readers must know about the tests behind a verdict."""
    found = [] if verdict.doubt is None else [f"{doubted(verdict).capitalize()}."]
    deciding, decided = verdict.deciding, verdict.status not in (Status.undecided, Status.not_tested)
    if (
        not decided
        and not found
        and deciding.status is not Status.undecided
        and verdict.family > 1
        and deciding.measured
    ):
        low, high = (number(end, deciding) for end in verdict.corrected_interval)
        found.append(f"The joint interval for the {verdict.family} claims of its question is {low} to {high}.")
    if decided and deciding.n < FEW:
        found.append(f"With {deciding.n} pairs of runs, this relies on normally distributed differences.")
    skewed = [each for each in verdict.findings if is_skewed(each.pairs.values)]
    if decided and skewed:
        words = " and ".join(dict.fromkeys(each.comparison.measured.words for each in skewed))
        found.append(f"The differences in {words} are skewed, so that a t test may be wrong more often than 5%.")
    return found


def _few_units(verdict: Verdict) -> bool:
    """Whether there are too few units for a test and for an estimate of the spread."""
    return any(finding.measured is not None and not finding.measured.found.is_shown for finding in verdict.findings)


def needed(verdict: Verdict) -> str:
    """The units that would decide a claim, such as ``12 to 20``; a dash if unknown."""
    return "-" if verdict.needed is None else _range(verdict.needed)


def _range(units: tuple[int, int]) -> str:
    least, most = units
    return f"{least}" if most == least else f"{least} to {most if most < MOST_UNITS else 'more'}"


def units(finding: Finding) -> str:
    """``5 seeds``, ``10 seeds on 2 base models``, or ``10 base models`` if each seed has its own."""
    several = len(finding.pairs.by_base)
    if several > 1 and several == finding.n:
        return f"{several} base models"
    told = f"{finding.n} seed" + ("s" if finding.n != 1 else "")
    return told + (f" on {several} base models" if several > 1 else "")


def _unit(finding: Finding) -> str:
    return "base model" if finding.measured is not None and finding.measured.about is About.recipe else "seed"


def number(value: float, finding: Finding, signed: bool = False) -> str:
    """The number with one digit for steps and four for other units; a dash for NaN."""
    if math.isnan(value):
        return "-"
    sign = "\N{MINUS SIGN}" if value < 0 else "+" if signed else ""
    return f"{sign}{_size(value, finding)}"


def _size(value: float, finding: Finding) -> str:
    return f"{abs(value):.{1 if finding.comparison.measured.unit == STEPS else 4}f}"


def interval(finding: Finding) -> str:
    """The interval, or a dash if there are too few units for one (`LEAST`)."""
    low, high = finding.interval
    return "-" if math.isnan(low) else f"{number(low, finding)} to {number(high, finding)}"


def corrected_p(verdict: Verdict) -> str:
    """The p of a verdict; a dash if there are too few runs for a test."""
    return "-" if _few_units(verdict) else p_value(verdict.p)


def p_value(p: float) -> str:
    if math.isnan(p):
        return "-"
    return "<0.0001" if p < 0.0001 else f"{p:.4f}" if p < 0.01 else f"{p:.3f}" if p < 0.1 else f"{p:.2f}"
