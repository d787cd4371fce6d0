"""What the settings of a named evaluation mean for a trial."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from minrl.config import TaskConfig, TrialConfig
from minrl.config.compose import apply_overrides, flatten_override, override_key
from minrl.config.measurement import SAMPLING_PARAMETERS
from minrl.config.schema import REWARD_SETTINGS
from minrl.core.errors import ConfigError
from minrl.records.evaluation import CHECKER_PARAMS, Evaluation
from minrl.trainer.custom_code.approved_hashes import list_task_code_names
from minrl.trainer.custom_code.task_loading import modules_named_in_task_params
from minrl.trainer.evaluation.settings import (
    is_dataset_task,
    keep_only_heldout_sets,
)

HELDOUT_SETS = "task.params.eval"
_TEMPERATURE, _REWARD, _CORRECT_BY = "evaluation.temperature", "task.reward", "task.correct_by"
_COLUMN_PARAMS = ("question", "question_file", "answer", "choices", "answer_format", "group_by")
_EXECUTION_PREFIXES = ("rollout", "engine", "task.concurrency", "task.timeout_s", "task.retries", "task.hang_timeout_s")
# Those that the final evaluation reads, and that a saved model can get later.
FINAL_SETTINGS = frozenset(
    f"evaluation.{name}"
    for name in (
        "temperature",
        "top_p",
        "top_k",
        "max_response_length",
        "max_turns",
        "mean_of_sets",
        "final_k",
        "final_problems",
        "last_weights_k",
        "greedy",
    )
)


def list_size_settings(k: int, problems: int | None) -> tuple[str, ...]:
    """The settings for k responses of all weights to this many problems; None for all."""
    count = "null" if problems is None else problems
    return f"evaluation.final_k={k}", f"evaluation.final_problems={count}", "evaluation.last_weights_k=null"


def names_heldout_sets(override: str) -> bool:
    return override_key(override) == HELDOUT_SETS or override_key(override).startswith(f"{HELDOUT_SETS}.")


def is_greedy(settings: Sequence[str]) -> bool:
    return _read_values(_unify_sampling_names(settings)).get(_TEMPERATURE) == 0


def resolve_evaluation(trial: TrialConfig, settings: Sequence[str]) -> Evaluation:
    """The evaluation that `settings` describe for this trial. Raises `ConfigError` for invalid ones.

    What they do not name is as in the trial's planned evaluation, with these exceptions. Named held-out sets replace
    the trial's, and a named grader replaces all of its grading. At temperature 0, one response is enough.
    """
    settings = unify_setting_names(settings)
    return override_evaluation(_reset_grader(trial, settings), settings)


def override_evaluation(trial: TrialConfig, settings: Sequence[str]) -> Evaluation:
    """`resolve_evaluation` for settings that are meant as they are written."""
    without_stop_rules = replace(trial.trainer, stop_at={}, stop_below={})  # they may name metrics of other sets
    overrides = [*_list_implied_overrides(trial, settings), *settings]
    config = apply_overrides(replace(trial, trainer=without_stop_rules), overrides)
    if config.evaluation.final_k is None:
        raise ConfigError("evaluation.final_k=null would sample no response: give 1 or more")
    if is_dataset_task(config.task):
        config = replace(config, task=keep_only_heldout_sets(config.task, ()))
    execution = (item for item in settings if override_key(item).startswith(_EXECUTION_PREFIXES))
    return replace(Evaluation.from_config(config), execution=tuple(execution))


def unify_setting_names(settings: Sequence[str]) -> list[str]:
    """The settings of an evaluation, with one name for each thing."""
    settings = _unify_sampling_names(settings)
    values = _read_values(settings)
    decider = str(values.get(_CORRECT_BY))
    if _REWARD in values or not (decider == "task" or ":" in decider):
        return settings
    # Such a grader needs no other, so it gives the scores, too.
    as_reward = f"{_REWARD}=null" if decider == "task" else f"{_REWARD}='{decider}'"
    return [as_reward if override_key(item) == _CORRECT_BY else item for item in settings]


def _unify_sampling_names(settings: Sequence[str]) -> list[str]:
    """In an evaluation, ``rollout.temperature`` means ``evaluation.temperature``, which wins if both have a value."""
    unified = list(settings)
    for parameter in SAMPLING_PARAMETERS:
        given = [item for item in unified if override_key(item) == parameter.inherited]
        if given and _read_values(unified).get(parameter.own) is None:
            unified.append(f"{parameter.own}={given[-1].partition('=')[2]}")
        unified = [item for item in unified if item not in given]
    return unified


def _read_values(settings: Sequence[str]) -> dict[str, Any]:
    return {key: value for item in settings for key, value in flatten_override(item).items()}


def _list_implied_overrides(trial: TrialConfig, settings: Sequence[str]) -> list[str]:
    """The overrides that come before `settings`.

    If the trial's task reads no files of held-out sets, the task `math` does. A trial without a final evaluation gets
    `evaluation.k` responses.
    """
    implied = []
    params = trial.task.params
    if any(map(names_heldout_sets, settings)):
        if is_dataset_task(trial.task) or "eval" in params:
            implied += [f"~{HELDOUT_SETS}"] if "eval" in params else []
            implied += [f"~task.params.columns.{name}" for name in params.get("columns") or () if name != "train"]
            implied += _mark_inherited_columns(trial.task, settings)
        else:
            implied.append("task=math")
    if is_greedy(settings):
        implied += [
            "evaluation.k=1",
            "evaluation.final_k=1",
            "evaluation.top_p=1.0",
            "evaluation.top_k=0",
            "evaluation.greedy=true",
        ]
    elif trial.evaluation.final_k is None:
        implied.append(f"evaluation.final_k={trial.evaluation.k}")
    return implied


def _mark_inherited_columns(task: TaskConfig, settings: Sequence[str]) -> list[str]:
    """The override that names the trial's settings for columns, which need not fit the files of an evaluation."""

    def list_keys(params: Mapping[str, Any]) -> set[str]:
        return {name.removesuffix("_file") for name in _COLUMN_PARAMS if params.get(name) is not None}

    own = {key.removeprefix("task.params."): True for key in map(override_key, settings)}
    keys = sorted(list_keys(task.params) - list_keys(own)) if is_dataset_task(task) else []
    return [f"task.params.inherited=[{','.join(keys)}]"] if keys else []


