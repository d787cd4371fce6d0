"""What must hold before two variants are compared.

Each condition holds, fails, or cannot be checked because the files do not record it. A comparison carries all five. If
one fails, it has no interval, no star and no verdict, and the gate does not pass.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import cached_property

import numpy as np

from minrl.analysis.compare.provenance import NOT_SET, Provenance, guessed_axes, problem_sets, provenance
from minrl.analysis.measures.benchmarks import MEAN_OF_SETS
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
_VARIED = 8  # curves with fewer different values may be equal by chance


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
        """The state with --accept-differences, which only applies if the remedy offers it."""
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

    @cached_property
    def metrics(self) -> list[str]:
        return [full_key(part.key, self.histories.runs.logged) for part in self.endpoint.each_part]

    @cached_property
    def is_held_out(self) -> bool:
        """Whether it is a score, and not known to be one of training."""
        of_training = (Meaning.training_accuracy, Meaning.mean_reward, Meaning.other_accuracy)
        return bool(direction(self.endpoint)) and meaning(self.endpoint.key) not in of_training

    def provenances(self, side: int) -> list[Provenance]:
        """side: 0 for `of`, 1 for `against`."""
        by_run = provenance(self.histories.runs)
        return [by_run[run] for run in self.sides[side] if run in by_run]

    def curves(self, key: str) -> dict[str, list[float]]:
        """All values of this metric, for each used run that has any."""
        rows = dict(zip(self.histories.run_ids, self.histories.logged(key, whole=True).values, strict=True))
        by_run = {run: rows[run][~np.isnan(rows[run])].tolist() for side in self.sides for run in side}
        return {run: values for run, values in by_run.items() if values}

    def both(self, of: Iterable[object], against: Iterable[object]) -> str:
        """The values of both sides as text: ``new: 30; old: 200``."""
        values = (few([*map(str, dict.fromkeys(each))], 3) for each in (of, against))
        return "; ".join(f"{name}: {text}" for name, text in zip(self.names, values, strict=True))

    def differing(self, is_chosen: Callable[[str], bool]) -> str | None:
        """The first of the chosen settings that both sides record, with other values: ``shots (new: 5; old: 0)``."""
        sides = self.provenances(0), self.provenances(1)
        for name in filter(is_chosen, self._varying_settings):
            absent = NOT_SET if self.are_minrls and name.startswith("task.params.") else ""
            of, against = (sorted({each.settings.get(name, absent) for each in side} - {""}) for side in sides)
            # A value that differs for every run, such as the path of its checkpoint, is a name and not a setting.
            is_name = len({*of, *against}) == len(sides[0]) + len(sides[1]) > 2
            is_name |= bool(words_of(name) & {"checkpoint", "ckpt"}) and any("/" in it for it in (*of, *against))
            if of and against and not is_name and {*map(_normalised, of)} != {*map(_normalised, against)}:
                return f"{name} ({self.both(of, against)})"
        return None

    @cached_property
    def _varying_settings(self) -> list[str]:
        """The settings that do not have one value in all runs."""
        recorded = [each.settings for side in (0, 1) for each in self.provenances(side)]
        names = dict.fromkeys(name for settings in recorded for name in settings)
        return [name for name in names if len({settings.get(name) for settings in recorded}) > 1]

    def differing_numbers(self, names: Iterable[str]) -> str | None:
        """Like `differing`, for settings that were imported as metrics because their columns hold numbers."""
        for name in (name for name in names if name not in self.metrics):
            last = {run: f"{values[-1]:g}" for run, values in self.curves(name).items()}
            if any(len({last[run] for run in group if run in last}) > 1 for group in self.groups):
                return f"{name} ({self.both(*([last[run] for run in side if run in last] for side in self.sides))})"
        return None

    @cached_property
    def are_planned(self) -> bool:
        """Whether all runs are trials. Their sweep files then vary every setting in which they may differ."""
        return all(each.is_planned for side in (0, 1) for each in self.provenances(side))

    @cached_property
    def are_minrls(self) -> bool:
        return all(each.is_minrls for side in (0, 1) for each in self.provenances(side))


def _normalised(value: str) -> str:
    """A setting without its letter case. Of an absolute path, only the end is the same on other machines."""
    return "/".join(value.casefold().split("/")[-2 if value.startswith("/") else 0 :])


def no_draft(runs: Compared) -> list[Condition]:
    """Only a draft has this condition, and fails it: its files allow another reading."""
    if not drafts.questions([runs.histories.runs]):
        return []
    return [Condition(READING, State.fails, "the reading of the files is a draft", "check it", "draft")]


def same_measure(runs: Compared) -> Condition:
    """Both sides define the metric in the same way, and log it in the same unit."""

    def defines(name: str) -> bool:
        if not runs.are_minrls:
            return runs.is_held_out and not _is_of_problems(name) and not counts_training(name)
        if name.startswith("evaluation.t"):
            return runs.is_held_out and name != "evaluation.tuning"
        is_reward = any(key == keys.REWARD_MEAN or key.endswith(f"/{keys.SCORE}") for key in runs.metrics)
        return is_reward and name.startswith(_REWARD)

    numbers = [name for name in runs.histories.runs.logged if runs.is_held_out and sets_evaluation(name)]
    if setting := runs.differing(defines) or runs.differing_numbers(numbers):
        reason = f"the runs were measured with another {setting}"
        return Condition(MEASURE, State.fails, reason, f"measure both alike, {_ACCEPT}", "measured differently")
    if mixed := next(filter(None, (_mixed_units(runs, key) for key in runs.metrics)), None):
        return Condition(MEASURE, State.fails, mixed, f"write all in one unit, {_ACCEPT}", "other unit")
    if runs.are_minrls:
        return _same_correctness(runs) if direction(runs.endpoint) else Condition(MEASURE)
    sides = runs.provenances(0), runs.provenances(1)
    of, against = ([it.logged_as.get(key, key) for it in side for key in runs.metrics] for side in sides)
    if of and against and {*of} != {*against}:
        return Condition(MEASURE, State.unknown, f"the metric was logged under other names ({runs.both(of, against)})")
    return Condition(MEASURE, State.unknown, "the files do not define the metric")


# The settings that define a correct response in minrl's trainer, and the built-in values of `task.correct_by`.
_REWARD, _REWARD_WEIGHTS, _REWARD_PARAMS = "task.reward", "task.reward_weights", "task.reward_params"
_CORRECT_BY, _CORRECT_FROM = "task.correct_by", "task.correct_from"
_BY_SCORE, _BY_ACC = keys.SCORE, "acc"
_ACC_METRIC = keys.reward(keys.score_of(_BY_ACC))  # logged if a reward function returns `acc`


def _same_correctness(runs: Compared) -> Condition:
    """Both sides count the same responses as correct, whatever rewards they are trained on."""
    with_acc = runs.curves(_ACC_METRIC) if _ACC_METRIC in runs.histories.runs.logged else {}
    provenances = provenance(runs.histories.runs)
    of, against = (
        sorted({_correct_by(provenances[run].settings, run in with_acc) for run in side if run in provenances})
        for side in runs.sides
    )
    if not of or not against:
        return Condition(MEASURE)
    setting = (
        f"{_CORRECT_BY} ({runs.both(of, against)})"
        if of != against
        else runs.differing(lambda name: any(name.startswith(_defining(by)) for by in of))
    )
    if setting:
        reason = f"the runs count other responses as correct, because of {setting}"
        remedy = f"train all with the same {_CORRECT_BY}=FUNCTION and {_CORRECT_FROM}, {_ACCEPT}"
        return Condition(MEASURE, State.fails, reason, remedy, "measured differently")
    unsure = [start for by in of for start in _perhaps_defining(by)]
    if setting := runs.differing(lambda name: name != _REWARD_WEIGHTS and name.startswith((*unsure,))):
        return Condition(MEASURE, State.unknown, f"{setting} may change {of[0]}, which decides what is correct")
    return Condition(MEASURE)


def _correct_by(settings: Mapping[str, str], logs_acc: bool) -> str:
    """The value of `task.correct_by` that a run has in effect."""
    if settings.get(_REWARD, NOT_SET) == NOT_SET:
        return keys.BY_TASK
    named = settings.get(_CORRECT_BY, NOT_SET)
    return named if named != NOT_SET else _BY_ACC if logs_acc else _BY_SCORE


def _defining(correct_by: str) -> tuple[str, ...]:
    """The prefixes of the settings that change which responses are correct."""
    return {keys.BY_TASK: (), _BY_SCORE: (_CORRECT_FROM, _REWARD)}.get(correct_by, (_CORRECT_FROM,))


def _perhaps_defining(correct_by: str) -> tuple[str, ...]:
    """The prefixes of settings that may belong to the deciding reward function, or only to another one."""
    if correct_by in (keys.BY_TASK, _BY_SCORE):
        return ()
    return (_REWARD_PARAMS,) if ":" in correct_by else (_REWARD_PARAMS, _REWARD)


def _mixed_units(runs: Compared, key: str) -> str | None:
    """The reason, if some runs seem to log shares and others percentages.

    A score other than an accuracy can exceed 1, so its values must differ by a factor of 20.
    """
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
    """Both sides have the same problems. Their ids or minrl's settings can show this; equal counts cannot."""

    def failure(evidence: str) -> Condition:
        reason = f"the runs were evaluated on different problems: {evidence}"
        return Condition(PROBLEMS, State.fails, reason, f"evaluate all on the same ones, {_ACCEPT}", "other problems")

    have_ids = False
    for key in runs.metrics:
        sets = {run: _problem_sets_of(runs, key, run) for side in runs.sides for run in side}
        if any(len({sets[run] for run in group} - {frozenset()}) > 1 for group in runs.groups):
            sizes = ([each.partition(":")[0] for run in side for each in sorted(sets[run])] for side in runs.sides)
            return failure(f"results for other ids, or empty ones ({runs.both(*sizes)} problems)")
        have_ids = all(sets.values())
    if not direction(runs.endpoint):
        return Condition(PROBLEMS) if have_ids or runs.are_minrls else _NO_IDS
    if not runs.is_held_out and _step_chose_problems(runs):
        reason = "a step function chose the problems behind this training score"
        return Condition(PROBLEMS, State.fails, reason, f"compare held-out accuracy, {_ACCEPT}", "other problems")
    if evidence := _other_counts(runs) or runs.differing(lambda name: _chooses_problems(runs, name)):
        return failure(evidence)
    if runs.are_minrls and (setting := runs.differing(lambda name: name.startswith("task.params."))):
        return Condition(PROBLEMS, State.unknown, f"{setting} may change the held-out problems")
    return Condition(PROBLEMS) if have_ids or runs.are_minrls else _NO_IDS


