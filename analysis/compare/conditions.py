"""What must hold before two variants are compared.

Each condition holds, fails, or cannot be checked because the files do not record it. A comparison carries all five. If
one fails, it has no interval, no star and no verdict, and the gate does not pass.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum

import numpy as np

from minrl.analysis.compare import correctness
from minrl.analysis.compare.provenance import NOT_SET, Provenance, guessed_axes, problem_sets, provenance
from minrl.analysis.measures.endpoints import Endpoint
from minrl.analysis.measures.evaluation_words import OF_PROBLEMS, counts_problems, counts_training, sets_evaluation
from minrl.analysis.measures.headlines import Meaning, direction, is_accuracy, meaning
from minrl.analysis.measures.histories import CLOSE, Histories, full_key
from minrl.analysis.measures.metric_words import words_of
from minrl.analysis.measures.shared_steps import Measurement
from minrl.analysis.runs import MARK, drafts
from minrl.analysis.runs.frames import as_written
from minrl.analysis.runs.slices import averaged_axes
from minrl.analysis.runs.stores.points import matches
from minrl.analysis.statistics.means import LEAST
from minrl.core import keys
from minrl.core.values import few

MEASURE, PROBLEMS, STEPS = "same measure", "same problems", "same steps"
READING = "one reading of the files"
ONE_VALUE, ALL_RUNS = "one value for each run", "every run accounted for"
TOO_FEW_EVALUATIONS = "too few evaluations"
_ACCEPT = "or add --accept-differences"
_HELD_OUT_PROBLEMS = ("task.name", "task.params.eval*", "task.params.*heldout*", "evaluation.tuning")


class State(StrEnum):
    """accepted: it fails, and the user has accepted that."""

    holds = "holds"
    fails = "fails"
    unknown = "cannot be checked"
    accepted = "accepted"


@dataclass(frozen=True)
class Condition:
    """reason: why it does not hold. remedy: what to do if it fails. mark: both in a few words, for a row of a table."""

    name: str
    state: State = State.holds
    reason: str = ""
    remedy: str = ""
    mark: str = ""

    def __str__(self) -> str:
        return f"{self.reason}: {self.remedy}" if self.state is State.fails else self.reason

    def accepting(self) -> Condition:
        return replace(self, state=State.accepted) if self.remedy.endswith(_ACCEPT) else self


@dataclass(frozen=True)
class Compared:
    """The runs behind a difference.

    names, sides: the variants, and the ids of the used runs, of `of` and of `against`. groups: the runs that are
    subtracted from each other. measurements: at equal steps, those of the complete runs.
    """

    histories: Histories
    endpoint: Endpoint
    names: tuple[str, str]
    sides: tuple[Sequence[str], Sequence[str]]
    groups: Sequence[Sequence[str]]
    measurements: Mapping[str, Measurement]

    @property
    def metrics(self) -> list[str]:
        return [full_key(part.key, self.histories.runs.logged) for part in self.endpoint.each_part]

    @property
    def is_held_out(self) -> bool:
        """Whether it is a score, and not known to be one of training."""
        of_training = (Meaning.training_accuracy, Meaning.mean_reward, Meaning.other_accuracy)
        return bool(direction(self.endpoint)) and meaning(self.endpoint.key) not in of_training

    def known(self, side: int) -> list[Provenance]:
        found = provenance(self.histories.runs)
        return [found[run] for run in self.sides[side] if run in found]

    def curves(self, key: str) -> dict[str, list[float]]:
        """All values of this metric, for each used run that has any."""
        rows = dict(zip(self.histories.run_ids, self.histories.logged(key, whole=True).values, strict=True))
        return {run: own for side in self.sides for run in side if (own := rows[run][~np.isnan(rows[run])].tolist())}

    def both(self, of: Iterable[object], against: Iterable[object]) -> str:
        """``new: 30, old: 200``."""
        values = (few([*map(str, dict.fromkeys(each))], 3) for each in (of, against))
        return "; ".join(f"{name}: {text}" for name, text in zip(self.names, values, strict=True))

    def differing(self, is_chosen: Callable[[str], bool]) -> str | None:
        """The first of the chosen settings that both sides record, with other values: ``shots (new: 5; old: 0)``."""
        sides = self.known(0), self.known(1)
        are_minrls = all(each.is_minrls for side in sides for each in side)
        for name in filter(is_chosen, dict.fromkeys(name for side in sides for each in side for name in each.settings)):
            absent = NOT_SET if are_minrls and name.startswith("task.params.") else ""
            of, against = (sorted({each.settings.get(name, absent) for each in side} - {""}) for side in sides)
            # A value that every run has for itself, such as the path of its checkpoint, only names the run.
            is_own = len({*of, *against}) == len(sides[0]) + len(sides[1]) > 2
            is_own |= bool(words_of(name) & {"checkpoint", "ckpt"}) and any("/" in it for it in (*of, *against))
            if of and against and not is_own and {*map(_plain, of)} != {*map(_plain, against)}:
                return f"{name} ({self.both(of, against)})"
        return None

    def differing_numbers(self, names: Iterable[str]) -> str | None:
        """The same for settings that a table has as columns of numbers, and that are therefore read as metrics."""
        for name in (name for name in names if name not in self.metrics):
            last = {run: f"{values[-1]:g}" for run, values in self.curves(name).items()}
            if any(len({last[run] for run in group if run in last}) > 1 for group in self.groups):
                return f"{name} ({self.both(*([last[run] for run in side if run in last] for side in self.sides))})"
        return None

    @property
    def are_planned(self) -> bool:
        """Whether all runs are trials. Their sweep files then vary every setting in which they may differ."""
        return all(each.is_planned for side in (0, 1) for each in self.known(side))

    @property
    def are_minrls(self) -> bool:
        return all(each.is_minrls for side in (0, 1) for each in self.known(side))


def _plain(value: str) -> str:
    """A setting without its letter case. Of an absolute path, only the end is the same on other machines."""
    return "/".join(value.casefold().split("/")[-2 if value.startswith("/") else 0 :])


def no_draft(runs: Compared) -> list[Condition]:
    """Only a draft has this condition, and fails it: its files allow another reading."""
    asked = drafts.questions([runs.histories.runs])
    return [
        Condition(READING, State.fails, "the reading of the files is a draft", "check it", "draft") for _ in asked[:1]
    ]


def same_measure(runs: Compared) -> Condition:
    """The same definition and unit. Both sides have one metric, and so one direction."""

    def defines(name: str) -> bool:
        if not runs.are_minrls:
            return runs.is_held_out and not _is_of_problems(name) and not counts_training(name)
        if name.startswith("evaluation.t"):
            return runs.is_held_out and name != "evaluation.tuning"
        return any(map(correctness.is_score, runs.metrics)) and name.startswith(correctness.REWARD)

    numbers = [name for name in runs.histories.runs.logged if runs.is_held_out and sets_evaluation(name)]
    if setting := runs.differing(defines) or runs.differing_numbers(numbers):
        reason = f"the runs were measured with another {setting}"
        return Condition(MEASURE, State.fails, reason, f"measure both alike, {_ACCEPT}", "measured differently")
    if mixed := next(filter(None, (_mixed_units(runs, key) for key in runs.metrics)), None):
        return Condition(MEASURE, State.fails, mixed, f"write all in one unit, {_ACCEPT}", "other unit")
    if runs.are_minrls:
        return _same_correctness(runs) if direction(runs.endpoint) else Condition(MEASURE)
    of, against = ([it.logged_as.get(key, key) for it in runs.known(side) for key in runs.metrics] for side in (0, 1))
    if of and against and {*of} != {*against}:
        return Condition(MEASURE, State.unknown, f"the metric was logged under other names ({runs.both(of, against)})")
    return Condition(MEASURE, State.unknown, "the files do not define the metric")


def _same_correctness(runs: Compared) -> Condition:
    """Both sides count the same responses as correct, whatever rewards they are trained on."""
    with_acc = runs.curves(correctness.ACC_METRIC) if correctness.ACC_METRIC in runs.histories.runs.logged else {}
    known = provenance(runs.histories.runs)
    of, against = (
        sorted({correctness.decider(known[run].settings, run in with_acc) for run in side if run in known})
        for side in runs.sides
    )
    if not of or not against:
        return Condition(MEASURE)
    setting = (
        f"{correctness.BY} ({runs.both(of, against)})"
        if of != against
        else runs.differing(lambda name: any(name.startswith(correctness.defining(by)) for by in of))
    )
    if setting:
        reason = f"the runs count other responses as correct, because of {setting}"
        remedy = f"train all with the same {correctness.BY}=FUNCTION and {correctness.FROM}, {_ACCEPT}"
        return Condition(MEASURE, State.fails, reason, remedy, "measured differently")
    unsure = [start for by in of for start in correctness.perhaps_defining(by)]
    if setting := runs.differing(lambda name: name != correctness.WEIGHTS and name.startswith((*unsure,))):
        return Condition(MEASURE, State.unknown, f"{setting} may change {of[0]}, which decides what is correct")
    return Condition(MEASURE)


def _mixed_units(runs: Compared, key: str) -> str | None:
    """Shares next to percentages. A score other than an accuracy may pass 1, so it must be many times as large."""
    tops = {run: max(map(abs, values)) for run, values in runs.curves(key).items()}
    low, high = ([run for run, top in tops.items() if a < top <= b] for a, b in ((0, 1), (1, 100)))
    if not low or not high or words_of(key) & {"kl", "loss", "length", "entropy", "norm", "tokens", "time", "ratio"}:
        return None
    factor = np.median([tops[run] for run in high]) / np.median([tops[run] for run in low])
    are_sides = all({*low}.isdisjoint(side) or {*high}.isdisjoint(side) for side in runs.sides)
    if factor < (1 if are_sides and (runs.endpoint.is_share or is_accuracy(meaning(key))) else 20):
        return None
    ranges = ([f"{tops[run]:.3g}" for run in side if run in tops] for side in runs.sides)
    return f"some values look like shares, and others like percentages ({runs.both(*ranges)})"


def same_problems(runs: Compared) -> Condition:
    """Shown by the ids of the problems, or by the settings of minrl's trainer. Their number can only disprove it."""

    def failure(evidence: str) -> Condition:
        reason = f"the runs were evaluated on different problems: {evidence}"
        return Condition(PROBLEMS, State.fails, reason, f"evaluate all on the same ones, {_ACCEPT}", "other problems")

    have_ids = False
    for key in runs.metrics:
        sets = {run: _sets_of(runs, key, run) for side in runs.sides for run in side}
        if any(len({sets[run] for run in group} - {frozenset()}) > 1 for group in runs.groups):
            sizes = ([each.partition(":")[0] for run in side for each in sorted(sets[run])] for side in runs.sides)
            return failure(f"results for other ids, or empty ones ({runs.both(*sizes)} problems)")
        have_ids = all(sets.values())
    if not direction(runs.endpoint):
        return Condition(PROBLEMS) if have_ids or runs.are_minrls else _NO_IDS
    if not runs.is_held_out and _choose_own_problems(runs):
        reason = "a step function chose the problems behind this training score"
        return Condition(PROBLEMS, State.fails, reason, f"compare held-out accuracy, {_ACCEPT}", "other problems")
    if evidence := _other_counts(runs) or runs.differing(lambda name: _chooses_problems(runs, name)):
        return failure(evidence)
    if runs.are_minrls and (setting := runs.differing(lambda name: name.startswith("task.params."))):
        return Condition(PROBLEMS, State.unknown, f"{setting} may change the held-out problems")
    return Condition(PROBLEMS) if have_ids or runs.are_minrls else _NO_IDS