def _reset_grader(trial: TrialConfig, settings: Sequence[str]) -> TrialConfig:
    """The trial without what it has set for a grader that `settings` replace.

    A threshold or a parameter alone adjusts the trial's grader. But a setting of the answer checker names that checker,
    if the trial does not use it. The format of answers stays for as long as the instruction that asks for it.
    """
    task, named = trial.task, _read_values(settings).keys()
    checker_params = CHECKER_PARAMS if is_dataset_task(task) else ()
    uses_checker = task.reward is None or task.correct_by == "task"
    naming_params = checker_params[:1] if uses_checker or not checker_params else (*checker_params, "take")
    if named & {_REWARD, *(f"task.params.{name}" for name in naming_params)}:
        fields: Sequence[str] = REWARD_SETTINGS
        has_own_prompt = checker_params and "task.params.instruction" in named
        replaced = (*checker_params, "take") if has_own_prompt else checker_params
        task = replace(task, params={name: value for name, value in task.params.items() if name not in replaced})
    elif _CORRECT_BY in named:
        fields = ("correct_from",)
    else:
        return trial
    defaults = {name: getattr(TaskConfig(), name) for name in (*fields, "threshold_confirmed")}
    return replace(trial, task=replace(task, **defaults))


def apply_evaluation_settings(trial: TrialConfig, settings: Sequence[str]) -> TrialConfig:
    """The trial's configuration in a named evaluation. Raises `ConfigError` for invalid settings."""
    return resolve_evaluation(trial, settings).apply_to(trial)


def list_task_modules(task: TaskConfig) -> list[str]:
    """The modules that a task's settings name. Call this only for a task whose code is allowed."""
    return [*(name.partition(":")[0] for name in list_task_code_names(task)), *modules_named_in_task_params(task)]