_NO_IDS = Condition(PROBLEMS, State.unknown, "the files do not name the problems")


def _step_chose_problems(runs: Compared) -> bool:
    key = keys.GROUP_OTHER_PROBLEMS
    return key in runs.histories.runs.logged and any(map(any, runs.curves(key).values()))


def _problem_sets_of(runs: Compared, key: str, run: str) -> frozenset[str]:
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
    if name == MEAN_OF_SETS:
        return f"/{keys.VAL_ALL}/" in runs.endpoint.key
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
    """The failed condition if values at a budget would be interpolated between distant evaluations."""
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
        if runs.is_held_out and any(each.is_averaged for each in runs.provenances(side)):
            reason = f"runs of {name} have several different results at one step"
            return Condition(ONE_VALUE, State.fails, reason, f"keep one row for each, {_ACCEPT}", "several values")
        curves = runs.curves(runs.metrics[0])
        varied = [tuple(curves[run]) for run in runs.sides[side] if len({*curves.get(run, ())}) >= _VARIED]
        if not runs.are_planned and len({*varied}) < len(varied):
            reason = f"runs of {name} have identical curves, so they may be copies of one run"
            return Condition(ONE_VALUE, State.fails, reason, f"check that the seed is used, {_ACCEPT}", "copies")
    return _plausible_values(runs) if runs.measurements and not runs.are_planned else Condition(ONE_VALUE)