_NO_IDS = Condition(PROBLEMS, State.unknown, "the files do not name the problems")


def _choose_own_problems(runs: Compared) -> bool:
    key = keys.GROUP_OTHER_PROBLEMS
    return key in runs.histories.runs.logged and any(map(any, runs.curves(key).values()))


def _sets_of(runs: Compared, key: str, run: str) -> frozenset[str]:
    """The sets of problems at the compared steps, or else the last one."""
    by_step = problem_sets(runs.histories.runs, key).get(run, {})
    steps = [int(step) for step in runs.measurements[run].steps if step in by_step] if run in runs.measurements else []
    return frozenset(by_step[step] for step in steps or sorted(by_step)[-1:])


def _is_of_problems(setting: str) -> bool:
    return bool(words_of(setting) & OF_PROBLEMS) or counts_problems(setting)


def _chooses_problems(runs: Compared, name: str) -> bool:
    if not runs.are_minrls:
        return runs.is_held_out and _is_of_problems(name)
    if name == "heldout":
        return runs.endpoint.key.startswith("val/")
    if runs.is_held_out and runs.are_planned:
        return matches(name, _HELD_OUT_PROBLEMS)
    return matches(name, ("task.name", "task.params.*"))


def _other_counts(runs: Compared) -> str | None:
    logged, section = runs.histories.runs.logged, runs.endpoint.key.partition("/")[0]
    names = [keys.final(keys.VAL_ALL, keys.PROBLEMS)] if runs.endpoint.key.startswith(keys.AFTER_TRAINING) else []
    if runs.is_held_out and not runs.are_planned and section not in ("final", "averaged"):
        names += [name for name in logged if counts_problems(name) and not name.startswith(keys.AFTER_TRAINING)]
    return runs.differing_numbers(names)


