"""Finds out what a task offers the model: its tools, and whether it replies."""

import inspect
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from copy import deepcopy
from dataclasses import dataclass, field
from functools import cached_property, partial
from typing import Any, Protocol, runtime_checkable

from minrl.config import TaskConfig
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.rollout import Episode
from minrl.trainer.custom_code.environment_class import load_environment_class
from minrl.trainer.custom_code.loading import import_custom_object, split_function_names
from minrl.trainer.custom_code.return_values import truncate_for_message
from minrl.trainer.custom_code.signatures import evaluate_hint, read_signature
from minrl.trainer.custom_code.task_protocols import EPISODE_PARAMETER, has_parameter

ToolSchema = Mapping[str, Any]  # of a tool, as chat templates take it: {"type": "function", "function": {...}}


@runtime_checkable
class RemoteMultiTurnTask(Protocol):
    """A task whose replies and tools run in other processes, for all episodes of a turn at once."""

    @property
    def has_turns(self) -> bool: ...

    @property
    def tool_schemas(self) -> Sequence[ToolSchema]: ...

    def continue_all(self, episodes: Sequence[Episode]) -> None:
        """Adds the results of its calls, or a reply, to the last turn of each episode."""


@dataclass(frozen=True)
class Tool:
    """A function that the model can call. params: its arguments from `task.tool_params`, which the model never sees."""

    function: Callable[..., Any]
    params: Mapping[str, Any] = field(default_factory=dict)

    @property
    def name(self) -> str:
        return str(self.function.__name__)

    @cached_property
    def schema(self) -> ToolSchema:
        """The JSON schema that the model reads. Raises `ConfigError` if a type hint or a description is missing."""
        from transformers.utils import DocstringParsingException, TypeHintParsingException, get_json_schema

        try:
            return dict(get_json_schema(self._hide_parameters()))
        except NameError as error:
            raise ConfigError(
                f"the tool {self.name} cannot be described to the model, because a type hint of its arguments uses "
                f"{error.name}, which is not defined: import it outside of `if TYPE_CHECKING`"
            ) from error
        except (DocstringParsingException, TypeHintParsingException, TypeError, ValueError) as error:
            raise ConfigError(
                f"the tool {self.name} cannot be described to the model ({error}): give each argument a type hint, and "
                "a line under Args: in the docstring"
            ) from error

    def _hide_parameters(self) -> Callable[..., None]:
        """A function with the same name and docstring, and with only the parameters that the model sets."""

        def visible() -> None: ...

        hidden = {
            EPISODE_PARAMETER,
            *self.params,
            *(self.function.keywords if isinstance(self.function, partial) else ()),
        }
        signature = read_signature(self.function)
        parameters = [parameter for name, parameter in signature.parameters.items() if name not in hidden]
        visible.__name__ = self.name
        visible.__doc__ = self.function.__doc__
        evaluate = partial(evaluate_hint, function=_unwrap_partial(self.function), names={"Episode": Episode})
        hinted = [parameter for parameter in parameters if parameter.annotation is not parameter.empty]
        visible.__annotations__ = {parameter.name: evaluate(parameter.annotation) for parameter in hinted}
        if signature.return_annotation is not signature.empty:
            with suppress(NameError):  # the model does not need to know what the tool returns
                visible.__annotations__["return"] = evaluate(signature.return_annotation)
        vars(visible)["__signature__"] = signature.replace(parameters=parameters)
        return visible


def load_all_tools(task: object, config: TaskConfig) -> list[Tool]:
    """The task's own tools, then those of `task.tools` and `task.environment`.

    Raises `ConfigError` for one that is not a function, and for a key of `task.tool_params` that none of them takes.
    """
    functions = [("the task's tools", function) for function in list_task_tools(task)] + load_named_tools(config)
    tools: dict[str, Tool] = {}
    environment = load_environment_class(config)
    known_keywords = list(environment.params) if environment else []
    for label, function in functions:
        original = _unwrap_partial(function)
        if not (inspect.isfunction(original) or inspect.ismethod(original)):
            raise ConfigError(f"{label}: {truncate_for_message(repr(function))} is not a function: wrap it in one")
        if function.__name__ in tools:
            raise ConfigError(f"{label}: two tools have the name {function.__name__}: rename one")
        names = _list_keywords(function)
        params = {name: deepcopy(value) for name, value in config.tool_params.items() if name in names}
        tools[function.__name__] = Tool(function, params)
        known_keywords += names
    for key in config.tool_params:
        if (tools or environment) and key not in known_keywords:
            owners = ", ".join(tools) or config.environment
            raise ConfigError(f"unknown key 'task.tool_params.{key}' for {owners}{did_you_mean(key, known_keywords)}")
    return list(tools.values())


