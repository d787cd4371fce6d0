"""Decides which code a file may name.

A command line may name any module, because the user wrote it. But a sweep file or a trial's record may come from
somebody else, and users also open one only to read it. So a module named there is imported only in these cases: an
installed package offers it as a task, it is next to the file or on PYTHONPATH, or the user allows it, on the command
line or when `api.consent` asks.
"""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path

from minrl.core.errors import ConfigError
from minrl.core.files import is_module_name
from minrl.core.moved import own_module, stored_name
from minrl.trainer.config import TaskConfig, TrialConfig
from minrl.trainer.config.schema import custom_functions
from minrl.trainer.custom_code.loading import (
    custom_file,
    elsewhere,
    is_file_name,
    look_beside,
    module_file,
    on_pythonpath,
    pythonpath,
    task_functions,
)
from minrl.trainer.custom_code.task_loading import foreign_modules, module_of, offered_modules

OPTION = "--allow-code"
METHODS = "trainer.algorithm.methods."  # where the functions in presets are


def check_code(task: TaskConfig, allowed: Collection[str], folder: Path | None = None) -> None:
    """Raises `ConfigError` if `task`, described in a file, would import a module that the file may not name.

    A package in `allowed` also allows its modules. `folder` is the file's folder if modules next to it are allowed;
    they can be imported afterwards. Nothing is imported before it is allowed.
    """
    module = module_of(task.name)
    if module is not None and module not in offered_modules():
        _permit(module, f"task.name={task.name}", allowed, folder)
    for setting, name in task_functions(task):
        _permit(name.partition(":")[0], f"{setting}={name}", allowed, folder)
    for module in foreign_modules(task):
        _permit(module, f"the task {task.name} runs code that task.params name", allowed, folder)


def check_algorithm_code(config: TrialConfig, allowed: Collection[str], folder: Path | None = None) -> None:
    """`check_code` for a custom step, advantage, loss and optimizer."""
    for setting, name in custom_functions(config).items():
        if not _is_method(name):
            _permit(name.partition(":")[0], f"{setting}={name}", allowed, folder)


def _is_method(name: str) -> bool:
    return stored_name(name).startswith(METHODS) and own_module(name.partition(":")[0]) is not None


def _permit(module: str, label: str, allowed: Collection[str], folder: Path | None) -> None:
    if is_file_name(module):
        _permit_file(module, label, allowed, folder)
        return
    if any(module == package or module.startswith(f"{package}.") for package in allowed):
        return
    if not is_module_name(module):
        raise ConfigError(f"{label}: {module!r} is no module's name: write module:Class, e.g. parity:Parity")
    if on_pythonpath(module) and (folder is None or module_file(module, folder) is None):
        return  # anyone who sets the environment can run anything
    if folder is None:
        raise ConfigError(f"{label}: the record alone names module {module}: if you trust it, add {OPTION} {module}")
    if module_file(module, folder) is None:
        raise ConfigError(
            f"{label}: module {module} is not next to the file that names it: put it there, or add "
            f"{OPTION} {module} if you trust it"
        )
    look_beside(folder)
    hidden_by = elsewhere(module.partition(".")[0], folder.resolve())
    if hidden_by is not None:
        raise ConfigError(f"{label}: module {module} next to the file is hidden by {hidden_by}: give it another name")


def _permit_file(path: str, label: str, allowed: Collection[str], folder: Path | None) -> None:
    """Raises `ConfigError` unless the file is allowed, or is inside `folder` or a folder of PYTHONPATH.

    So a path with ``../`` cannot reach other folders.
    """
    if folder is not None and (folder / path).is_file():
        look_beside(folder)
    if path in allowed or path.removesuffix(".py") in allowed:
        return
    trusted = [file.resolve() for root in (folder, *pythonpath()) if root and (file := module_file(path, root))]
    if not trusted or custom_file(path)[1] not in trusted:
        reason = f"the record alone names {path}" if folder is None else f"{path} is not next to the file that names it"
        raise ConfigError(f"{label}: {reason}: if you trust it, add {OPTION} {path}")
