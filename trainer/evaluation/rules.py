"""Chooses the rules of each evaluated model's episodes: tools, replies, stop strings and limits.

The rules come from the model's trial, even if the problems come from other data or from another trial.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from types import SimpleNamespace
from typing import Any

from transformers import PreTrainedTokenizerBase

from minrl.config import TaskConfig, TrialConfig
from minrl.config.compose import apply_overrides, override_key
from minrl.config.measurement import EPISODE_RULES
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.rollout import Problem
from minrl.records.directory import TrialRecord
from minrl.trainer.custom_code.task_loading import canonical_task_name, close_task, load_task
from minrl.trainer.custom_code.task_protocols import EPISODE_PARAMETER, BatchVerifier, Task, has_parameter
from minrl.trainer.custom_code.tools import (
    RemoteMultiTurnTask,
    find_episode_hook,
    find_reply_method,
    is_multi_turn_task,
    list_task_tools,
    load_tool_schemas,
)
from minrl.trainer.evaluation.settings import check_recorded_code_allowed, is_dataset_task
from minrl.trainer.models.prompts import encode_prompts, set_tool_schemas
from minrl.trainer.sampling.multi_turn.check import get_stop_strings

SINGLE_TURN_HINT = "add --single-turn to evaluate without tools and replies"
_EPISODE_SETTINGS = (*EPISODE_RULES, "concurrency", "timeout_s", "retries")  # of `TaskConfig`
_EPISODE_KEYS = (*(f"task.{name}" for name in _EPISODE_SETTINGS), "evaluation.max_turns")


@dataclass(frozen=True)
class ModelRules:
    """The rules of one model's episodes.

    - task: has the tools, `reply`, `stops` and the other attributes of episodes. None if only `settings` apply.
    - max_response_length: None for the limit that the models share
    - has_other_problems: the evaluated problems are not those of `task`
    - grades: `task` also grades this model, because the verdict depends on the episode's state
    """

    task: Task | SimpleNamespace | None
    settings: TaskConfig
    max_response_length: int | None = None
    has_other_problems: bool = False
    grades: bool = False
    warnings: tuple[str, ...] = ()

    @property
    def has_turns(self) -> bool:
        return is_multi_turn_task(self.task, self.settings)

    @property
    def is_plain(self) -> bool:
        """Whether a response has one turn and no stop strings."""
        return not self.has_turns and not get_stop_strings(self.task, self.settings)

    def measure_prompts(self, tokenizer: PreTrainedTokenizerBase, problems: Sequence[Problem]) -> list[int]:
        """The length of each prompt in tokens. Afterwards, the tokenizer's prompts describe the tools."""
        set_tool_schemas(tokenizer, load_tool_schemas(self.task, self.settings))
        return list(map(len, encode_prompts(tokenizer, problems)))

    def count_observation_tokens(self, config: TrialConfig) -> int:
        """The room that each prompt needs for a first observation."""
        return config.rollout.max_prompt_length if find_episode_hook(self.task, self.settings, "start_episode") else 0

    def summarize(self) -> dict[str, Any]:
        """The rules that are in effect, for JSON."""
        task, settings = self.task, self.settings
        tools = [schema["function"]["name"] for schema in load_tool_schemas(task, settings)]
        has_reply = find_reply_method(task) is not None or _has_remote_turns(task)
        return {
            "task": canonical_task_name(settings.name) if has_reply or list_task_tools(task) else None,
            "tools": tools,
            "tools_from": settings.tools,
            "environment": settings.environment,
            "tool_params": settings.tool_params if tools or settings.environment else {},
            "tool_errors": settings.tool_errors.name if tools else None,
            "tool_timeout_s": settings.tool_timeout_s if tools else None,
            "reply": has_reply or find_episode_hook(task, settings, "reply") is not None,
            "stops": list(get_stop_strings(task, settings)),
            "max_turns": settings.max_turns if self.has_turns else 1,
        }


@dataclass(frozen=True)
class SharedTask:
    """The task that supplies the problems of all models, with its configuration.

    is_named: the user has named it, so it replaces the trials' tasks.
    """

    task: Task
    config: TrialConfig
    problems: Sequence[Problem]
    is_named: bool

    @property
    def rules(self) -> ModelRules:
        return ModelRules(self.task, _evaluation_task_config(self.config))

    @property
    def single_turn_rules(self) -> ModelRules:
        """Rules without tools and replies. Episodes still start and close, because `verify` may read their state."""
        settings = self.config.task
        hooks = {name: find_episode_hook(self.task, settings, name) for name in ("start_episode", "close_episode")}
        task = SimpleNamespace(**hooks, threaded=getattr(self.task, "threaded", True))
        return ModelRules(task, replace(settings, environment=None))


def has_episode_rules(trial: TrialRecord) -> bool:
    """Whether the trial's record shows tools, replies or stop strings. This runs none of its code."""
    task = trial.config().task
    has_settings = task.tools or task.environment or task.stops
    return bool(has_settings) or any(keys.EPISODE_TURNS in line.metrics for line in trial.metric_lines())


