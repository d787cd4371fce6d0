"""Tests a requirement on a difference, such as ``accuracy >= -0.01``.

It is a non-inferiority test: the difference is the new variant minus the baseline, and the number is the margin. The
result is that the requirement holds, that its opposite holds, or neither. Both statements are tested one-sided at 5%.
At most one of them can be wrong, so the chance of a wrong answer is 5% if the differences are normal.

With one or two runs on a side, the opposite is tested with the spread of the other side. This can raise an alarm. But
the new runs may vary more than the baseline's, so they can never pass.

A requirement holds only on positive evidence: no condition of the comparison fails, all runs of the new variant are in
the test, none of them has failed, and they collapse no more often than the baseline's. A run that still ends
ahead of every run of the baseline does not count as a collapse.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import IntEnum

import numpy as np

from minrl.analysis.compare.accounts import NO_PARTNER, Account, collapsed, collapses_of, described
from minrl.analysis.compare.advice import ALONE, Action, NextStep, repeats_needed
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.conditions import ALL_RUNS, all_runs, failing
from minrl.analysis.compare.difference import PairedDifference, interval_text, spread, written
from minrl.analysis.compare.estimator import Doubt, Method, doubt_of, is_interim
from minrl.analysis.compare.more_seeds import WORTH, NewSeeds, design, forecast, is_narrower, most_seeds
from minrl.analysis.compare.points import per_point
from minrl.analysis.measures.collapses import Collapses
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
_TRAINING_METRIC = re.compile(r"(\w+/)?(loss|grad_norm|reward)(/mean)?")  # logged until training breaks down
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
    """How well a margin suits a CI job, if its new runs have the baseline's standard deviation `sd`.

    passing: the chance that an unchanged trainer passes a test. margin: the one that raises this chance to 80%.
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
class RequirementResult:
    """A requirement with its result.

    chances: what further seeds would give. adds: whether they are added to the runs, because more looks are planned.
    Otherwise they form a new comparison.
    flaws: the runs of the new variant that have failed or are missing. collapses: those that have collapsed.
    cautions: warnings about a margin that is probably a mistake.
    doubt: what keeps it undecided, although the interval would decide it. It is the largest of `all_doubts`.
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
    all_doubts: tuple[str, ...] = ()


def parse(text: str) -> Requirement:
    """Raises `ConfigError` if the text has another form."""
    match = _FORM.fullmatch(text)
    if match is None:
        raise ConfigError(f"--require {text!r} must be METRIC >= NUMBER or METRIC <= NUMBER, as in 'accuracy >= -0.01'")
    return Requirement(match["metric"], match["sign"] == ">=", float(match["margin"]))


def judge(
    comparisons: Comparisons, of: str, against: str, requirements: Sequence[Requirement], runs: int | None = None
) -> list[RequirementResult]:
    """Tests every requirement on `of` minus `against`.

    runs: how many runs `of` must have. By default it must have all that its sweep has planned, or without a plan one
    for each run of the baseline.

    Raises `ConfigError` if `of` has more runs than that, if there is no pair of runs although none has failed, and for
    a margin that does not suit the metric's unit.
    """
    comparisons, results = comparisons.with_options(trusts_names=False), []
    sources = [each for each in comparisons.sources if of in set(each.runs["variant"])]
    is_counted = runs is not None or all("trials" in (each.plan or {}) for each in sources)
    for each in requirements:
        difference = comparisons.attempt(of, against, each.metric)
        new = _new_runs(difference)
        absent = [(run, run.flaw) for run in new if run.condition is Status.not_run and not is_counted]
        if any(run.unused == NO_PARTNER for run in new):  # pairs would leave out new runs
            difference = comparisons.with_options(unpaired=True).attempt(of, against, each.metric)
        flaws = (*_wrong_count(difference, runs), *described([*absent, *_flaws(comparisons, difference, each.metric)]))
        if not flaws or not (difference.n or _has_failed(difference)):
            comparisons.difference(of, against, each.metric)  # raises if nothing can be compared
        _check_margin(each, difference)
        others = (it for it in difference.conditions if it.name != ALL_RUNS)
        conditions = (*others, all_runs(is_counted, flaws))
        tested = RequirementResult(each, replace(difference, conditions=conditions), Answer.opposite, flaws=flaws)
        tested = replace(tested, collapses=_new_collapses(comparisons, difference), is_counted=is_counted)
        if not tested.collapses and tested.difference.failure is None:
            tested = decided(each, tested.difference, len(requirements))
            tested = _with_chances(tested, len(requirements), comparisons.seconds(of, against))
            fit = fit_of(each, difference, comparisons.spread(against, each.metric))
            cautions = tuple(_cautions(each, difference, requirements))
            tested = replace(tested, fit=fit, is_counted=is_counted, cautions=cautions)
        results.append(tested)
    return results


def _new_runs(difference: PairedDifference) -> list[Account]:
    return [each for each in difference.accounts if each.variant == difference.of]


def _new_collapses(comparisons: Comparisons, difference: PairedDifference) -> tuple[str, ...]:
    """The collapsed runs of the new variant, unless as large a share of the baseline's has collapsed."""
    new, new_runs = collapses_of(difference.accounts, difference.of)
    new -= sum(_stays_ahead(comparisons, difference, run) for run in _new_runs(difference))
    old, old_runs = collapses_of(difference.accounts, difference.against)
    if not new or (old and new * old_runs <= old * new_runs):
        return ()
    return collapsed(_new_runs(difference))


