"""Decides which code a file may name.

A command line may name any module, because the user wrote it. But a sweep file or a trial's record may come from
somebody else, and users also open one only to read it. So a module named there is imported only in these cases: an
installed package offers it as a task, it is next to the file or on PYTHONPATH, or the user allows it, on the command
line or when `api.consent` asks.
"""

from collections.abc import Collection
from pathlib import Path

from minrl.config import TaskConfig, TrialConfig
from minrl.config.schema import custom_function_names
from minrl.core.code_copy import (
    source_exists,
)
from minrl.core.errors import ConfigError
from minrl.core.files import is_module_name
from minrl.core.package import own_module, stored_name
from minrl.trainer.custom_code.loading import (
    find_module_file,
    find_shadowing_module,
    is_on_pythonpath,
    is_python_file_name,
    list_reward_and_tool_names,
    pythonpath_folders,
    resolve_module_and_file,
    set_code_search_folder,
)
from minrl.trainer.custom_code.task_loading import (
    installed_task_modules,
    modules_named_in_task_params,
    task_module_name,
)

ALLOW_CODE_OPTION = "--allow-code"
BUILT_IN_METHODS_PREFIX = "trainer.algorithm.methods."  # where the functions in presets are


def check_task_code_allowed(task: TaskConfig, allowed: Collection[str], folder: Path | None = None) -> None:
    """Raises `ConfigError` if `task`, described in a file, would import a module that the file may not name.

    A package in `allowed` also allows its modules. `folder` is the file's folder if modules next to it are allowed;
    they can be imported afterwards. Nothing is imported before it is allowed.
    """
    module = task_module_name(task.name)
    if module is not None and module not in installed_task_modules():
        _check_module_allowed(module, f"task.name={task.name}", allowed, folder)
    for setting, name in list_reward_and_tool_names(task):
        _check_module_allowed(name.partition(":")[0], f"{setting}={name}", allowed, folder)
    for module in modules_named_in_task_params(task):
        _check_module_allowed(module, f"the task {task.name} runs code that task.params name", allowed, folder)


def check_algorithm_code_allowed(config: TrialConfig, allowed: Collection[str], folder: Path | None = None) -> None:
    """`check_task_code_allowed` for a custom step, advantage, loss and optimizer."""
    for setting, name in custom_function_names(config).items():
        if not _is_built_in_method(name):
            _check_module_allowed(name.partition(":")[0], f"{setting}={name}", allowed, folder)


def _is_built_in_method(name: str) -> bool:
    return stored_name(name).startswith(BUILT_IN_METHODS_PREFIX) and own_module(name.partition(":")[0]) is not None


def _check_module_allowed(module: str, label: str, allowed: Collection[str], folder: Path | None) -> None:
    if is_python_file_name(module):
        _check_file_allowed(module, label, allowed, folder)
        return
    if any(module == package or module.startswith(f"{package}.") for package in allowed):
        return
    if not is_module_name(module):
        raise ConfigError(f"{label}: {module!r} is no module's name: write module:Class, e.g. parity:Parity")
    if is_on_pythonpath(module) and (folder is None or find_module_file(module, folder) is None):
        return  # anyone who sets the environment can run anything
    if folder is None:
        raise ConfigError(
            f"{label}: the record alone names module {module}: if you trust it, add {ALLOW_CODE_OPTION} {module}"
        )
    if find_module_file(module, folder) is None:
        raise ConfigError(
            f"{label}: module {module} is not next to the file that names it: put it there, or add "
            f"{ALLOW_CODE_OPTION} {module} if you trust it"
        )
    set_code_search_folder(folder)
    hidden_by = find_shadowing_module(module.partition(".")[0], folder.resolve())
    if hidden_by is not None:
        raise ConfigError(f"{label}: module {module} next to the file is hidden by {hidden_by}: give it another name")


def _check_file_allowed(path: str, label: str, allowed: Collection[str], folder: Path | None) -> None:
    """Raises `ConfigError` unless the file is allowed, or is inside `folder` or a folder of PYTHONPATH.

    So a path with ``../`` cannot reach other folders.
    """
    if folder is not None and source_exists(folder / path):
        set_code_search_folder(folder)
    if path in allowed or path.removesuffix(".py") in allowed:
        return
    trusted = [
        file.resolve() for root in (folder, *pythonpath_folders()) if root and (file := find_module_file(path, root))
    ]
    if not trusted or resolve_module_and_file(path)[1] not in trusted:
        reason = f"the record alone names {path}" if folder is None else f"{path} is not next to the file that names it"
        raise ConfigError(f"{label}: {reason}: if you trust it, add {ALLOW_CODE_OPTION} {path}")
