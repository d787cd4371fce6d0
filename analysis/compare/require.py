"""Tests a requirement on a difference, such as ``accuracy >= -0.01``.

It is a non-inferiority test: the difference is the new variant minus the baseline, and the number is the margin. The
result is that the requirement holds, that its opposite holds, or neither. Both statements are tested one-sided at 5%.
At most one of them can be wrong, so the chance of a wrong answer is 5% if the differences are normal.

With one or two runs on a side, the opposite is tested with the spread of the other side. This can raise an alarm. But
the new runs may vary more than the baseline's, so they can never pass.

No requirement holds while a run of the new variant has failed or is missing, whatever the other runs show.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import IntEnum

import numpy as np

from minrl.analysis.compare.accounts import NO_PARTNER, Account, described
from minrl.analysis.compare.advice import Action, Chance, NextStep, as_text, chances, repeats_needed
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.difference import PairedDifference, spread, written
from minrl.analysis.compare.estimator import Doubt, Method, is_interim
from minrl.analysis.measures.conditions import Condition
from minrl.analysis.measures.ends import EVALUATED_AFTER
from minrl.analysis.statistics.forecast import WORTH
from minrl.analysis.statistics.means import ALPHA, LEAST, Array, Estimate, as_float
from minrl.analysis.statistics.power import POWER, power_at, shift_needed
from minrl.core.errors import ConfigError
from minrl.core.values import plural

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
class Fit:
    """What a job of this size does if the new runs vary like the baseline's, whose standard deviation is `sd`.

    passing: the chance that an unchanged trainer passes a test. margin: with which this chance is 80%.
    noticed: the loss that fails the job with a chance of 80%.
    """

    sd: float
    passing: float
    margin: float
    noticed: float

    @property
    def is_too_small(self) -> bool:
        return self.passing < POWER


@dataclass(frozen=True)
class Judged:
    """A requirement with its result.

    chances: that further seeds decide it. adds: whether they are added to the runs, because more looks are planned.
    Otherwise they form a new comparison.
    flaws: the runs of the new variant that have failed or are missing.
    doubt: what keeps it undecided, although the interval would decide it.
    alarm: without a test, the difference beyond which the answer is `opposite`; None if the spread is not known.
    fit: how the margin suits the baseline. is_counted: whether the number of new runs is known in advance.
    """

    requirement: Requirement
    difference: PairedDifference
    answer: Answer
    chances: tuple[Chance, ...] = ()
    adds: bool = False
    flaws: tuple[str, ...] = ()
    doubt: Doubt | None = None
    alarm: float | None = None
    fit: Fit | None = None
    is_counted: bool = True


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
    own = [each for each in comparisons.sources if of in set(each.runs["variant"])]
    is_counted = runs is not None or all("trials" in (each.plan or {}) for each in own)
    for each in asked:
        difference = comparisons.attempt(of, against, each.metric)
        flaws = (*_count(difference, runs), *described(_flaws(comparisons, difference, each.metric, is_counted)))
        if not flaws or not (difference.n or _has_failed(difference)):
            comparisons.difference(of, against, each.metric)  # raises if nothing can be compared
        if flaws:
            found.append(Judged(each, difference, Answer.opposite, flaws=flaws))
            continue
        judged = _with_chances(decided(each, difference, len(asked)), len(asked), comparisons.seconds(of, against))
        fit = fit_of(each, difference, comparisons.spread(against, each.metric))
        found.append(replace(judged, fit=fit, is_counted=is_counted))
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
    length = max((each.length for each in found.accounts if each.variant == found.against), default=0)
    unevaluated = _without_final(comparisons, found, metric)
    for each in (each for each in found.accounts if each.variant == found.of):
        if each.condition is Condition.not_run and is_counted:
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


def decided(asked: Requirement, difference: PairedDifference, several: int = 1) -> Judged:
    """The answer for complete runs. several: the number of requirements."""
    found = difference.found
    assert found is not None
    if difference.untested is not None or not (difference.is_tested or difference.method is Method.repeats):
        return Judged(asked, difference, Answer.undecided)
    judged, tests = Judged(asked, difference, Answer.undecided), _tests(asked, several)
    if not difference.is_tested:
        beyond = as_float(found.interval(1 - 2 * ALPHA / several)[1] - found.mean)
        judged = replace(judged, alarm=asked.margin + (-beyond if asked.at_least else beyond))
        del tests[Answer.shown]
    for answer, p_value in tests.items():
        if p_value(found) <= ALPHA:
            return replace(judged, answer=answer)
        if p_value(found.unchecked) <= ALPHA:
            return replace(judged, doubt=found.doubt(p_value))
    return judged


def _tests(asked: Requirement, several: int) -> dict[Answer, Callable[[Estimate], Array]]:
    """The p-value of each answer. One failed requirement is enough to fail, so each opposite gets its share of 5%."""
    return {
        Answer.shown: lambda found: (found.above if asked.at_least else found.below)(asked.margin),
        Answer.opposite: lambda found: several * (found.below if asked.at_least else found.above)(asked.margin),
    }


def _with_chances(judged: Judged, several: int, seconds: float | None) -> Judged:
    """seconds: the time of one seed of both variants."""
    found, tests = judged.difference.found, _tests(judged.requirement, several).values()
    if found is None or judged.answer is not Answer.undecided or judged.doubt or judged.difference.untested:
        return judged
    adds = judged.difference.is_tested and is_interim(found, judged.difference.n)
    odds = chances(found, lambda each: np.min([test(each) for test in tests], axis=0) <= ALPHA, seconds, adds)
    return replace(judged, chances=odds, adds=adds)


def fit_of(asked: Requirement, difference: PairedDifference, sd: float) -> Fit | None:
    """None if the baseline's runs show no spread, or if the requirement asks for a gain."""
    found, allowed = difference.found, -asked.margin if asked.at_least else asked.margin
    if found is None or not found.df or not sd > 0 or allowed < 0:
        return None
    se = sd * np.sqrt(sum(1 / count for count in difference.counts))
    if difference.method is Method.paired:  # pairing may remove much of the spread
        se = min(se, as_float(found.se))
    return fit_for(allowed, sd, se, found.df) if se else None