def copy_episode_settings(source: TaskConfig, target: TaskConfig) -> TaskConfig:
    """`target` with the settings of episodes from `source`."""
    return replace(target, **{name: getattr(source, name) for name in _EPISODE_SETTINGS})


def load_episode_rules(
    name: str, trial: TrialRecord, shared: SharedTask, overrides: Sequence[str], allowed_code: Sequence[str]
) -> ModelRules:
    """The rules of the trial `name`, changed by `overrides`. The caller must close their task.

    Raises `ConfigError` if their code is missing or not allowed, or cannot work on the shared problems.
    """
    is_same_class = canonical_task_name(trial.config().task.name) == canonical_task_name(shared.config.task.name)
    applied = (*_EPISODE_KEYS, "task.params") if is_same_class else _EPISODE_KEYS
    rule_overrides = [override for override in overrides if override_key(override).startswith(applied)]
    trial_task = _evaluation_task_config(apply_overrides(trial.config(), rule_overrides))
    settings = copy_episode_settings(trial_task, shared.config.task)
    try:
        check_recorded_code_allowed(settings, overrides, allowed_code)
        if shared.is_named or (is_same_class and (trial_task.params == settings.params or is_dataset_task(trial_task))):
            return ModelRules(shared.task, settings)
        if is_dataset_task(trial_task):  # these classes have no rules, and the trial's datasets may be gone
            return ModelRules(None, settings)
        settings = replace(
            settings,
            name=trial_task.name,
            params=trial_task.params,
            clean=trial_task.clean,
        )
        check_recorded_code_allowed(settings, overrides, allowed_code)
        task = load_task(settings)
    except ConfigError as error:
        if has_episode_rules(trial):
            raise ConfigError(f"cannot load the episode rules of {name}: {error}. Or {SINGLE_TURN_HINT}") from error
        warning = f"the task of {name} was not loaded, so its stop strings do not apply, if it has any: {error}"
        return ModelRules(None, copy_episode_settings(trial_task, shared.config.task), warnings=(warning,))
    try:
        return _adapt_rules_to_problems(name, task, settings, shared)
    except BaseException:
        close_task(task)
        raise


def _adapt_rules_to_problems(name: str, task: Task, settings: TaskConfig, shared: SharedTask) -> ModelRules:
    """The rules of a `task` that does not supply the problems. Raises `ConfigError` if it needs its own."""
    if ModelRules(task, settings).is_plain and shared.rules.is_plain:
        return ModelRules(task, settings)
    task_problems = {(problem.id, problem.answer, problem.hidden): problem for problem in task.heldout()}
    matches = [task_problems.get((problem.id, problem.answer, problem.hidden)) for problem in shared.problems]
    prompt_task = shared.config.task.name
    warnings = []
    if all(match is not None for match in matches):
        grades = settings.reward is None and (_grades_episodes(task) or _grades_episodes(shared.task))
        if grades:
            warnings.append(f"{name} is graded by its own task {settings.name}, because grading reads the episode")
        if [match.messages for match in matches if match] != [problem.messages for problem in shared.problems]:
            warnings.append(f"{name} gets the prompts of task {prompt_task}, which differ from its own")
        return ModelRules(task, settings, grades=grades, warnings=tuple(warnings))
    if _has_remote_turns(task):
        raise ConfigError(f"the environment of {name} can play only its own problems: {SINGLE_TURN_HINT}")
    if (
        find_reply_method(task)
        and all(problem.hidden for problem in task_problems.values())
        and not any(problem.hidden for problem in shared.problems)
    ):
        raise ConfigError(
            f"the task of {name} replies to problems with a hidden text, and these problems have none: "
            f"{SINGLE_TURN_HINT}"
        )
    if find_reply_method(task):
        warnings.append(f"{settings.name} replies to problems that are not its own. If it cannot, {SINGLE_TURN_HINT}")
    systems = {problem.system for problem in task_problems.values() if problem.system} - {
        problem.system for problem in shared.problems
    }
    if get_stop_strings(task, settings) or (systems and is_multi_turn_task(task, settings)):
        warnings.append(
            f"{name} gets the prompts of task {prompt_task}. If its own prompts explain the tools, give that text as "
            "task.params.system or task.params.instruction"
        )
    if _grades_episodes(task):
        warnings.append(f"{name} is graded by task {prompt_task}, and not by its own, which reads the whole episode")
    return ModelRules(task, settings, has_other_problems=True, warnings=tuple(warnings))


def _evaluation_task_config(config: TrialConfig) -> TaskConfig:
    return replace(config.task, max_turns=config.evaluation.max_turns or config.task.max_turns)


def _has_remote_turns(task: object) -> bool:
    return isinstance(task, RemoteMultiTurnTask) and task.has_turns


def _grades_episodes(task: Task) -> bool:
    return (
        has_parameter(task.verify_all, "episodes")
        if isinstance(task, BatchVerifier)
        else has_parameter(task.verify, EPISODE_PARAMETER)
    )
