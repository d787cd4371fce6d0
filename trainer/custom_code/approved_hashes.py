"""Remembers which custom code has run in trials, by its hash, so that the user is asked only once about the same code.

The environment.json of a trial holds, under `CODE`, the hash of each module outside the trainer that its task runs.
"""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import Any

from minrl.core.errors import ConfigError
from minrl.core.files import write_atomically
from minrl.trainer.config import TaskConfig
from minrl.trainer.custom_code.loading import is_file_name, module_file, searched_folders, task_functions
from minrl.trainer.custom_code.task_loading import foreign_modules, module_of
from minrl.trainer.custom_code.trial_hashes import foreign_source_hash, task_function_code, task_source_hash

CODE, FOLDER = "task_code", "task_code_folder"
ALLOWED = ".allowed_code.json"  # in a runs folder: the hash of each module that the user has allowed to run


def code_of(task: TaskConfig) -> dict[str, str]:
    """The hash of each module outside the trainer that a task runs. Imports the task's module."""
    task_hash = task_source_hash(task.name)
    hashes = {} if task_hash is None else {str(module_of(task.name)): task_hash}
    hashes |= task_function_code(task)
    return hashes | {module: foreign_source_hash(module, file) for module, file in foreign_modules(task).items()}


def noted_folder(task: TaskConfig, trial: Path) -> dict[str, str]:
    """The entry for the environment.json of a new trial: where its task's code was found, seen from its folder."""
    modules = [name.partition(":")[0] for name in code_names(task)]
    folder = next(
        (candidate for module in modules for candidate in searched_folders() if is_found_in(candidate, module)), None
    )
    return {} if folder is None else {FOLDER: os.path.relpath(folder.resolve(), trial.resolve())}


def code_names(task: TaskConfig) -> list[str]:
    """The ``module:name`` of a custom task and of the functions that its settings name."""
    return [name for name in (task.name, *(name for _, name in task_functions(task))) if ":" in name]


def is_found_in(folder: Path, module: str) -> bool:
    """Whether the module or file exists relative to `folder`. Its path may lead out of the folder."""
    return (folder / module).is_file() if is_file_name(module) else module_file(module, folder) is not None


def file_in(folder: Path, module: str) -> Path | None:
    """The file of `module` in `folder`, found without importing anything."""
    return module_file(module, folder)


def may_run(module: str, file: Path, runs_dir: Path) -> bool:
    """Whether `module` in its present version has run in a trial of `runs_dir`, or the user has allowed it.

    Imports nothing.
    """
    try:
        current_hash = foreign_source_hash(module, file)
    except ConfigError:  # not valid Python, which the later import reports
        return False
    if entries(runs_dir / ALLOWED).get(module) == current_hash:
        return True
    return any(_code_in(path).get(module) == current_hash for path in sorted(runs_dir.glob("*/*/environment.json")))


def remember(module: str, file: Path, runs_dir: Path) -> None:
    """Records that the user has allowed the present version of `module`."""
    if runs_dir.is_dir():  # without a runs folder there is no place to keep the answer
        approved = {**entries(runs_dir / ALLOWED), module: foreign_source_hash(module, file)}
        write_atomically(runs_dir / ALLOWED, json.dumps(approved, indent=1))


def _code_in(environment: Path) -> dict[str, Any]:
    hashes = entries(environment).get(CODE)
    return hashes if isinstance(hashes, dict) else {}


def entries(file: Path) -> dict[str, Any]:
    """The entries of a JSON object. Empty if the file is missing or damaged, which `minrl doctor` reports."""
    try:
        content = json.loads(file.read_text())
    except (OSError, ValueError):
        return {}
    return content if isinstance(content, dict) else {}