def fit_for(allowed: float, sd: float, se: float, df: float) -> Fit:
    """allowed: the accepted loss. se, df: of the difference."""
    enough = float(se * shift_needed(df))
    return Fit(sd, power_at(allowed / se, df), enough, allowed + enough)


def lines(found: Judged) -> list[str]:
    """The answer, then its limits and what to do."""
    each, margin = found.difference, found.requirement.margin
    asked = f"{found.requirement}{each.budget.at_equal}"
    if found.flaws:
        told = [f"{asked}: failed, because runs of {each.of} are not complete", *(f"  {it}" for it in found.flaws)]
        if any(it.condition is Condition.not_run and it.variant == each.of for it in each.accounts):
            told.append(f"  If {each.of} is meant to have fewer runs than {each.against}, give --expect-runs.")
        return told
    size = f"{each.of} - {each.against} = {written(each, each.effect)}" + (f" {each.unit}" if each.unit else "")
    interval = (
        f"95% interval {written(each, each.low)} to {written(each, each.high)}" if each.is_tested else spread(each, 4)
    )
    runs = f"{each.n} seeds" if each.method is Method.paired else "{} and {} runs".format(*each.counts)
    told = [f"{asked}: {_answer(found)} ({', '.join(filter(None, (size, interval, runs)))})"]
    if found.answer is Answer.undecided and found.alarm is not None:
        side = "below" if found.requirement.at_least else "above"
        told.append(f"  Fewer than {LEAST} runs cannot pass. The alarm is raised {side} {written(each, found.alarm)}.")
    if step := next_step(found):
        told.append(f"  Next: {step.text}")
    elif each.is_tested and each.low < margin < each.high:
        told.append(f"  The test is one-sided, so it can decide although the two-sided interval includes {margin:g}.")
    return [*told, *(f"  warning: {line}" for line in warnings(found))]


def _answer(found: Judged) -> str:
    if found.alarm is not None:
        return "alarm" if found.answer is Answer.opposite else "undecided, no alarm"
    return {Answer.shown: "shown", Answer.opposite: "the opposite is shown", Answer.undecided: "undecided"}[
        found.answer
    ]


def warnings(found: Judged) -> list[str]:
    """Whether the margin is too small for the spread of the baseline, and whether a run may be missing."""
    each, fit, told = found.difference, found.fit, []
    if fit is not None and fit.is_too_small:
        if each.is_tested:
            effect = f"an unchanged trainer passes only {fit.passing:.0%} of such jobs"
            remedy = f"A margin of {written(each, fit.margin, 3, '')} would let {POWER:.0%} pass"
        else:
            effect = f"only a loss of {written(each, fit.noticed, 3, '')} raises the alarm in {POWER:.0%} of such jobs"
            remedy = "More runs notice smaller losses"
        sd = written(each, fit.sd, 3, "")
        told.append(
            f"the margin is small for the spread of {each.against} (standard deviation {sd}): {effect}. {remedy}."
        )
    if not found.is_counted and not found.flaws and each.method is not Method.paired:
        runs = plural(each.counts[0], "run")
        told.append(f"{each.of} has {runs}. A run that crashed without a log is noticed only with --expect-runs.")
    return told


def next_step(found: Judged) -> NextStep | None:
    """None if a test has decided the requirement."""
    each = found.difference
    if found.flaws:
        return NextStep(Action.inspect, f"find out why runs of {each.of} are not complete.")
    if found.answer is not Answer.undecided:
        return None if each.is_tested else NextStep(Action.inspect, f"look at the runs of {each.of}, and repeat them.")
    if each.untested is not None:
        return NextStep(Action.evaluate, f"{each.untested}.")
    if found.doubt is not None:
        return NextStep(Action.inspect, f"the answer depends on {found.doubt}: {found.doubt.remedy}.")
    if not each.is_tested:
        return NextStep(Action.repeat, repeats_needed(each), found.chances)
    if not found.chances:
        return NextStep(Action.repeat, "the differences are all equal, so a decision needs 5 seeds and a margin.")
    seeds, alone = ("more", "") if found.adds else ("new", " Test them on their own, with --only-seeds.")
    if found.chances[-1].chance >= WORTH:
        text = f"run {seeds} seeds of both. Chance of a decision: {as_text(found.chances)}.{alone}"
        return NextStep(Action.new_seeds, text, found.chances)
    low, high = (written(each, end, 3) for end in (each.low, each.high))
    text = f"{seeds} seeds would probably not decide it: {as_text(found.chances)}."
    return NextStep(
        Action.stop, f"{text} The runs already exclude differences below {low} and above {high}.", found.chances
    )