def same_steps(runs: Compared) -> Condition:
    """The values are from the same steps, unless a sweep file has planned different lengths."""
    if runs.are_planned and not runs.histories.is_custom.any() and len({*runs.histories.length}) > 1:
        return Condition(STEPS)
    steps = {run: each.steps for run, each in runs.measurements.items() if not run.endswith(MARK)}
    for group in runs.groups:
        middles = [steps[run].mean() for run in group if run in steps]
        if middles and np.ptp(middles) > CLOSE * max(middles):
            spans = ([_span(steps[run]) for run in side if run in group and run in steps] for side in runs.sides)
            reason = f"the runs were evaluated at different steps ({runs.both(*spans)})"
            return Condition(STEPS, State.fails, reason, f"evaluate all at the same step, {_ACCEPT}", "other steps")
    if not runs.are_planned and max(runs.histories.length) <= 1:
        numbers = [name for name in runs.histories.runs.logged if counts_training(name)]
        if length := runs.differing(counts_training) or runs.differing_numbers(numbers):
            reason = f"the runs were evaluated after different {length}"
            return Condition(STEPS, State.fails, reason, f"train all equally long, {_ACCEPT}", "other steps")
        return Condition(STEPS, State.unknown, "the files have no steps")
    return Condition(STEPS)


