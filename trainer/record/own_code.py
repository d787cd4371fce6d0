"""Remembers which custom code has run in trials, by its hash, so that the user is asked only once about the same code.

The environment.json of a trial holds, under `CODE`, the hash of each module outside the trainer that its task runs.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from minrl.core.errors import ConfigError
from minrl.core.files import write_atomically
from minrl.trainer.config import TaskConfig
from minrl.trainer.custom_code import module_file
from minrl.trainer.record.task_sources import foreign_source_hash, reward_code, task_source_hash
from minrl.trainer.tasks import foreign_modules, module_of

CODE = "task_code"
ALLOWED = ".allowed_code.json"  # in a runs folder: the hash of each module that the user has allowed to run


def code_of(task: TaskConfig) -> dict[str, str]:
    """The hash of each module outside the trainer that a task runs. Imports the task's module."""
    own = task_source_hash(task.name)
    found = {} if own is None else {str(module_of(task.name)): own}
    found |= reward_code(task)
    return found | {module: foreign_source_hash(module, file) for module, file in foreign_modules(task).items()}


def file_in(folder: Path, module: str) -> Path | None:
    """The file of `module` in `folder`, found without importing anything."""
    return module_file(module, folder)


def may_run(module: str, file: Path, runs_dir: Path) -> bool:
    """Whether `module` in its present version has run in a trial of `runs_dir`, or the user has allowed it.

    Imports nothing.
    """
    try:
        now = foreign_source_hash(module, file)
    except ConfigError:  # not valid Python, which the later import reports
        return False
    if entries(runs_dir / ALLOWED).get(module) == now:
        return True
    return any(_code_in(each).get(module) == now for each in sorted(runs_dir.glob("*/*/environment.json")))


def remember(module: str, file: Path, runs_dir: Path) -> None:
    """Records that the user has allowed the present version of `module`."""
    if runs_dir.is_dir():  # without a runs folder there is no place to keep the answer
        agreed = {**entries(runs_dir / ALLOWED), module: foreign_source_hash(module, file)}
        write_atomically(runs_dir / ALLOWED, json.dumps(agreed, indent=1))


def _code_in(environment: Path) -> dict[str, Any]:
    found = entries(environment).get(CODE)
    return found if isinstance(found, dict) else {}


def entries(file: Path) -> dict[str, Any]:
    """The entries of a JSON object. Empty if the file is missing or damaged, which `minrl doctor` reports."""
    try:
        found = json.loads(file.read_text())
    except (OSError, ValueError):
        return {}
    return found if isinstance(found, dict) else {}
