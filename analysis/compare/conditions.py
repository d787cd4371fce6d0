"""What must hold before two variants are compared.

Each condition holds, fails, or cannot be checked because the files do not record it. A comparison carries all five. If
one fails, it has no interval, no star and no verdict, and the gate does not pass. Trials have two more, which keep
the interval if they fail. `same_measure`, `same_problems`, `same_origin` and `same_training` have their own modules.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum

import numpy as np

from minrl.analysis.compare.compared_runs import ComparedRuns
from minrl.analysis.compare.provenance import Provenance, read_provenance
from minrl.analysis.measures.evaluation_settings import EVALUATED_MODEL, is_model_setting, is_training_length
from minrl.analysis.measures.headlines import infer_better_direction
from minrl.analysis.measures.histories import STEP_TOLERANCE
from minrl.analysis.measures.metric_aliases import split_into_word_set
from minrl.analysis.measures.name_words import BASELINE_WORDS, FINAL_WORDS, UNTRAINED_WORDS, is_method_name
from minrl.analysis.runs import UNTRAINED_SUFFIX, drafts
from minrl.analysis.runs.contents import is_standard_setting
from minrl.analysis.runs.frames import format_setting_value
from minrl.analysis.runs.slices import find_averaged_axes
from minrl.analysis.statistics.means import MIN_UNITS
from minrl.core.values import join_truncated

SAME_MEASURE, SAME_PROBLEMS, SAME_STEPS = "same measure", "same problems", "same steps"
SAME_SETTINGS, SAME_ORIGIN, SAME_TRAINING = "same settings", "same origin", "same training"
UNAMBIGUOUS_IMPORT = "one reading of the files"
ONE_VALUE, ALL_RUNS = "one value for each run", "every run accounted for"
TOO_FEW_EVALUATIONS = "too few evaluations"
_OR_ACCEPT = ", or add --accept-differences"
_START_MODEL = ("model_name_or_path", "model.path")  # detection renames the first to the second
_PUBLIC_MODEL = re.compile(r"\d[bm](?![a-z\d])|qwen|llama|gemma|mistral|smollm|olmo|phi-|gpt|base", re.IGNORECASE)
_START_WORDS = BASELINE_WORDS | {"sft"}  # in the name of a variant that is the model before training
# Words in the path of a model that training has saved.
_CHECKPOINT_WORDS = frozenset(
    (
        "checkpoint",
        "checkpoints",
        "ckpt",
        "ckpts",
        "step",
        "final",
        "best",
        "merged",
        "adapter",
        "lora",
        "out",
        "output",
        "outputs",
        "run",
        "runs",
        "results",
        "saves",
    )
)
_MIN_DISTINCT_VALUES = 8  # curves with fewer different values may be equal by chance


class ConditionState(StrEnum):
    """Whether a condition holds. accepted: it fails, and the user has accepted that."""

    holds = "holds"
    fails = "fails"
    unknown = "cannot be checked"
    accepted = "accepted"


@dataclass(frozen=True)
class Condition:
    """One precondition of a comparison, with the result of its check.

    reason: why it does not hold. remedy: what to do if it fails. mark: both in a few words, for a row of a table.
    is_acceptable: --accept-differences applies to it. is_unrecorded: the reason is only that the files lack the facts.
    keeps_numbers: the difference and its interval are valid, but may have another cause than the variant.
    """

    name: str
    state: ConditionState = ConditionState.holds
    reason: str = ""
    remedy: str = ""
    mark: str = ""
    is_acceptable: bool = False
    is_unrecorded: bool = False
    keeps_numbers: bool = False

    def __str__(self) -> str:
        return f"{self.reason}: {self.remedy}" if self.state is ConditionState.fails else self.reason

    def accepting(self) -> Condition:
        """The state with --accept-differences."""
        return replace(self, state=ConditionState.accepted) if self.is_acceptable else self


def make_acceptable_failure(name: str, reason: str, remedy: str, mark: str) -> Condition:
    """A failed condition that the user may intend, and can override with --accept-differences."""
    return Condition(name, ConditionState.fails, reason, remedy + _OR_ACCEPT, mark, is_acceptable=True)


def make_settings_failure(settings: list[str]) -> Condition:
    """The failed condition for views that still show runs which `minrl compare` rejects for these settings."""
    reason = f"the runs also differ in {join_truncated(settings, 3)}"
    return make_acceptable_failure(SAME_SETTINGS, reason, "compare runs that differ in nothing else", "other settings")


def make_origin_failure(
    runs: ComparedRuns, reason: str, how: str = " with --retrain", name: str = SAME_ORIGIN
) -> Condition:
    """The failed condition if something besides the variant has changed between runs.

    A sweep's folder has the remedies. So --accept-differences applies only to archives, stores and several sweeps.
    """
    pool = runs.histories.runs
    sources = pool.pooled_from or (pool,)
    remedy, mark = f"run the sweep{how}", name.replace("same", "other")
    failure = make_acceptable_failure(name, reason, remedy, mark)
    if len(sources) == 1 and sources[0].folders:
        failure = Condition(name, ConditionState.fails, reason, remedy, mark)
    return replace(failure, keeps_numbers=True)


def check_not_draft(runs: ComparedRuns, names_metric: bool) -> list[Condition]:
    """A failed condition if the import is a draft, whose files are ambiguous; otherwise an empty list."""
    if not drafts.list_open_questions([runs.histories.runs], names_metric, of_axes=False):
        return []
    advice = "answer the draft's question, or add --accept-draft"
    return [Condition(UNAMBIGUOUS_IMPORT, ConditionState.fails, "the reading of the files is a draft", advice, "draft")]


def check_same_steps(runs: ComparedRuns) -> Condition:
    """Checks that the values are from the same steps, unless a sweep file has planned different lengths."""
    if runs.are_planned and len(set(runs.histories.length)) > 1 and _has_planned_lengths(runs):
        return Condition(SAME_STEPS)
    steps = {
        run: measurement.steps for run, measurement in runs.measurements.items() if not run.endswith(UNTRAINED_SUFFIX)
    }
    for group in runs.groups:
        if len({steps[run].tobytes() for run in group if run in steps}) < 2:
            continue
        mean_steps = [steps[run].mean() for run in group if run in steps]
        if np.ptp(mean_steps) > STEP_TOLERANCE * max(mean_steps):
            spans = (
                [_format_step_range(steps[run]) for run in side if run in group and run in steps] for side in runs.sides
            )
            reason = f"the runs were evaluated at different steps ({runs.format_by_side(*spans)})"
            return make_acceptable_failure(SAME_STEPS, reason, "evaluate all at the same step", "other steps")
    if not runs.are_planned and max(runs.histories.length) <= 1:
        pool = runs.histories.runs
        # Numbers in a column such as ``ckpt`` are steps.
        columns = [name for name in pool.logged if is_training_length(name) or is_model_setting(name)]
        length = runs.describe_setting_mismatch(is_training_length) or runs.describe_numeric_mismatch(columns)
        if length and pool.declared.base not in runs.all_variants:
            reason = f"the runs were evaluated after different {length}"
            return make_acceptable_failure(SAME_STEPS, reason, "train all equally long", "other steps")
        return Condition(SAME_STEPS, ConditionState.unknown, "the files have no steps", is_unrecorded=True)
    return Condition(SAME_STEPS)


def _has_planned_lengths(runs: ComparedRuns) -> bool:
    """Whether settings give the different lengths. For a custom trainer, a value such as ``max_steps`` must differ."""
    if not runs.histories.sets_own_length.any():
        return True
    pool = runs.histories.runs
    for name in map(str, pool.runs.columns):
        if not is_standard_setting(name) and is_training_length(name.rpartition(".")[2].removeprefix("max_")):
            by_run = dict(zip(pool.read_column("run_id"), pool.read_column(name), strict=True))
            of, against = ({by_run[run] for run in side} for side in runs.sides)
            if of != against:
                return True
    return False


def _format_step_range(steps: Iterable[float]) -> str:
    return " to ".join(f"{step:.0f}" for step in dict.fromkeys((min(steps), max(steps))))


def make_sparse_eval_failure(reason: str, remedy: str) -> Condition:
    """The failed condition if values at a budget would be interpolated between distant evaluations."""
    return Condition(SAME_STEPS, ConditionState.fails, reason, remedy, TOO_FEW_EVALUATIONS)


def check_one_value_per_run(runs: ComparedRuns) -> Condition:
    """Checks that no value is a mean of several results of one run, and that no run counts twice."""
    return merge_failed_conditions(_find_repeated_or_odd_values(runs)) or Condition(ONE_VALUE)


def _find_repeated_or_odd_values(runs: ComparedRuns) -> Iterator[Condition]:
    pool = runs.histories.runs
    for axis in pool.declared.guessed_axes:
        if axis in pool.axes:
            table = pool.runs[pool.runs["run_id"].isin([*runs.sides[0], *runs.sides[1]])]
            if values := list(map(format_setting_value, find_averaged_axes(replace(pool, runs=table)).get(axis, ()))):
                reason = f"each seed has several values, for {axis} = {join_truncated(values, 4)}"
                remedy = f"choose one with --at {axis}={values[-1]}, or ask for their mean with --axis {axis}"
                yield Condition(ONE_VALUE, ConditionState.fails, reason, remedy, f"several of {axis}")
    for side, name in enumerate(runs.names):
        if runs.is_held_out and any(recorded.is_averaged for recorded in runs.provenances(side)):
            reason = f"runs of {name} have several different results at one step"
            yield make_acceptable_failure(ONE_VALUE, reason, "keep one row for each", "several values")
        curves = {} if runs.are_planned else runs.curves(runs.metrics[0])
        varied = [
            tuple(curves[run]) for run in runs.sides[side] if len(set(curves.get(run, ()))) >= _MIN_DISTINCT_VALUES
        ]
        if len(set(varied)) < len(varied):
            reason = f"runs of {name} have identical curves, so they may be copies of one run"
            yield make_acceptable_failure(ONE_VALUE, reason, "check that the seed is used", "copies")
    if one_model := _describe_reused_checkpoint(runs):
        yield make_acceptable_failure(ONE_VALUE, one_model, "train a model for each seed", "one model")
    if runs.measurements and not runs.are_planned:
        yield from _find_implausible_values(runs)


def _describe_reused_checkpoint(runs: ComparedRuns) -> str | None:
    """The reason, if several seeds of a variant are evaluations of one trained model.

    A model that both sides name is their base model, or else the study is not about training.
    """
    if runs.are_planned:
        return None
    of, against = (
        [_describe_checkpoint(recorded, runs, side) for recorded in runs.provenances(side)] for side in (0, 1)
    )
    if not set(of).isdisjoint(against):
        return None
    seeds = dict(zip(runs.histories.runs.runs["run_id"], runs.histories.runs.runs["seed"], strict=True))
    for side, name in enumerate(runs.names):
        seeds_by_model: dict[str, set[int]] = {}
        for run in runs.sides[side]:
            if not run.endswith(UNTRAINED_SUFFIX):
                model = _describe_checkpoint(read_provenance(runs.histories.runs)[run], runs, side)
                seeds_by_model.setdefault(model, set()).add(seeds[run])
        for model, model_seeds in seeds_by_model.items():
            if model and len(model_seeds) > 1:
                return f"{len(model_seeds)} seeds of {name} evaluate one model ({model}), so only their sampling varies"
    return None


def is_start_model(setting: str, value: str, variants: Sequence[str]) -> bool:
    """Whether the setting can name the model before training, and its value is a public model and no trained one."""
    if not setting.endswith(_START_MODEL) or value.rstrip("/").rpartition("/")[2] in variants:
        return False
    return _is_public_model(value)


def _is_public_model(value: str) -> bool:
    words = split_into_word_set(value) - UNTRAINED_WORDS - {"sft"}
    return bool(_PUBLIC_MODEL.search(value)) and not words & _CHECKPOINT_WORDS and not any(map(is_method_name, words))


def _describe_checkpoint(run: Provenance, runs: ComparedRuns, side: int) -> str:
    """The settings that name the evaluated model, unless it is the untrained one, which has no seeds of training.

    A column ``model`` may only name a base model, such as ``org/7b``.
    """
    if model := run.settings.get(EVALUATED_MODEL):
        own, other = (split_into_word_set(" ".join(runs.variants[index])) for index in (side, 1 - side))
        is_untrained = bool(own & _START_WORDS) and own - other <= {*_START_WORDS, "model"}
        return "" if is_untrained and _is_public_model(model) else model
    if not runs.are_evaluations:
        return ""
    model_settings = {
        name: value
        for name, value in run.settings.items()
        if is_model_setting(name)
        and value.lower() not in ("best", *FINAL_WORDS)
        and not is_start_model(name, value, runs.all_variants)
    }
    paths = {name: value for name, value in model_settings.items() if name.lower() != "model" or value.count("/") > 1}
    return ", ".join(f"{name} {value}" for name, value in sorted(paths.items()))


def _find_implausible_values(runs: ComparedRuns) -> Iterator[Condition]:
    """Fails for -1 as a placeholder of a missing result, and if all runs of each side have the same value."""
    sides = [
        [
            runs.measurements[run].value
            for run in side
            if run in runs.measurements and not run.endswith(UNTRAINED_SUFFIX)
        ]
        for side in runs.sides
    ]
    values = [*sides[0], *sides[1]]
    if (
        infer_better_direction(runs.endpoint)
        and -1 in values
        and all(value == -1 or value > 0 for value in values)
        and max(values) > 0
        and "reward" not in runs.endpoint.key
    ):
        reason = "a run has the value -1, which may stand for a missing result"
        yield make_acceptable_failure(ONE_VALUE, reason, "leave its cell empty", "a value of -1")
    if all(len(side) >= MIN_UNITS and len(set(side)) == 1 for side in sides):
        reason = "all runs of each side have the same value, so they may be copies, or the evaluation may be broken"
        yield make_acceptable_failure(ONE_VALUE, reason, "check that the seed is used", "copies")


def make_non_positive_failure() -> Condition:
    """The failed condition if the endpoint is a ratio, and a run's value has no logarithm."""
    reason = "a run has a value that is not above 0, so there is no ratio"
    return Condition(ONE_VALUE, ConditionState.fails, reason, "compare the difference instead", "no ratio")


