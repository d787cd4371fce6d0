"""Finds, creates and closes the task that `task.name` names.

A task is a class whose constructor takes the values in `task.params`. There are two ways to name it: by its entry point
in the group ``minrl.tasks`` (``task.name=arithmetic``), or, without installing anything, as ``module:Class``
(``task.name=parity:Parity``). The module must be in the current directory or on Python's path. The name is used only if
it is a class with the methods of a task. `trainer.custom_code.permission` decides which modules a file may name.
A reward function (`trainer.rewards.reward_functions`) replaces the `verify` of any task.

Some attributes of the class affect the ids of its trials:

- ``DATA = ("train", "eval")`` names parameters that are paths: a path, a list of paths, or a dictionary of them. The id
  then depends on the contents of these files, not on where they are.
- ``NOT_IN_THE_BASE = ("difficulty",)`` names parameters that do not affect a toy or fine-tuned base model. All their
  values then share one base model.
- ``PACKAGES = ("reasoning-gym",)`` names packages that the problems and verdicts come from. The id then depends on
  their versions.
- The static method ``foreign(params)`` returns other code that the task runs, as a dictionary from module to file. The
  id then depends on that code.
"""

import inspect
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import cache
from importlib.metadata import EntryPoint, entry_points
from pathlib import Path
from typing import Any

from minrl.config import TaskConfig
from minrl.core.errors import ConfigError, MissingError, did_you_mean
from minrl.core.files import parse_user_path
from minrl.core.package import own_module, stored_name
from minrl.trainer.custom_code.concurrent_calls import is_async, run_in_event_loop
from minrl.trainer.custom_code.environment_class import load_environment_class
from minrl.trainer.custom_code.loading import import_attribute, import_custom_object, wrap_custom_code_errors
from minrl.trainer.custom_code.open_episodes import close_ungraded_episodes
from minrl.trainer.custom_code.signatures import read_signature
from minrl.trainer.custom_code.task_protocols import BatchVerifier, CleaningTask, Task

ENTRY_POINT_GROUP = "minrl.tasks"
DATA_TASK = EntryPoint("data", "minrl.trainer.tasks.data:DataTask", ENTRY_POINT_GROUP)  # works without installing again
REQUIRED_METHODS = ("train", "heldout", "verify")  # every task has these


def data_paths(config: TaskConfig, parameter: str) -> dict[str, Path]:
    """The files or folders that a parameter in the task's `DATA` names, by their key or else by their own name."""
    value = config.params.get(parameter)
    if isinstance(value, Mapping):
        paths = dict(value)
    elif isinstance(value, list | tuple):
        paths = {Path(str(item)).name: item for item in value}
    else:
        paths = {Path(str(value)).name: value}
    setting = f"task.params.{parameter}"
    return {name: parse_user_path(path, setting) for name, path in paths.items() if path and isinstance(path, str)}


def load_task(config: TaskConfig) -> Task:
    """The task that `config` names, created with its parameters.

    Raises `ConfigError` for an unknown name, and for unknown or missing parameters.
    """
    factory = _require_task_class(config.name)
    _check_task_params(config, factory)
    with wrap_custom_code_errors():
        try:
            task = factory(**config.params)
        except MissingError as error:
            raise MissingError(f"task {config.name}: {error}") from error
        except (TypeError, ValueError) as error:
            raise ConfigError(f"task.params of {config.name}: {error}") from error
    if isinstance(task, CleaningTask):
        task.cleans_files = config.clean
    if hasattr(task, "uses_checker"):
        task.uses_checker = config.reward is None or config.correct_by == "task"
    if hasattr(task, "has_environment_reset") and (environment := load_environment_class(config)):
        task.has_environment_reset = hasattr(environment.cls, "reset")
    assert isinstance(task, Task)
    return task


def close_task(task: Task) -> None:
    """Closes the task's remaining episodes, and ends the processes of its answer checker."""
    close_ungraded_episodes(task)
    if isinstance(task, BatchVerifier):
        task.close()
    elif is_verify_concurrent(task) and callable(close_method := getattr(task, "close", None)):
        run_in_event_loop(close_method)


@contextmanager
def open_task(config: TaskConfig) -> Iterator[Task]:
    """`load_task`, and `close_task` at the end."""
    task = load_task(config)
    try:
        yield task
    finally:
        close_task(task)


def is_verify_concurrent(task: Task) -> bool:
    return is_async(task.verify) or bool(getattr(task, "threaded", False))


def import_task_class(name: str) -> Any:
    """The object that ``task.name`` names, imported but not called. Raises `ConfigError` for an unknown name."""
    return _import_custom_task(name) if ":" in name else _import_installed_task(name)


def _require_task_class(name: str) -> type[Any]:
    """Imports a task's class. Raises `ConfigError` unless it is a class with the methods of a task."""
    cls = import_task_class(name)
    if not inspect.isclass(cls):
        raise ConfigError(
            f"task.name={name} is not a task: it must be a class with {'(), '.join(REQUIRED_METHODS)}(). "
            f"For a reward function, write task.reward={name}"
        )
    missing = [method for method in REQUIRED_METHODS if not callable(getattr(cls, method, None))]
    if missing:
        raise ConfigError(f"task.name={name} is not a task: it lacks {', '.join(missing)}()")
    return cls


