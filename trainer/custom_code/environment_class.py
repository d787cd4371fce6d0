"""Loads the class that `task.environment` names. As with TRL's `environment_factory`, each episode has an instance.

Its methods become functions of the episode, so the rest of the trainer treats them like a task's tools and hooks.
"""

import inspect
from collections.abc import Callable, Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass
from functools import wraps
from typing import Any

from minrl.config import TaskConfig
from minrl.core.errors import ConfigError
from minrl.core.rollout import Episode, Problem
from minrl.trainer.custom_code.concurrent_calls import is_async
from minrl.trainer.custom_code.loading import import_custom_object
from minrl.trainer.custom_code.signatures import read_signature
from minrl.trainer.custom_code.task_protocols import EPISODE_PARAMETER, has_parameter


@dataclass(frozen=True)
class EnvironmentClass:
    """A user's class. setting: for messages. params: its constructor's arguments, from `task.tool_params`."""

    cls: type[Any]
    setting: str
    params: Mapping[str, Any]

    def list_tools(self) -> list[Callable[..., Any]]:
        """The public methods that are no hooks, in alphabetical order as in TRL."""
        names = [name for name, _ in inspect.getmembers(self.cls, inspect.isfunction) if not name.startswith("_")]
        return [
            self._forward(name) for name in names if name not in ("reset", "get_reward") and not self._is_hook(name)
        ]

    def find_hook(self, task: object, name: str) -> Callable[..., Any] | None:
        """The function that acts as the task's `start_episode`, `reply` or `close_episode`."""
        if name != "start_episode":
            return self._forward(name) if self._is_hook(name) else None

        def start_episode(episode: Episode) -> Any:
            episode.environment = self.cls(**deepcopy(self.params))
            if not hasattr(self.cls, "reset"):
                return None
            return episode.environment.reset(**self.build_reset_kwargs(task, episode))

        vars(start_episode)["threaded"] = self._is_threaded("reset")
        return start_episode

    def build_reset_kwargs(self, task: object, episode: Episode) -> dict[str, Any]:
        """The columns that `reset` takes. Raises `ConfigError` if it needs one that the problem lacks."""
        columns = _read_columns(task, episode.problem)
        available = {EPISODE_PARAMETER: episode, **columns}
        kwargs: dict[str, Any] = {}
        for parameter in self._list_parameters("reset"):
            if parameter.kind is parameter.VAR_KEYWORD:
                kwargs |= columns
            elif parameter.name in available:
                kwargs[parameter.name] = available[parameter.name]
            elif parameter.default is parameter.empty and parameter.kind is not parameter.VAR_POSITIONAL:
                raise ConfigError(
                    f"{self.setting}: reset needs {parameter.name!r}, but the columns are {', '.join(columns)}. "
                    "Add this column, and use task=data"
                )
        return kwargs

    def _is_hook(self, name: str) -> bool:
        method = getattr(self.cls, name, None)
        return name in ("reply", "close_episode") and callable(method) and has_parameter(method, EPISODE_PARAMETER)

    def _is_threaded(self, name: str) -> bool:
        """Only on request: classes for TRL use the global random generator, whose order threads would change."""
        return bool(getattr(self.cls, "threaded", False)) and not is_async(getattr(self.cls, name, None))

    def _list_parameters(self, name: str) -> list[inspect.Parameter]:
        """The parameters of a method, without `self`."""
        parameters = list(read_signature(getattr(self.cls, name)).parameters.values())
        return parameters[1:] if inspect.isfunction(inspect.getattr_static(self.cls, name)) else parameters

    def _forward(self, name: str) -> Callable[..., Any]:
        """A function that looks like the method, and calls it on the instance of its `episode`."""
        method = getattr(self.cls, name)
        takes_episode = has_parameter(method, EPISODE_PARAMETER)

        @wraps(method)
        def call(*args: Any, **kwargs: Any) -> Any:
            episode = kwargs[EPISODE_PARAMETER] if takes_episode else kwargs.pop(EPISODE_PARAMETER)
            return getattr(episode.environment, name)(*args, **kwargs)

        parameters = self._list_parameters(name)
        if not takes_episode:
            parameters.append(inspect.Parameter(EPISODE_PARAMETER, inspect.Parameter.KEYWORD_ONLY))
        parameters.sort(key=lambda parameter: parameter.kind)
        vars(call)["__signature__"] = read_signature(method).replace(parameters=parameters)
        vars(call).setdefault("threaded", self._is_threaded(name))
        return call


def load_environment_class(config: TaskConfig) -> EnvironmentClass | None:
    """The class of `task.environment`; None without this setting. Raises `ConfigError` if it cannot be created."""
    if config.environment is None:
        return None
    setting = f"task.environment={config.environment}"
    cls = import_custom_object("task.environment", config.environment, "class: write file.py:Class, e.g. game.py:Game")
    if not inspect.isclass(cls):
        raise ConfigError(f"{setting} must be a class. task.tool_params.NAME=VALUE sets its constructor's arguments")
    if hasattr(cls, "start_episode"):
        raise ConfigError(f"{setting} has start_episode, which is a method of tasks: rename it to reset")
    params = {name: value for name, value in config.tool_params.items() if has_parameter(cls, name)}
    try:
        read_signature(cls).bind(**params)
    except TypeError as error:
        raise ConfigError(f"{setting} cannot be created ({error}): set task.tool_params.NAME=VALUE") from error
    return EnvironmentClass(cls, setting, params)


async def get_environment_rewards(environments: Sequence[Any]) -> list[Any]:
    """The reward function that stands for an environment's class in `task.reward`."""
    rewards = [environment.get_reward() for environment in environments]
    return [await reward if inspect.isawaitable(reward) else reward for reward in rewards]


def _read_columns(task: Any, problem: Problem) -> dict[str, Any]:
    """A copy of the problem's row in its data file, or else of its own fields."""
    if not hasattr(task, "reward_row"):
        return {name: getattr(problem, name) for name in ("id", "prompt", "answer", "difficulty", "hidden")}
    row = task.reward_row(problem)
    return deepcopy({**row.columns, "prompt": row.prompt})
