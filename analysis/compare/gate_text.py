"""Writes the result of a requirement as lines for a terminal or a CI log."""

from __future__ import annotations

from analysis.compare.advice import Action, NextStep, as_text, repeats_needed
from analysis.compare.difference import spread, written
from analysis.compare.estimator import Method
from analysis.compare.require import Answer, Judged
from analysis.measures.conditions import Condition
from analysis.statistics.forecast import WORTH
from analysis.statistics.means import LEAST
from analysis.statistics.power import POWER
from trainer.values import plural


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