def _stays_ahead(comparisons: Comparisons, difference: PairedDifference, run: Account) -> bool:
    """Whether a run has collapsed, and still ends ahead of every run of the baseline."""
    if run.collapse is None:
        return False
    run_ids = [account.run_id for account in difference.accounts if account.run_id]
    baseline = [old.run_id for old in difference.accounts if old.variant == difference.against and old.run_id]
    collapses = Collapses(comparisons.histories.among(run_ids))
    return collapses.ends_ahead(run.collapse, baseline, difference.definition)


def _value_range(difference: PairedDifference) -> float | None:
    """1 for shares and 100 for percentages, whose differences cannot be larger. None if the values have no limit."""
    if (point := per_point(difference)) is not None:
        return 100 * point
    values = [value for value in difference.by_run.values() if not np.isnan(value)]
    is_error_rate = difference.direction < 0 and words_of(difference.metric) & {"rate", "error", "wer"}
    is_score = difference.direction > 0 or is_error_rate
    return 1.0 if is_score and values and min(values) >= 0 and max(values) <= 1 else None


def _check_margin(requirement: Requirement, difference: PairedDifference) -> None:
    size, margin = _value_range(difference), requirement.margin
    if size is not None and abs(margin) >= size and difference.failure is None:
        advice = f"write {margin / 100:g} for {abs(margin):g} points" if size == 1 else "choose a smaller one"
        reason = f"{requirement.metric} is between 0 and {size:g} here"
        raise ConfigError(f"--require '{requirement}' tests nothing, because {reason}: {advice}")


def _cautions(requirement: Requirement, difference: PairedDifference, every: Sequence[Requirement]) -> Iterator[str]:
    """Margins that are valid, but probably not meant."""
    metric, margin = requirement.metric, requirement.margin
    sides = {each.at_least for each in every if each.metric == metric}
    if difference.direction and sides == {difference.direction < 0}:
        better, sign = ("lower", "<=") if difference.direction < 0 else ("higher", ">=")
        yield f"{better} is better for {metric}, so any harm passes: did you mean {sign} {-margin:g}?"
    if (point := per_point(difference)) == 1 and 0 < abs(margin) < 0.1:
        yield f"{metric} is in percent, so the margin is {abs(margin):g} points."
    elif point is not None and abs(margin) >= _WIDE * point:
        yield f"the margin is {abs(margin) / point:g} points."


def _has_failed(difference: PairedDifference) -> bool:
    return any(run.condition not in (Status.complete, Status.not_run) for run in _new_runs(difference))


def _wrong_count(difference: PairedDifference, expected: int | None) -> list[str]:
    of = difference.of
    count = sum(run.run_id is not None for run in _new_runs(difference))
    if expected is not None and count > expected:  # old runs could hide a missing one
        raise ConfigError(f"--expect-runs {expected}, but {of} has {count} runs: remove the runs of earlier jobs")
    return [] if expected in (None, count) else [f"{of} has {plural(count, 'run')} instead of {expected}"]