def load_named_tools(config: TaskConfig) -> list[tuple[str, Callable[..., Any]]]:
    """Imports the functions of `task.tools` and `task.environment`. Returns pairs of the setting and the function."""
    functions = []
    names = split_function_names(config.tools) if config.tools else []
    for name in names:
        loaded = import_custom_object("task.tools", name, "function: write file.py:function, e.g. tools.py:calculator")
        listed = loaded if isinstance(loaded, list | tuple) else [loaded]
        functions += [(f"task.tools={name}", _with_function_metadata(function)) for function in listed]
    if environment := load_environment_class(config):
        functions += [(environment.setting, method) for method in environment.list_tools()]
    return functions


def list_task_tools(task: object) -> Sequence[Callable[..., Any]]:
    """The functions in the task's attribute `tools`. A task may use that name for something else."""
    tools = getattr(task, "tools", None)
    if isinstance(tools, list | tuple) and any(map(callable, tools)):
        return [_with_function_metadata(function) for function in tools]
    return ()


def _list_keywords(function: Callable[..., Any]) -> list[str]:
    """The parameters that `task.tool_params` can set."""
    kinds = (inspect.Parameter.POSITIONAL_OR_KEYWORD, inspect.Parameter.KEYWORD_ONLY)
    parameters = read_signature(function).parameters
    return [name for name, parameter in parameters.items() if parameter.kind in kinds and name != EPISODE_PARAMETER]


def _unwrap_partial(function: Callable[..., Any]) -> Callable[..., Any]:
    return function.func if isinstance(function, partial) else function


def _with_function_metadata(function: Callable[..., Any]) -> Callable[..., Any]:
    """Copies a `partial`, with the name, docstring and attributes of its function unless it has its own."""
    if not isinstance(function, partial):
        return function
    inner = _with_function_metadata(function.func)
    bound = inner if isinstance(inner, partial) else partial(inner)
    named = partial(bound.func, *bound.args, *function.args, **(bound.keywords | function.keywords))
    vars(named).update(getattr(inner, "__dict__", {}), __name__=getattr(inner, "__name__", ""), __doc__=inner.__doc__)
    vars(named).update(vars(function))
    for name in ("__wrapped__", "__signature__"):  # these would show the bound parameters again
        vars(named).pop(name, None)
    return named


def find_episode_method(task: object, name: str) -> Callable[..., Any] | None:
    """The task's method with this name, if it takes an episode. A task may use the name for something else."""
    method = getattr(task, name, None)
    return method if callable(method) and has_parameter(method, EPISODE_PARAMETER) else None


def find_reply_method(task: object) -> Callable[..., Any] | None:
    return find_episode_method(task, "reply")


def find_episode_hook(task: object, config: TaskConfig, name: str) -> Callable[..., Any] | None:
    """The hook with this name, of the task or of `task.environment`. Raises `ConfigError` if both have it."""
    method = find_episode_method(task, name)
    environment = load_environment_class(config)
    if environment is None or (hook := environment.find_hook(task, name)) is None:
        return method
    if method is not None:
        raise ConfigError(f"{environment.setting} would replace {type(task).__qualname__}.{name}: remove one of them")
    return hook


def is_multi_turn_task(task: object, config: TaskConfig) -> bool:
    """Whether an episode can continue after the model's first message."""
    if isinstance(task, RemoteMultiTurnTask) and task.has_turns:
        return True
    has_tools = config.tools or list_task_tools(task) or load_named_tools(config)
    return bool(has_tools or find_episode_hook(task, config, "reply"))


def load_tool_schemas(task: object, config: TaskConfig) -> Sequence[ToolSchema]:
    """The descriptions of all tools. Raises `ConfigError` for a tool without one."""
    if isinstance(task, RemoteMultiTurnTask) and task.has_turns:
        for name in ("tools", "environment"):
            if value := getattr(config, name):
                raise ConfigError(f"task.{name} cannot add to a multi-turn environment: leave out {value}")
        return task.tool_schemas
    return [tool.schema for tool in load_all_tools(task, config)]
