"""Remembers which custom code has run in trials, by its hash, so that the user is asked only once about the same code.

The environment.json of a trial holds, under ``task_code``, the hash of each module outside the trainer that its task
runs.
"""

import json
import os
from pathlib import Path
from typing import Any

from minrl.config import TaskConfig
from minrl.core.errors import ConfigError
from minrl.core.files import write_atomically
from minrl.records.environment import TrialEnvironment
from minrl.trainer.custom_code.loading import (
    find_module_file,
    is_python_file_name,
    list_code_search_folders,
    list_reward_and_tool_names,
)
from minrl.trainer.custom_code.task_loading import modules_named_in_task_params, task_module_name
from minrl.trainer.custom_code.trial_hashes import hash_reward_and_tool_modules, module_source_hash, task_source_hash

ALLOWED_CODE_FILE = ".allowed_code.json"  # in a runs folder: the hash of each module that the user has allowed to run


def hash_task_modules(task: TaskConfig) -> dict[str, str]:
    """The hash of each module outside the trainer that a task runs. Imports the task's module."""
    task_hash = task_source_hash(task.name)
    hashes = {} if task_hash is None else {str(task_module_name(task.name)): task_hash}
    hashes |= hash_reward_and_tool_modules(task)
    return hashes | {
        module: module_source_hash(module, file) for module, file in modules_named_in_task_params(task).items()
    }


def code_folder_entry(task: TaskConfig, trial: Path) -> TrialEnvironment:
    """The entry for the environment.json of a new trial: where its task's code was found, seen from its folder."""
    modules = [name.partition(":")[0] for name in list_task_code_names(task)]
    folder = next(
        (
            candidate
            for module in modules
            for candidate in list_code_search_folders()
            if is_module_found_from(candidate, module)
        ),
        None,
    )
    return {} if folder is None else {"task_code_folder": os.path.relpath(folder.resolve(), trial.resolve())}


def list_task_code_names(task: TaskConfig) -> list[str]:
    """The ``module:name`` of a custom task and of the functions that its settings name."""
    return [name for name in (task.name, *(name for _, name in list_reward_and_tool_names(task))) if ":" in name]


def is_module_found_from(folder: Path, module: str) -> bool:
    """Whether the module or file exists relative to `folder`. Its path may lead out of the folder."""
    return (folder / module).is_file() if is_python_file_name(module) else find_module_file(module, folder) is not None


def find_module_in_folder(folder: Path, module: str) -> Path | None:
    """The file of `module` in `folder`, found without importing anything."""
    return find_module_file(module, folder)


def is_module_approved(module: str, file: Path, runs_dir: Path) -> bool:
    """Whether `module` in its present version has run in a trial of `runs_dir`, or the user has allowed it.

    Imports nothing.
    """
    try:
        current_hash = module_source_hash(module, file)
    except ConfigError:  # not valid Python, which the later import reports
        return False
    if read_json_or_empty(runs_dir / ALLOWED_CODE_FILE).get(module) == current_hash:
        return True
    return any(
        _read_code_hashes(path).get(module) == current_hash for path in sorted(runs_dir.glob("*/*/environment.json"))
    )


def save_module_approval(module: str, file: Path, runs_dir: Path) -> None:
    """Records that the user has allowed the present version of `module`."""
    if runs_dir.is_dir():  # without a runs folder there is no place to keep the answer
        approved = {**read_json_or_empty(runs_dir / ALLOWED_CODE_FILE), module: module_source_hash(module, file)}
        write_atomically(runs_dir / ALLOWED_CODE_FILE, json.dumps(approved, indent=1))


def _read_code_hashes(environment: Path) -> dict[str, Any]:
    hashes = read_json_or_empty(environment).get("task_code")
    return hashes if isinstance(hashes, dict) else {}


def read_json_or_empty(file: Path) -> dict[str, Any]:
    """The entries of a JSON object. Empty if the file is missing or damaged, which `minrl doctor` reports."""
    try:
        content = json.loads(file.read_text())
    except OSError, ValueError:
        return {}
    return content if isinstance(content, dict) else {}