def _flaws(comparisons: Comparisons, difference: PairedDifference, metric: str) -> Iterator[tuple[Account, str]]:
    """The runs of the new variant that have failed, are not used or lack values, each with the reason."""
    baseline = [each for each in difference.accounts if each.variant == difference.against]
    length = min((each.length for each in baseline if each.used), default=0)
    usual = min((each.reported for each in baseline if each.run_id), default="")
    unevaluated = _without_final(comparisons, difference, metric)
    lacking = _lacking(comparisons, difference)
    for each in _new_runs(difference):
        if each.condition is Status.not_run:
            continue
        if each.flaw not in ("", Status.on_target) and not each.reported == usual == "unfinished":
            yield each, each.flaw
        elif each.unused:
            yield each, each.unused
        elif each.gaps or each.thin:
            yield each, "lacks values"
        elif (1 + CLOSE) * each.length < length and not each.is_planned:
            yield each, f"{each.length} steps, and {difference.against} has {length}"
        elif each.run_id in lacking:
            yield each, lacking[each.run_id]
        elif each.run_id in unevaluated:
            yield each, "no final evaluation; the metric `score` needs none"


def _lacking(comparisons: Comparisons, difference: PairedDifference) -> dict[str | None, str]:
    """New runs of another trainer that lack a benchmark of the baseline, or whose loss or reward ends early."""
    old, new = (
        [str(run.run_id) for run in difference.accounts if run.variant == name and run.run_id]
        for name in (difference.against, difference.of)
    )
    if not new or any(each.is_planned for each in _new_runs(difference)):
        return {}
    histories = comparisons.histories.among([*old, *new])
    endpoint = comparisons.measured(difference.metric)
    reasons: dict[str | None, str] = {}
    parts = {full_key(part.key, comparisons.runs.logged) for part in endpoint.each_part}
    logged_as = {theirs for theirs, ours in comparisons.names.items() if ours in parts}
    benchmarks = find_other_benchmarks(parts | logged_as, comparisons.runs.logged)
    for key in comparisons.runs.logged:
        is_benchmark = key in benchmarks and difference.metric not in comparisons.benchmarks.values()
        if is_benchmark or _TRAINING_METRIC.fullmatch(key):
            status = statuses(histories, endpoint_of(METRIC + key))
            broken = [Status.ended_early, Status.diverged]
            if is_benchmark and all(status[run] is Status.complete for run in old):
                broken.append(Status.no_value)
            reasons |= {run: f"{key} is missing or ends early" for run in new if status[run] in broken}
    return reasons


def find_other_benchmarks(metrics: Iterable[str], logged: Iterable[str]) -> list[str]:
    """The logged metrics whose names end like one of these: ``aime/acc`` for ``math/acc``."""
    kinds = {key.rpartition("/")[2] for key in metrics}
    return [key for key in logged if "/" in key and key.rpartition("/")[2] in kinds]


def _without_final(comparisons: Comparisons, difference: PairedDifference, metric: str) -> set[str | None]:
    """New runs that lack a final evaluation which they should have. Without it, another measure would be tested."""
    of, against = difference.of, difference.against
    if comparisons.endpoint(metric) != "score" or comparisons.endpoint(metric, against) not in EVALUATED_AFTER:
        return set()
    final = [each for each in comparisons.attempt(of, against, "final_score").accounts if each.run_id]
    new = {each.run_id: each.condition is Status.complete for each in final if each.variant == of}
    table = comparisons.runs.runs
    planned = table[table["variant"] == of].get("evaluation.final_k")
    is_due = any(new.values()) or (planned is not None and planned.notna().any())
    return {run for run, has in new.items() if is_due and not has}


def overall(tested: Sequence[RequirementResult]) -> Answer:
    """All requirements must hold. One whose opposite holds is enough to fail."""
    answers = {each.answer for each in tested}
    return next((each for each in (Answer.opposite, Answer.undecided) if each in answers), Answer.shown)