def installed_task_modules() -> frozenset[str]:
    """The modules in which installed packages, including minrl, offer a task."""
    return frozenset(stored_name(entry.module) for entry in _task_entry_points().values())


@cache
def data_path_parameters(name: str) -> tuple[str, ...]:
    """The parameters of a task that its class lists in `DATA`, because they are paths of data.

    Raises `ConfigError` for an unknown task, and for a `DATA` that does not list parameters.
    """
    # These are not in `DATA`, because the constructor of a subclass need not take them.
    templates: tuple[str, ...] = getattr(import_task_class(name), "TEMPLATE_FILES", ())
    return (*_declared_parameters(name, "DATA", '("train", "eval")'), *templates)


def _declared_parameters(name: str, attribute: str, example: str) -> tuple[str, ...]:
    """The parameters in this attribute of a task's class. Raises `ConfigError` if it holds anything else."""
    factory = import_task_class(name)
    declared = getattr(factory, attribute, ())
    if not isinstance(declared, tuple | list) or not all(isinstance(key, str) for key in declared):
        raise ConfigError(
            f"task.name={name}: its {attribute} must list names of parameters, as {attribute} = {example}"
        )
    parameters = read_signature(factory).parameters if declared else {}
    takes_any = any(parameter.kind is parameter.VAR_KEYWORD for parameter in parameters.values())
    unknown = [key for key in declared if key not in parameters and not takes_any]
    if unknown:
        hint = did_you_mean(unknown[0], list(parameters))
        raise ConfigError(
            f"task.name={name}: its constructor does not take {unknown[0]!r}, which its {attribute} lists{hint}"
        )
    return tuple(declared)


def select_base_model_params(name: str, params: Mapping[str, Any]) -> dict[str, Any]:
    """The parameters that a trained base model depends on: all but those that the class lists in `NOT_IN_THE_BASE`."""
    excluded = _declared_parameters(name, "NOT_IN_THE_BASE", '("difficulty",)')
    return {key: value for key, value in params.items() if key not in excluded}


def modules_named_in_task_params(config: TaskConfig) -> dict[str, Path]:
    """The code that a task's parameters name, from module to file. Few tasks have any; their classes define `foreign`.

    Raises `ConfigError` for an unknown task, and for parameters that name no code.
    """
    if not hasattr(import_task_class(config.name), "foreign"):
        return {}
    return dict(_require_task_class(config.name).foreign(config.params))


@cache
def task_module_name(name: str) -> str | None:
    """The module of the task that ``task.name`` names, without importing it; None for an unknown name."""
    target = _entry_point_targets().get(name, stored_name(name))
    return target.partition(":")[0] if ":" in target else None


@cache
def canonical_task_name(name: str) -> str:
    """One name for each class, because ``task.name`` can name it in different ways.

    A built-in task has the name of its entry point. Others have ``module:Class``, because their entry points depend on
    what is installed here.
    """
    target = _entry_point_targets().get(name, stored_name(name))
    built_in_names = {
        value: entry for entry, value in _entry_point_targets().items() if own_module(value.partition(":")[0])
    }
    return built_in_names.get(target, target)


def _entry_point_targets() -> dict[str, str]:
    """The ``module:Class`` of every entry point."""
    return {name: stored_name(f"{entry.module}:{entry.attr}") for name, entry in _task_entry_points().items()}


def _import_installed_task(name: str) -> Any:
    known = _task_entry_points()
    if name not in known:
        raise ConfigError(
            f"unknown task.name={name}{did_you_mean(name, sorted(known))}; installed: "
            f"{', '.join(sorted(known)) or 'none'} (a new entry point counts once its package is installed again); "
            "name a custom class as module:Class"
        )
    return import_attribute(f"task.name={name}", known[name].module, known[name].attr)


@cache
def _task_entry_points() -> dict[str, EntryPoint]:
    """Entry points by name. Cached, because this searches all installed packages."""
    return {entry.name: entry for entry in (*entry_points(group=ENTRY_POINT_GROUP), DATA_TASK)}


def _import_custom_task(name: str) -> Any:
    return import_custom_object("task.name", name, "class: write module:Class, e.g. parity:Parity")


def _check_task_params(config: TaskConfig, factory: Any) -> None:
    parameters = read_signature(factory).parameters
    if any(parameter.kind is parameter.VAR_KEYWORD for parameter in parameters.values()):
        return
    for key in config.params:
        if key not in parameters:
            raise ConfigError(
                f"unknown key 'task.params.{key}' for task {config.name}{did_you_mean(key, list(parameters))}"
            )
    for key, parameter in parameters.items():
        if parameter.default is parameter.empty and key not in config.params:
            raise ConfigError(f"task {config.name} needs task.params.{key}: add task.params.{key}=<value>")