def check_all_runs_present(is_counted: bool, flaws: Sequence[str] = ()) -> Condition:
    """Checks that every run is used or reported. Only a plan or a count shows that none is missing.

    flaws: the runs that must be in the test, and are not. Only the gate has such runs.
    """
    if flaws:
        return Condition(ALL_RUNS, ConditionState.fails, "; ".join(flaws), "find out why", "runs not complete")
    if not is_counted:
        return Condition(ALL_RUNS, ConditionState.unknown, "the files do not list the planned runs", is_unrecorded=True)
    return Condition(ALL_RUNS)


def merge_failed_conditions(conditions: Iterable[Condition]) -> Condition | None:
    """All conditions that fail, as one with every reason and remedy. It has the name of the first."""
    failed = [condition for condition in conditions if condition.state is ConditionState.fails]
    if len(failed) < 2:
        return next(iter(failed), None)
    reason = "; and ".join(dict.fromkeys(condition.reason for condition in failed))
    remedy = "; ".join(dict.fromkeys(condition.remedy.removesuffix(_OR_ACCEPT) for condition in failed))
    mark = ", ".join(dict.fromkeys(condition.mark for condition in failed))
    merged = Condition(failed[0].name, ConditionState.fails, reason, remedy, mark)
    if all(condition.is_acceptable for condition in failed):
        merged = make_acceptable_failure(failed[0].name, reason, remedy, mark)
    return replace(merged, keeps_numbers=all(condition.keeps_numbers for condition in failed))


def describe_unchecked(conditions: Iterable[Condition]) -> str:
    """The conditions that cannot be checked, each with its reason; "" if there are none."""
    return "; ".join(
        f"{condition.name} ({condition.reason})"
        for condition in conditions
        if condition.state is ConditionState.unknown
    )