def decided(requirement: Requirement, difference: PairedDifference, several: int = 1) -> RequirementResult:
    """The answer for complete runs. several: the number of requirements."""
    estimate = difference.estimate
    assert estimate is not None
    tested = RequirementResult(requirement, difference, Answer.undecided)
    tests = _tests(requirement, several)
    if not (difference.is_tested or difference.method is Method.repeats):
        return tested
    if not difference.is_tested:
        beyond = as_float(estimate.interval(1 - 2 * ALPHA / several)[1] - estimate.mean)
        tested = replace(tested, alarm=requirement.margin + (-beyond if requirement.at_least else beyond))
        del tests[Answer.shown]
    # A gain at one value of an axis does not excuse a loss on average.
    on_average = replace(estimate, checks=tuple(check for check in estimate.checks if check.doubt != Doubt.reversal))
    for answer, p_value in tests.items():
        if p_value(on_average if answer is Answer.opposite else estimate) <= ALPHA:
            return replace(tested, answer=answer)
        if p_value(estimate.unchecked) <= ALPHA:
            return replace(tested, doubt=doubt_of(estimate, p_value), all_doubts=tuple(estimate.list_doubts(p_value)))
    return tested


def _tests(requirement: Requirement, several: int) -> dict[Answer, Callable[[Estimate], Array]]:
    """The p-value of each answer. One failed requirement is enough to fail, so each opposite gets its share of 5%."""
    margin = requirement.margin
    if requirement.at_least:
        return {
            Answer.shown: lambda estimate: estimate.above(margin),
            Answer.opposite: lambda estimate: several * estimate.below(margin),
        }
    return {
        Answer.shown: lambda estimate: estimate.below(margin),
        Answer.opposite: lambda estimate: several * estimate.above(margin),
    }


def _with_chances(tested: RequirementResult, several: int, seconds: float | None) -> RequirementResult:
    """Adds `chances`, with the power to reach a decision on an unchanged trainer. seconds: as in `forecast`."""
    estimate, requirement = tested.difference.estimate, tested.requirement
    if estimate is None or tested.answer is not Answer.undecided or tested.doubt or tested.difference.untested:
        return tested
    adds = tested.difference.is_tested and is_interim(estimate, tested.difference.n)
    # If the requirement asks for a gain, an unchanged trainer shows its opposite.
    wants_gain = requirement.margin > 0 if requirement.at_least else requirement.margin < 0
    options = forecast(tested.difference, seconds, requirement.margin, ALPHA / several if wants_gain else ALPHA, adds)
    return replace(tested, chances=options, adds=adds)


def fit_of(requirement: Requirement, difference: PairedDifference, sd: float) -> Fit | None:
    """None if the baseline's runs show no spread, or if the requirement asks for a gain."""
    estimate = difference.estimate
    allowed = -requirement.margin if requirement.at_least else requirement.margin
    if estimate is None or not estimate.df or not sd > 0 or allowed < 0:
        return None
    se = sd * np.sqrt(sum(1 / count for count in difference.counts))
    if difference.method is Method.paired:  # pairing may remove much of the spread
        se = min(se, as_float(estimate.se))
    return fit_for(allowed, sd, se, estimate.df) if se else None


def fit_for(allowed: float, sd: float, se: float, df: float) -> Fit:
    """allowed: the accepted loss. se, df: of the difference."""
    enough = float(se * shift_needed(df))
    return Fit(sd, power_at(allowed / se, df), enough, allowed + enough)


def lines(tested: RequirementResult) -> list[str]:
    """The answer, then its limits and what to do."""
    difference = tested.difference
    margin = tested.requirement.margin
    of = difference.of
    against = difference.against
    heading = f"{tested.requirement}{difference.budget.at_equal}"
    texts: list[str] = []
    for reason, details in _describe_failures(tested):
        texts.append(f"Also, {reason}" if texts else f"{heading}: failed, because {reason}")
        texts += [f"  {line}" for line in details]
    if texts:
        return texts
    size = f"{of} - {against} = {written(difference, difference.effect)} {difference.unit}".rstrip()
    interval = f"95% interval {interval_text(difference)}" if difference.is_tested else spread(difference, 4)
    is_paired = difference.method is Method.paired
    runs = f"{difference.n} seeds" if is_paired else "{} and {} runs".format(*difference.counts)
    if difference.until is not None:
        runs += f", up to step {difference.until}"
    texts = [f"{heading}: {_answer(tested)} ({', '.join(filter(None, (size, interval, runs)))})"]
    if tested.answer is Answer.undecided and tested.alarm is not None:
        side = "below" if tested.requirement.at_least else "above"
        alarm = written(difference, tested.alarm)
        texts.append(f"  Fewer than {LEAST} runs cannot pass. The alarm is raised {side} {alarm}.")
    if step := next_step(tested):
        texts.append(f"  Next: {step.text}")
    elif difference.is_tested and difference.low < margin < difference.high:
        texts.append(f"  The test is one-sided, so it can decide although the two-sided interval includes {margin:g}.")
    return [*texts, *(f"  warning: {line}" for line in warnings(tested))]


