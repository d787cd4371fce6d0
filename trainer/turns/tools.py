"""Finds out what a task offers the model: its tools, and whether it replies."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Protocol, get_type_hints, runtime_checkable

from minrl.core.errors import ConfigError
from minrl.trainer.config import TaskConfig
from minrl.trainer.custom_code import load_custom, names_in
from minrl.trainer.rollout import Episode
from minrl.trainer.tasks import EPISODE, takes
from minrl.trainer.tasks.scores import shortened

Schema = Mapping[str, Any]  # of a tool, as chat templates take it: {"type": "function", "function": {...}}


@runtime_checkable
class RemoteTurns(Protocol):
    """A task whose replies and tools run in other processes, for all episodes of a turn at once."""

    @property
    def has_turns(self) -> bool: ...

    @property
    def tool_schemas(self) -> Sequence[Schema]: ...

    def continue_all(self, episodes: Sequence[Episode]) -> None:
        """Adds the results of its calls, or a reply, to the last turn of each episode."""


@dataclass(frozen=True)
class Tool:
    """A function that the model can call."""

    function: Callable[..., Any]

    @property
    def name(self) -> str:
        return str(self.function.__name__)

    @cached_property
    def schema(self) -> Schema:
        """What the model reads. Raises `ConfigError` if a type hint or a description is missing."""
        from transformers.utils import DocstringParsingException, TypeHintParsingException, get_json_schema

        try:
            return dict(get_json_schema(self._without_episode()))
        except (DocstringParsingException, TypeHintParsingException, NameError, TypeError, ValueError) as error:
            raise ConfigError(
                f"the tool {self.name} cannot be described to the model ({error}): give each argument a type hint, and "
                "a line under Args: in the docstring"
            ) from error

    def _without_episode(self) -> Callable[..., None]:
        """A function with the same name, docstring and parameters, except the one that minrl passes itself."""

        def visible() -> None: ...

        signature = inspect.signature(self.function)
        parameters = [each for name, each in signature.parameters.items() if name != EPISODE]
        hints = get_type_hints(self.function, localns={"Episode": Episode})
        visible.__name__ = self.name
        visible.__doc__ = self.function.__doc__
        visible.__annotations__ = {name: hint for name, hint in hints.items() if name != EPISODE}
        vars(visible)["__signature__"] = signature.replace(parameters=parameters)
        return visible


def tools_of(task: object, config: TaskConfig) -> list[Tool]:
    """The task's own tools, then those of `task.tools`. Raises `ConfigError` for one that is not a function."""
    functions = [("the task's tools", function) for function in own_tools(task)]
    names = names_in(config.tools) if config.tools else []
    for name in names:
        loaded = load_custom("task.tools", name, "function: write file.py:function, e.g. tools.py:calculator")
        listed = loaded if isinstance(loaded, list | tuple) else [loaded]
        functions += [(f"task.tools={name}", function) for function in listed]
    tools: dict[str, Tool] = {}
    for given, function in functions:
        if not (inspect.isfunction(function) or inspect.ismethod(function)):
            raise ConfigError(f"{given}: {shortened(repr(function))} is not a function: wrap it in one")
        if function.__name__ in tools:
            raise ConfigError(f"{given}: two tools have the name {function.__name__}: rename one")
        tools[function.__name__] = Tool(function)
    return list(tools.values())


def own_tools(task: object) -> Sequence[Callable[..., Any]]:
    """The functions in the task's attribute `tools`. A task may use that name for something else."""
    tools = getattr(task, "tools", None)
    if isinstance(tools, list | tuple) and any(map(callable, tools)):
        return tools
    return ()


def reply_of(task: object) -> Callable[..., Any] | None:
    """The task's method `reply`, if it takes an episode. A task may use that name for something else."""
    reply = getattr(task, "reply", None)
    return reply if callable(reply) and takes(reply, EPISODE) else None


def has_turns(task: object, config: TaskConfig) -> bool:
    """Whether an episode can continue after the model's first message."""
    if isinstance(task, RemoteTurns) and task.has_turns:
        return True
    return bool(config.tools or own_tools(task) or reply_of(task))


def schemas_of(task: object, config: TaskConfig) -> Sequence[Schema]:
    """The descriptions of all tools. Raises `ConfigError` for a tool without one."""
    if isinstance(task, RemoteTurns) and task.has_turns:
        if config.tools:
            raise ConfigError(f"task.tools cannot add to an environment with several turns: leave out {config.tools}")
        return task.tool_schemas
    return [tool.schema for tool in tools_of(task, config)]