def _plausible_values(runs: Compared) -> Condition:
    """Fails for -1 as a placeholder of a missing result, and if all runs of each side have the same value."""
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


def not_positive() -> Condition:
    """The failed condition if the endpoint is a ratio, and a run's value has no logarithm."""
    reason = "a run has a value that is not above 0, so there is no ratio"
    return Condition(ONE_VALUE, State.fails, reason, "compare the difference instead", "no ratio")


def all_runs(is_counted: bool, flaws: Sequence[str] = ()) -> Condition:
    """Every run is used or named (`accounts`). Only a plan or a count shows that none is missing without a trace.

    flaws: the runs that must be in the test, and are not. Only the gate has such runs.
    """
    if flaws:
        return Condition(ALL_RUNS, State.fails, "; ".join(flaws), "find out why", "runs not complete")
    if not is_counted:
        return Condition(ALL_RUNS, State.unknown, "the files do not list the planned runs")
    return Condition(ALL_RUNS)


def failing(conditions: Iterable[Condition]) -> Condition | None:
    """The first condition that fails."""
    return next((each for each in conditions if each.state is State.fails), None)


def unchecked(conditions: Iterable[Condition]) -> str:
    """The conditions that cannot be checked, each with its reason; "" if there are none."""
    return "; ".join(f"{each.name} ({each.reason})" for each in conditions if each.state is State.unknown)
