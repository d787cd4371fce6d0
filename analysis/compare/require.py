"""Tests a requirement on a difference, such as ``accuracy >= -0.01``.

It is a non-inferiority test: the difference is the new variant minus the baseline, and the number is the margin. The
result is that the requirement holds, that its opposite holds, or neither. Both statements are tested one-sided at 5%.
At most one of them can be wrong, so the chance of a wrong answer is 5% if the differences are normal.

With one or two runs on a side, the opposite is tested with the spread of the other side. This can raise an alarm. But
the new runs may vary more than the baseline's, so they can never pass.

A requirement holds only on positive evidence: no condition of the comparison fails, all runs of the new variant are in
the test, and none of them has failed or collapsed.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import IntEnum

import numpy as np

from minrl.analysis.compare.accounts import NO_PARTNER, Account, collapsed, described
from minrl.analysis.compare.advice import ALONE, Action, NextStep, repeats_needed
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.conditions import ALL_RUNS, all_runs
from minrl.analysis.compare.difference import PairedDifference, spread, written
from minrl.analysis.compare.estimator import Doubt, Method, doubt_of, is_interim
from minrl.analysis.compare.more_seeds import WORTH, NewSeeds, design, forecast, is_narrower, most_seeds
from minrl.analysis.compare.points import per_point
from minrl.analysis.measures.endpoints import METRIC, endpoint_of
from minrl.analysis.measures.ends import EVALUATED_AFTER
from minrl.analysis.measures.histories import CLOSE, full_key
from minrl.analysis.measures.metric_words import words_of
from minrl.analysis.measures.statuses import Status, statuses
from minrl.analysis.statistics.means import ALPHA, LEAST, Array, Estimate, as_float
from minrl.analysis.statistics.power import POWER, power_at, shift_needed
from minrl.core.errors import ConfigError
from minrl.core.values import plural

_WIDE = 25  # points; such a margin was probably meant as 0.25 points
_VITAL = re.compile(r"(\w+/)?(loss|grad_norm|reward)(/mean)?")  # they have a value until training breaks down
_FORM = re.compile(r"\s*(?P<metric>.+?)\s*(?P<sign>>=|<=)\s*(?P<margin>[-+]?(?:\d+\.?\d*|\.\d+)(?:[eE][-+]?\d+)?)\s*")


class Answer(IntEnum):
    """The result, as an exit code. Runs that cannot be trusted count as `opposite`: some jobs let `undecided` pass."""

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
class TestedRequirement:
    """A requirement with its result.

    chances: what further seeds would give. adds: whether they are added to the runs, because more looks are planned.
    Otherwise they form a new comparison.
    flaws: the runs of the new variant that have failed or are missing. collapses: those that have collapsed.
    cautions: about the margin.
    doubt: what keeps it undecided, although the interval would decide it.
    alarm: without a test, the difference beyond which the answer is `opposite`; None if the spread is not known.
    fit: how the margin suits the baseline. is_counted: whether the number of new runs is known in advance.
    """

    requirement: Requirement
    difference: PairedDifference
    answer: Answer
    chances: tuple[NewSeeds, ...] = ()
    adds: bool = False
    flaws: tuple[str, ...] = ()
    doubt: Doubt | None = None
    alarm: float | None = None
    fit: Fit | None = None
    is_counted: bool = True
    collapses: tuple[str, ...] = ()
    cautions: tuple[str, ...] = ()


def parse(text: str) -> Requirement:
    """Raises `ConfigError` if the text has another form."""
    found = _FORM.fullmatch(text)
    if found is None:
        raise ConfigError(f"--require {text!r} must be METRIC >= NUMBER or METRIC <= NUMBER, as in 'accuracy >= -0.01'")
    return Requirement(found["metric"], found["sign"] == ">=", float(found["margin"]))


def judge(
    comparisons: Comparisons, of: str, against: str, asked: Sequence[Requirement], runs: int | None = None
) -> list[TestedRequirement]:
    """Tests every requirement on `of` minus `against`.

    runs: how many runs `of` must have. By default it must have all that its sweep has planned, or without a plan one
    for each run of the baseline.

    Raises `ConfigError` if `of` has more runs than that, if there is no pair of runs although none has failed, and for
    a margin that does not suit the metric's unit.
    """
    comparisons, found = comparisons.with_options(trusts_names=False), []
    own = [each for each in comparisons.sources if of in set(each.runs["variant"])]
    is_counted = runs is not None or all("trials" in (each.plan or {}) for each in own)
    for each in asked:
        difference = comparisons.attempt(of, against, each.metric)
        absent = [(run, run.flaw) for run in _own(difference) if run.condition is Status.not_run and not is_counted]
        if any(run.unused == NO_PARTNER for run in _own(difference)):  # pairs would leave out new runs
            difference = comparisons.with_options(unpaired=True).attempt(of, against, each.metric)
        flaws = (*_count(difference, runs), *described([*absent, *_flaws(comparisons, difference, each.metric)]))
        if not flaws or not (difference.n or _has_failed(difference)):
            comparisons.difference(of, against, each.metric)  # raises if nothing can be compared
        _check_margin(each, difference)
        others = (it for it in difference.conditions if it.name != ALL_RUNS)
        conditions = (*others, all_runs(is_counted, flaws))
        judged = TestedRequirement(each, replace(difference, conditions=conditions), Answer.opposite, flaws=flaws)
        judged = replace(judged, collapses=collapsed(_own(difference)), is_counted=is_counted)
        if not judged.collapses and judged.difference.failure is None:
            judged = _with_chances(
                decided(each, judged.difference, len(asked)), len(asked), comparisons.seconds(of, against)
            )
            fit = fit_of(each, difference, comparisons.spread(against, each.metric))
            judged = replace(judged, fit=fit, is_counted=is_counted, cautions=tuple(_cautions(each, difference, asked)))
        found.append(judged)
    return found


def _own(found: PairedDifference) -> list[Account]:
    return [each for each in found.accounts if each.variant == found.of]


def _range(found: PairedDifference) -> float | None:
    """1 for shares and 100 for percentages, whose differences cannot be larger. None if the values have no limit."""
    if (point := per_point(found)) is not None:
        return 100 * point
    values = [value for value in found.by_run.values() if not np.isnan(value)]
    is_score = found.direction > 0 or (found.direction < 0 and words_of(found.metric) & {"rate", "error", "wer"})
    return 1.0 if is_score and values and min(values) >= 0 and max(values) <= 1 else None


def _check_margin(asked: Requirement, found: PairedDifference) -> None:
    if (size := _range(found)) is not None and abs(asked.margin) >= size and found.failure is None:
        advice = (
            f"write {asked.margin / 100:g} for {abs(asked.margin):g} points" if size == 1 else "choose a smaller one"
        )
        raise ConfigError(
            f"--require '{asked}' tests nothing, because {asked.metric} is between 0 and {size:g} here: {advice}"
        )


def _cautions(asked: Requirement, found: PairedDifference, every: Sequence[Requirement]) -> Iterator[str]:
    """Margins that are valid, but probably not meant."""
    sides = {each.at_least for each in every if each.metric == asked.metric}
    if found.direction and sides == {found.direction < 0}:
        better, sign = ("lower", "<=") if found.direction < 0 else ("higher", ">=")
        yield f"{better} is better for {asked.metric}, so any harm passes: did you mean {sign} {-asked.margin:g}?"
    if (point := per_point(found)) == 1 and 0 < abs(asked.margin) < 0.1:
        yield f"{asked.metric} is in percent, so the margin is {abs(asked.margin):g} points."
    elif point is not None and abs(asked.margin) >= _WIDE * point:
        yield f"the margin is {abs(asked.margin) / point:g} points."


def _has_failed(found: PairedDifference) -> bool:
    usual = (Status.complete, Status.not_run)
    return any(each.variant == found.of and each.condition not in usual for each in found.accounts)


def _count(found: PairedDifference, expected: int | None) -> list[str]:
    there = sum(each.variant == found.of and each.run_id is not None for each in found.accounts)
    if expected is not None and there > expected:  # old runs could hide a missing one
        raise ConfigError(f"--expect-runs {expected}, but {found.of} has {there} runs: remove the runs of earlier jobs")
    return [] if expected in (None, there) else [f"{found.of} has {plural(there, 'run')} instead of {expected}"]


def _flaws(comparisons: Comparisons, found: PairedDifference, metric: str) -> Iterator[tuple[Account, str]]:
    """The runs of the new variant that are not as they should be, each with the reason."""
    length = max((each.length for each in found.accounts if each.variant == found.against), default=0)
    usual = min((each.reported for each in found.accounts if each.variant == found.against and each.run_id), default="")
    unevaluated, lacking = _without_final(comparisons, found, metric), _lacking(comparisons, found)
    for each in (each for each in found.accounts if each.variant == found.of):
        if each.condition is Status.not_run:
            continue
        if each.flaw not in ("", Status.on_target) and not each.reported == usual == "unfinished":
            yield each, each.flaw
        elif each.unused:
            yield each, each.unused
        elif each.gaps or each.thin:
            yield each, "lacks values"
        elif (1 + CLOSE) * each.length < length and not each.is_planned:
            yield each, f"{each.length} steps, and {found.against} has {length}"
        elif each.run_id in lacking:
            yield each, lacking[each.run_id]
        elif each.run_id in unevaluated:
            yield each, "no final evaluation; the metric `score` needs none"


def _lacking(comparisons: Comparisons, found: PairedDifference) -> dict[str | None, str]:
    """New runs of another trainer that lack a benchmark of the baseline, or whose loss or reward ends early."""
    old, new = (
        [str(it.run_id) for it in found.accounts if it.variant == name and it.run_id]
        for name in (found.against, found.of)
    )
    if not new or any(each.is_planned for each in _own(found)):
        return {}
    histories, endpoint = comparisons.histories.among([*old, *new]), comparisons.measured(found.metric)
    reasons: dict[str | None, str] = {}
    parts = {full_key(part.key, comparisons.runs.logged) for part in endpoint.each_part}
    logged_as = {theirs for theirs, ours in comparisons.names.items() if ours in parts}
    kinds = {key.rpartition("/")[2] for key in parts | logged_as}
    for key in comparisons.runs.logged:
        is_benchmark = (
            "/" in key and key.rpartition("/")[2] in kinds and found.metric not in comparisons.benchmarks.values()
        )
        if is_benchmark or _VITAL.fullmatch(key):
            status = statuses(histories, endpoint_of(METRIC + key))
            is_due = is_benchmark and all(status[run] is Status.complete for run in old)
            broken = (Status.ended_early, Status.diverged, *[Status.no_value] * is_due)
            reasons |= {run: f"{key} is missing or ends early" for run in new if status[run] in broken}
    return reasons


def _without_final(comparisons: Comparisons, found: PairedDifference, metric: str) -> set[str | None]:
    """New runs that lack a final evaluation which they should have. Without it, another measure would be tested."""
    if comparisons.endpoint(metric) != "score" or comparisons.endpoint(metric, found.against) not in EVALUATED_AFTER:
        return set()
    final = [each for each in comparisons.attempt(found.of, found.against, "final_score").accounts if each.run_id]
    new = {each.run_id: each.condition is Status.complete for each in final if each.variant == found.of}
    table = comparisons.runs.runs
    planned = table[table["variant"] == found.of].get("evaluation.final_k")
    is_due = any(new.values()) or (planned is not None and planned.notna().any())
    return {run for run, has in new.items() if is_due and not has}


def overall(found: Sequence[TestedRequirement]) -> Answer:
    """All requirements must hold. One whose opposite holds is enough to fail."""
    answers = {each.answer for each in found}
    return next((each for each in (Answer.opposite, Answer.undecided) if each in answers), Answer.shown)


def decided(asked: Requirement, difference: PairedDifference, several: int = 1) -> TestedRequirement:
    """The answer for complete runs. several: the number of requirements."""
    found = difference.found
    assert found is not None
    if not (difference.is_tested or difference.method is Method.repeats):
        return TestedRequirement(asked, difference, Answer.undecided)
    judged, tests = TestedRequirement(asked, difference, Answer.undecided), _tests(asked, several)
    if not difference.is_tested:
        beyond = as_float(found.interval(1 - 2 * ALPHA / several)[1] - found.mean)
        judged = replace(judged, alarm=asked.margin + (-beyond if asked.at_least else beyond))
        del tests[Answer.shown]
    for answer, p_value in tests.items():
        if p_value(found) <= ALPHA:
            return replace(judged, answer=answer)
        if p_value(found.unchecked) <= ALPHA:
            return replace(judged, doubt=doubt_of(found, p_value))
    return judged


def _tests(asked: Requirement, several: int) -> dict[Answer, Callable[[Estimate], Array]]:
    """The p-value of each answer. One failed requirement is enough to fail, so each opposite gets its share of 5%."""
    return {
        Answer.shown: lambda found: (found.above if asked.at_least else found.below)(asked.margin),
        Answer.opposite: lambda found: several * (found.below if asked.at_least else found.above)(asked.margin),
    }


def _with_chances(judged: TestedRequirement, several: int, seconds: float | None) -> TestedRequirement:
    """Their power is that of deciding an unchanged trainer. seconds: the time of one seed of both variants."""
    found, asked = judged.difference.found, judged.requirement
    if found is None or judged.answer is not Answer.undecided or judged.doubt or judged.difference.untested:
        return judged
    adds = judged.difference.is_tested and is_interim(found, judged.difference.n)
    wants_gain = asked.margin > 0 if asked.at_least else asked.margin < 0  # an unchanged trainer shows the opposite
    options = forecast(judged.difference, seconds, asked.margin, ALPHA / several if wants_gain else ALPHA, adds)
    return replace(judged, chances=options, adds=adds)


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


def lines(found: TestedRequirement) -> list[str]:
    """The answer, then its limits and what to do."""
    each, margin = found.difference, found.requirement.margin
    asked = f"{found.requirement}{each.budget.at_equal}"
    if found.flaws:
        told = [f"{asked}: failed, because runs of {each.of} are not complete", *(f"  {it}" for it in found.flaws)]
        if any(it.condition is Status.not_run and it.variant == each.of for it in each.accounts):
            told.append(f"  If {each.of} is meant to have fewer runs than {each.against}, give --expect-runs.")
        return told
    if found.collapses:
        return [f"{asked}: failed, because runs of {each.of} have collapsed", *(f"  {it}" for it in found.collapses)]
    if each.failure is not None:
        return [f"{asked}: failed, because {each.failure}."]
    size = f"{each.of} - {each.against} = {written(each, each.effect)}" + (f" {each.unit}" if each.unit else "")
    interval = (
        f"95% interval {written(each, each.low)} to {written(each, each.high)}" if each.is_tested else spread(each, 4)
    )
    runs = f"{each.n} seeds" if each.method is Method.paired else "{} and {} runs".format(*each.counts)
    runs += f", up to step {each.until}" if each.until is not None else ""
    told = [f"{asked}: {_answer(found)} ({', '.join(filter(None, (size, interval, runs)))})"]
    if found.answer is Answer.undecided and found.alarm is not None:
        side = "below" if found.requirement.at_least else "above"
        told.append(f"  Fewer than {LEAST} runs cannot pass. The alarm is raised {side} {written(each, found.alarm)}.")
    if step := next_step(found):
        told.append(f"  Next: {step.text}")
    elif each.is_tested and each.low < margin < each.high:
        told.append(f"  The test is one-sided, so it can decide although the two-sided interval includes {margin:g}.")
    return [*told, *(f"  warning: {line}" for line in warnings(found))]


def _answer(found: TestedRequirement) -> str:
    if found.alarm is not None:
        return "alarm" if found.answer is Answer.opposite else "undecided, no alarm"
    if found.doubt is not None:
        return f"undecided, because it depends on {found.doubt}"
    return {Answer.shown: "shown", Answer.opposite: "the opposite is shown", Answer.undecided: "undecided"}[
        found.answer
    ]


def warnings(found: TestedRequirement) -> list[str]:
    """Whether the margin is too small for the spread of the baseline, and whether a run may be missing."""
    each, fit, told = found.difference, found.fit, [*found.cautions]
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
    if not found.is_counted and not found.flaws and each.counts[0] < each.counts[1]:
        runs = plural(each.counts[0], "run")
        told.append(f"{each.of} has {runs}. A run that crashed without a log is noticed only with --expect-runs.")
    return told


def next_step(found: TestedRequirement) -> NextStep | None:
    """None if a test has decided the requirement."""
    each = found.difference
    if found.flaws:
        return NextStep(Action.inspect, f"find out why runs of {each.of} are not complete.")
    if found.collapses:
        return NextStep(Action.inspect, f"find out why runs of {each.of} collapsed.")
    if each.failure is not None:
        return NextStep(Action.evaluate, f"{each.failure.remedy}.")
    if found.answer is not Answer.undecided:
        return None if each.is_tested else NextStep(Action.inspect, f"look at the runs of {each.of}, and repeat them.")
    if found.doubt is not None:
        return NextStep(Action.inspect, f"the answer depends on {found.doubt}: {found.doubt.remedy}.")
    if not each.is_tested:
        return NextStep(Action.repeat, repeats_needed(each), found.chances)
    if not found.chances or each.found is None:
        return NextStep(Action.repeat, "the differences are all equal, so a decision needs 5 seeds and a margin.")
    most, gives = found.chances[-1], most_seeds(each, found.chances, f"{'more' if found.adds else 'new'} seeds of both")
    if most.chance < WORTH:
        return NextStep(Action.stop, f"report the interval: {gives}, too wide for this margin.", found.chances)
    if not found.adds and not is_narrower(design(each.found, most.seeds), each.found):
        return NextStep(Action.stop, f"report the interval: {gives}.", found.chances)
    return NextStep(Action.new_seeds, f"{gives}." if found.adds else f"{gives}. {ALONE}", found.chances)