def _span(steps: Iterable[float]) -> str:
    return " to ".join(f"{step:.0f}" for step in dict.fromkeys((min(steps), max(steps))))


def too_sparse(reason: str, remedy: str) -> Condition:
    """At another budget than steps, the values are between evaluations that are too far apart."""
    return Condition(STEPS, State.fails, reason, remedy, TOO_FEW_EVALUATIONS)


def one_value_each(runs: Compared) -> Condition:
    """No value is a mean of several results of one run, and no run counts twice."""
    pool = runs.histories.runs
    for axis in (axis for axis in guessed_axes(pool) if axis in pool.axes):
        table = pool.runs[pool.runs["run_id"].isin([*runs.sides[0], *runs.sides[1]])]
        if values := [*map(as_written, averaged_axes(replace(pool, runs=table)).get(axis, ()))]:
            reason = f"each seed has several values, for {axis} = {few(values, 4)}"
            remedy = f"choose one with --at {axis}={values[-1]}, or ask for their mean with --axis {axis}"
            return Condition(ONE_VALUE, State.fails, reason, remedy, f"several of {axis}")
    for side, name in enumerate(runs.names):
        if runs.is_held_out and any(each.is_averaged for each in runs.known(side)):
            reason = f"runs of {name} have several different results at one step"
            return Condition(ONE_VALUE, State.fails, reason, f"keep one row for each, {_ACCEPT}", "several values")
        curves = runs.curves(runs.metrics[0])
        varied = [tuple(curves[run]) for run in runs.sides[side] if len({*curves.get(run, ())}) >= _VARIED]
        if not runs.are_planned and len({*varied}) < len(varied):
            reason = f"runs of {name} have identical curves, so they may be copies of one run"
            return Condition(ONE_VALUE, State.fails, reason, f"check that the seed is used, {_ACCEPT}", "copies")
    return _of_values(runs) if runs.measurements and not runs.are_planned else Condition(ONE_VALUE)


def _of_values(runs: Compared) -> Condition:
    """Values that are no results of different runs."""
    sides = [
        [runs.measurements[run].value for run in side if run in runs.measurements and not run.endswith(MARK)]
        for side in runs.sides
    ]
    values = [*sides[0], *sides[1]]
    if (
        direction(runs.endpoint)
        and -1 in values
        and all(it == -1 or it > 0 for it in values)
        and max(values) > 0
        and "reward" not in runs.endpoint.key
    ):
        reason = "a run has the value -1, which may stand for a missing result"
        return Condition(ONE_VALUE, State.fails, reason, f"leave its cell empty, {_ACCEPT}", "a value of -1")
    if all(len(side) >= LEAST and len({*side}) == 1 for side in sides):
        reason = "all runs of each side have the same value, so they may be copies, or the evaluation may be broken"
        return Condition(ONE_VALUE, State.fails, reason, f"check that the seed is used, {_ACCEPT}", "copies")
    return Condition(ONE_VALUE)


_VARIED = 8  # different values of a curve; fewer may agree by chance


def not_positive() -> Condition:
    """A ratio is asked for, and a run has no logarithm."""
    reason = "a run has a value that is not above 0, so there is no ratio"
    return Condition(ONE_VALUE, State.fails, reason, "compare the difference instead", "no ratio")


def all_runs(is_counted: bool, flaws: Sequence[str] = ()) -> Condition:
    """Every run is used or named (`accounts`). Only a plan or a count shows that none is missing without a trace.

    flaws: the runs that must be in the test, and are not. Only the gate has such runs.
    """
    if flaws:
        return Condition(ALL_RUNS, State.fails, "; ".join(flaws), "find out why", "runs not complete")
    return (
        Condition(ALL_RUNS)
        if is_counted
        else Condition(ALL_RUNS, State.unknown, "the files do not list the planned runs")
    )


def failing(conditions: Iterable[Condition]) -> Condition | None:
    """The first condition that fails."""
    return next((each for each in conditions if each.state is State.fails), None)


def unchecked(conditions: Iterable[Condition]) -> str:
    """The conditions that cannot be checked, each with its reason; "" if there are none."""
    return "; ".join(f"{each.name} ({each.reason})" for each in conditions if each.state is State.unknown)
