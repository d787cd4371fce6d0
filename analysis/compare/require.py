"""Tests a requirement on a difference, such as ``accuracy >= -0.01``.

It is a non-inferiority test: the difference is the new variant minus the baseline, and the number is the margin. The
result is that the requirement holds, that its opposite holds, or neither. Both statements are tested one-sided at 5%.
At most one of them can be wrong, so the chance of a wrong answer is 5% if the differences are normal.

No requirement holds while a run of the new variant has failed or is missing, whatever the other runs show.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import IntEnum
from functools import partial

from analysis.compare.accounts import NO_PARTNER, Account, described
from analysis.compare.comparisons import Comparisons
from analysis.compare.difference import PairedDifference, written
from analysis.compare.estimator import Doubt, is_interim
from analysis.measures.conditions import Condition
from analysis.measures.ends import EVALUATED_AFTER
from analysis.statistics.means import ALPHA, LEAST, Estimate, as_float
from analysis.statistics.power import POWER, power_t, units_needed, upper_sd
from trainer.errors import ConfigError
from trainer.values import plural

_FORM = re.compile(r"\s*(?P<metric>.+?)\s*(?P<sign>>=|<=)\s*(?P<margin>[-+]?(?:\d+\.?\d*|\.\d+)(?:[eE][-+]?\d+)?)\s*")


class Answer(IntEnum):
    """The result, as an exit code. Failed or missing runs count as `opposite`: some jobs let `undecided` pass."""

    shown = 0
    opposite = 3
    undecided = 4


@dataclass(frozen=True)
class Requirement:
    """``metric >= margin``, or ``<=`` if `at_least` is false, for the new variant minus the baseline."""

    metric: str
    at_least: bool
    margin: float

    def __str__(self) -> str:
        return f"{self.metric} {'>=' if self.at_least else '<='} {self.margin:g}"


@dataclass(frozen=True)
class Judged:
    """A requirement with its result.

    more: how many seeds would decide it with a probability of 80% if the variants are equal, by the observed spread and
    by its upper bound. None if no number would, or if it is decided.
    adds: whether these seeds are added to the runs, because there are too few for a test or more looks are planned.
    Otherwise they form a new comparison.
    flaws: the runs of the new variant that have failed or are missing.
    doubt: what keeps it undecided, although the interval would decide it.
    """

    requirement: Requirement
    difference: PairedDifference
    answer: Answer
    more: tuple[int, int] | None
    adds: bool = False
    flaws: tuple[str, ...] = ()
    doubt: Doubt | None = None


def parse(text: str) -> Requirement:
    """Raises `ConfigError` if the text has another form."""
    found = _FORM.fullmatch(text)
    if found is None:
        raise ConfigError(f"--require {text!r} must be METRIC >= NUMBER or METRIC <= NUMBER, as in 'accuracy >= -0.01'")
    return Requirement(found["metric"], found["sign"] == ">=", float(found["margin"]))


def judge(
    comparisons: Comparisons, of: str, against: str, asked: Sequence[Requirement], runs: int | None = None
) -> list[Judged]:
    """Tests every requirement on `of` minus `against`.

    runs: how many runs `of` must have. By default it must have all that its sweep has planned, or without a plan one
    for each run of the baseline.

    Raises `ConfigError` if `of` has more runs than that, and if there is no pair of runs although none has failed.
    """
    found = []
    for each in asked:
        difference = comparisons.attempt(of, against, each.metric)
        flaws = (*_count(difference, runs), *described(_flaws(comparisons, difference, each.metric, runs is not None)))
        if not flaws or not (difference.n or _has_failed(difference)):
            comparisons.difference(of, against, each.metric)  # raises without a pair
        found.append(
            Judged(each, difference, Answer.opposite, None, flaws=flaws)
            if flaws
            else _judged(each, difference, len(asked))
        )
    return found


def _has_failed(found: PairedDifference) -> bool:
    usual = (Condition.complete, Condition.not_run)
    return any(each.variant == found.of and each.condition not in usual for each in found.accounts)


def _count(found: PairedDifference, expected: int | None) -> list[str]:
    there = sum(each.variant == found.of and each.run_id is not None for each in found.accounts)
    if expected is not None and there > expected:  # old runs could hide a missing one
        raise ConfigError(f"--expect-runs {expected}, but {found.of} has {there} runs: remove the runs of earlier jobs")
    return [] if expected in (None, there) else [f"{found.of} has {plural(there, 'run')} instead of {expected}"]


def _flaws(
    comparisons: Comparisons, found: PairedDifference, metric: str, is_counted: bool
) -> Iterator[tuple[Account, str]]:
    """The runs of the new variant that are not as they should be, each with the reason."""
    own = [runs for runs in comparisons.sources if found.of in set(runs.runs["variant"])]
    is_known = is_counted or all("trials" in (runs.plan or {}) for runs in own)
    length = max((each.length for each in found.accounts if each.variant == found.against), default=0)
    unevaluated = _without_final(comparisons, found, metric)
    for each in (each for each in found.accounts if each.variant == found.of):
        if each.condition is Condition.not_run and is_known:
            continue
        if each.condition not in (Condition.complete, Condition.on_target):
            yield each, each.condition
        elif each.unused not in ("", NO_PARTNER):
            yield each, each.unused
        elif each.gaps or each.thin:
            yield each, "lacks values"
        elif each.length < length and not each.is_planned:
            yield each, f"{each.length} steps, and {found.against} has {length}"
        elif each.run_id in unevaluated:
            yield each, "no final evaluation; the metric `score` needs none"


def _without_final(comparisons: Comparisons, found: PairedDifference, metric: str) -> set[str | None]:
    """New runs that lack a final evaluation which they should have. Without it, another measure would be tested."""
    if comparisons.endpoint(metric) != "score" or comparisons.endpoint(metric, found.against) not in EVALUATED_AFTER:
        return set()
    final = [each for each in comparisons.attempt(found.of, found.against, "final_score").accounts if each.run_id]
    new = {each.run_id: each.condition is Condition.complete for each in final if each.variant == found.of}
    table = comparisons.runs.runs
    planned = table[table["variant"] == found.of].get("evaluation.final_k")
    is_due = any(new.values()) or (planned is not None and planned.notna().any())
    return {run for run, has in new.items() if is_due and not has}


def overall(found: Sequence[Judged]) -> Answer:
    """All requirements must hold. One whose opposite holds is enough to fail."""
    answers = {each.answer for each in found}
    return next((each for each in (Answer.opposite, Answer.undecided) if each in answers), Answer.shown)


def _judged(asked: Requirement, difference: PairedDifference, several: int) -> Judged:
    """One failed requirement is enough to fail, so with several, each opposite is tested at its share of 5%."""
    found = difference.found
    assert found is not None
    if difference.untested is not None:
        return Judged(asked, difference, Answer.undecided, None)

    def holds(estimate: Estimate) -> float:
        return as_float((estimate.above if asked.at_least else estimate.below)(asked.margin))

    def fails(estimate: Estimate) -> float:
        return several * as_float((estimate.below if asked.at_least else estimate.above)(asked.margin))

    for p_value, answer in ((holds, Answer.shown), (fails, Answer.opposite)) if found.is_shown else ():
        if p_value(found) <= ALPHA:
            return Judged(asked, difference, answer, None)
        if p_value(found.unchecked) <= ALPHA:
            return Judged(asked, difference, Answer.undecided, None, doubt=found.doubt(p_value))
    adds = not found.is_shown or is_interim(found, difference.n)
    return Judged(asked, difference, Answer.undecided, _more(asked, found, found.n if adds else 0), adds)


def _more(asked: Requirement, found: Estimate, there: int) -> tuple[int, int] | None:
    """The number of seeds needed in addition to those in `there`."""
    if not asked.margin or not found.df:
        return None
    sd = as_float(found.sd)
    if not sd:
        more = max(1, 5 - there)  # with 5 equal differences, the sign-flip p is 2^-5, the first below 5%
        return more, more
    alpha = found.looks.nominal(ALPHA) if there >= LEAST else ALPHA
    spreads = (sd, upper_sd(sd, found.df))
    needed = [units_needed(partial(power_t, abs(asked.margin), spread, alpha=alpha)) for spread in spreads]
    if needed[0] is None:
        return None
    least, most = (max(1, LEAST - there, (each or 10_000) - there) for each in needed)
    return least, most


def lines(found: Judged) -> list[str]:
    """The result as lines for a terminal or a CI log."""
    each, margin = found.difference, found.requirement.margin
    asked = f"{found.requirement}{each.budget.at_equal}"
    if found.flaws:
        told = [f"{asked}: failed, because runs of {each.of} are not complete", *(f"  {it}" for it in found.flaws)]
        if any(it.condition is Condition.not_run and it.variant == each.of for it in each.accounts):
            told.append(f"  If {each.of} is meant to have fewer runs than {each.against}, give --expect-runs.")
        return told
    size = f"{each.of} - {each.against} = {written(each, each.effect)}" + (f" {each.unit}" if each.unit else "")
    interval = f", 95% interval {written(each, each.low)} to {written(each, each.high)}" if each.is_tested else ""
    said = {Answer.shown: "shown", Answer.opposite: "the opposite is shown", Answer.undecided: "undecided"}
    told = [f"{asked}: {said[found.answer]} ({size}{interval}, {each.n} seeds)"]
    if found.answer is Answer.undecided:
        told.append(f"  {_advice(found)}")
    elif each.low < margin < each.high:
        told.append(f"  The test is one-sided, so it can decide although the two-sided interval includes {margin:g}.")
    return told


def _advice(found: Judged) -> str:
    if found.difference.untested is not None:
        return f"{found.difference.untested}."
    if found.doubt is not None:
        return f"The answer depends on {found.doubt}: {found.doubt.remedy}."
    if found.more is None:
        if not found.requirement.margin:
            return "A margin of 0 cannot be decided if the variants are equal. Allow a small loss, such as -0.01."
        if found.difference.n < LEAST:
            return f"Run more seeds: a decision needs at least {LEAST}."
        return "No practical number of seeds decides this: allow a larger margin."
    least, most = found.more
    kind = "more" if found.adds else "new"
    seeds = f"{least} {kind} seed{'s' if least > 1 else ''}" if least == most else f"{least} to {most} {kind} seeds"
    alone = "" if found.adds else ", compared on their own (--only-seeds),"
    chance = f"with a chance of {POWER:.0%}, if {found.difference.of} is as good as the baseline"
    return f"{seeds}{alone} would decide it {chance}."
