"""Checks before training that a model can play a task's episodes. `trainer.data.check` calls it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from minrl.config import TaskConfig, TrialConfig
from minrl.config.schema import EPISODE_LIMITS
from minrl.core.errors import ConfigError
from minrl.core.rollout import Episode, Problem
from minrl.trainer.custom_code.environment_class import load_environment_class
from minrl.trainer.custom_code.loading import split_function_names
from minrl.trainer.custom_code.tools import (
    find_episode_hook,
    find_episode_method,
    find_reply_method,
    is_multi_turn_task,
    list_task_tools,
    load_tool_schemas,
)
from minrl.trainer.models.prompts import encode_response_prefix, one_problem_per_chat_layout, set_tool_schemas

if TYPE_CHECKING:
    from transformers import PreTrainedTokenizerBase

    from minrl.trainer.sampling.multi_turn.chat_format import ChatFormat


def check_episode_settings(task: object, config: TaskConfig) -> Iterator[str]:
    """Yields warnings about episode hooks and settings without effect.

    Raises `ConfigError` for an invalid tool or invalid stop strings.
    """
    name = type(task).__qualname__
    if callable(getattr(task, "reply", None)) and find_reply_method(task) is None:
        yield f"{name}.reply is never called, because it has no parameter episode: write reply(self, problem, episode)"
    if getattr(task, "tools", None) and not list_task_tools(task):
        yield f"the model cannot call {name}.tools, because that is not a list of functions"
    for hook in ("start_episode", "close_episode"):
        if hasattr(task, hook) and find_episode_method(task, hook) is None:
            yield f"{name}.{hook} is never called, because it has no parameter episode: write {hook}(self, episode)"
    get_stop_strings(task, config)
    if not _is_list_of_strings(getattr(task, "stops", None) or ()):
        yield f"{name}.stops has no effect, because it is not a list of strings"
    if is_multi_turn_task(task, config):
        load_tool_schemas(task, config)
        return
    for setting in EPISODE_LIMITS:
        if getattr(config, setting) != getattr(TaskConfig, setting):
            yield f"task.{setting} has no effect, because the task has neither tools nor a reply"


def check_environment_class(task: object, config: TaskConfig, problems: Sequence[Problem]) -> None:
    """Raises `ConfigError` if the class of `task.environment` does not fit the task, its columns or the rewards."""
    environment = load_environment_class(config)
    if environment is None:
        return
    for hook in ("start_episode", "reply", "close_episode"):
        find_episode_hook(task, config, hook)
    if hasattr(environment.cls, "get_reward") and config.environment not in split_function_names(config.reward or ""):
        raise ConfigError(
            f"{environment.setting} has get_reward, which is no reward yet: add {config.environment} to task.reward"
        )
    if hasattr(environment.cls, "reset"):
        for problem in {problem.split_set: problem for problem in problems}.values():
            environment.build_reset_kwargs(task, Episode(problem))


def get_stop_strings(task: object, config: TaskConfig) -> tuple[str, ...]:
    """The stop strings of the task and of `task.stops`. Raises `ConfigError` if they are not lists of strings.

    A single-turn task may use the attribute `stops` for something else.
    """
    task_stops = getattr(task, "stops", ())
    if not _is_list_of_strings(task_stops):
        if is_multi_turn_task(task, config):
            raise ConfigError(f'{type(task).__qualname__}.stops must be a list of texts, such as ["</search>"]')
        task_stops = ()
    if not _is_list_of_strings(config.stops or ()):
        raise ConfigError(f'task.stops={config.stops} must have strings that are not empty, such as ["</answer>"]')
    return tuple(dict.fromkeys([*task_stops, *(config.stops or ())]))


def _is_list_of_strings(value: object) -> bool:
    return isinstance(value, list | tuple) and all(isinstance(item, str) and item for item in value)


def build_chat_format(
    task: object, config: TaskConfig, tokenizer: PreTrainedTokenizerBase, eos_ids: Sequence[int]
) -> ChatFormat:
    """Builds the chat format of a task, and adds the task's tools to the tokenizer's prompts."""
    # Imported here, because tasks with one turn do not need it.
    from minrl.trainer.sampling.multi_turn.chat_format import ChatFormat

    schemas = load_tool_schemas(task, config)
    set_tool_schemas(tokenizer, schemas)
    return ChatFormat(tokenizer, eos_ids, schemas, getattr(task, "response_template", None))


def check_chat_format(chat_format: ChatFormat, problems: Sequence[Problem]) -> list[str]:
    """Returns notes on the chat template. Raises `ConfigError` if it cannot render these problems' turns."""
    notes = [note for problem in one_problem_per_chat_layout(problems) for note in chat_format.check_template(problem)]
    return list(dict.fromkeys(notes))


def check_response_prefixes(
    config: TrialConfig, tokenizer: PreTrainedTokenizerBase | None, problems: Sequence[Problem]
) -> None:
    """Raises `ConfigError` for a response prefix that leaves no room. tokenizer: None for the toy model."""
    limit = config.evaluation.max_response_length or config.rollout.max_response_length
    for problem in problems:
        if problem.prefix:
            tokens = problem.prefix if tokenizer is None else encode_response_prefix(tokenizer, problem)
            check_prefix_length(problem, len(tokens), limit)


def check_prefix_length(problem: Problem, tokens: int, limit: int) -> None:
    if tokens >= limit:
        raise ConfigError(
            f"the prefix of problem {problem.id} takes {tokens} tokens, and a response may have {limit}: shorten it, "
            "or raise rollout.max_response_length"
        )