def _describe_failures(tested: RequirementResult) -> Iterator[tuple[str, Sequence[str]]]:
    """Every reason why the requirement fails without a test, with its details."""
    difference = tested.difference
    of = difference.of
    if tested.flaws:
        details = list(tested.flaws)
        if any(run.condition is Status.not_run for run in _new_runs(difference)):
            details.append(f"If {of} is meant to have fewer runs than {difference.against}, give --expect-runs.")
        yield f"runs of {of} are not complete", details
    if tested.collapses:
        yield f"runs of {of} have collapsed", tested.collapses
    if failure := failing(condition for condition in difference.conditions if condition.name != ALL_RUNS):
        yield f"{failure}.", ()


def _answer(tested: RequirementResult) -> str:
    if tested.alarm is not None:
        return "alarm" if tested.answer is Answer.opposite else "undecided, no alarm"
    if tested.doubt is not None:
        return f"undecided, because it depends on {' and on '.join(tested.all_doubts)}"
    return "the opposite is shown" if tested.answer is Answer.opposite else tested.answer.name


def warnings(tested: RequirementResult) -> list[str]:
    """Whether the margin is too small for the spread of the baseline, and whether a run may be missing."""
    difference, fit, texts = tested.difference, tested.fit, list(tested.cautions)
    of, against = difference.of, difference.against
    if fit is not None and fit.is_too_small:
        sd, margin, noticed = (written(difference, value, 3, "") for value in (fit.sd, fit.margin, fit.noticed))
        if difference.is_tested:
            effect = f"an unchanged trainer passes only {fit.passing:.0%} of such jobs"
            remedy = f"A margin of {margin} would let {POWER:.0%} pass"
        else:
            effect = f"only a loss of {noticed} raises the alarm in {POWER:.0%} of such jobs"
            remedy = "More runs notice smaller losses"
        texts.append(f"the margin is small for the spread of {against} (standard deviation {sd}): {effect}. {remedy}.")
    if not tested.is_counted and not tested.flaws and difference.counts[0] < difference.counts[1]:
        runs = plural(difference.counts[0], "run")
        texts.append(f"{of} has {runs}. A run that crashed without a log is noticed only with --expect-runs.")
    return texts


def next_step(tested: RequirementResult) -> NextStep | None:
    """None if a test has decided the requirement."""
    difference = tested.difference
    if tested.flaws:
        return NextStep(Action.inspect, f"find out why runs of {difference.of} are not complete.")
    if tested.collapses:
        return NextStep(Action.inspect, f"find out why runs of {difference.of} collapsed.")
    if difference.failure is not None:
        return NextStep(Action.evaluate, f"{difference.failure.remedy}.")
    if tested.answer is not Answer.undecided:
        remedy = f"look at the runs of {difference.of}, and repeat them."
        return None if difference.is_tested else NextStep(Action.inspect, remedy)
    if tested.doubt is not None:
        return NextStep(Action.inspect, f"the answer depends on {tested.doubt}: {tested.doubt.remedy}.")
    if not difference.is_tested:
        return NextStep(Action.repeat, repeats_needed(difference), tested.chances)
    if not tested.chances or difference.estimate is None:
        return NextStep(Action.repeat, "the differences are all equal, so a decision needs 5 seeds and a margin.")
    most = tested.chances[-1]
    gives = most_seeds(difference, tested.chances, f"{'more' if tested.adds else 'new'} seeds of both")
    if most.chance < WORTH:
        return NextStep(Action.stop, f"report the interval: {gives}, too wide for this margin.", tested.chances)
    if not tested.adds and not is_narrower(design(difference.estimate, most.seeds), difference.estimate):
        return NextStep(Action.stop, f"report the interval: {gives}.", tested.chances)
    return NextStep(Action.new_seeds, f"{gives}." if tested.adds else f"{gives}. {ALONE}", tested.chances)
