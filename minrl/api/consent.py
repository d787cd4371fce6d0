"""Decides whether code in the current folder may run if a sweep file or a trial's record names it.

`trainer.custom_code.permission` allows what needs no question. Other modules may just happen to be in the folder where
the command runs. They run if trials in the runs folder have run the same code, or if the user agrees.
"""

import sys
from collections.abc import Iterable, Sequence
from pathlib import Path

import typer

from minrl.records.directory import TrialRecord
from minrl.trainer.custom_code.approved_hashes import (
    find_module_in_folder,
    is_module_approved,
    is_module_found_from,
    list_task_code_names,
    save_module_approval,
)
from minrl.trainer.custom_code.loading import set_code_search_folder


def collect_allowed_modules(
    allowed: Sequence[str], names: Iterable[str], runs_dir: Path, trusted_dir: Path | None = None
) -> list[str]:
    """Returns `allowed`, plus the modules of `names` ("module:Class") in the current folder that may run.

    Modules in the folder `beside` are left out, because they need no consent. Asks only once about the same code, and
    only on a terminal.
    """
    modules = list(allowed)
    for module in dict.fromkeys(name.partition(":")[0] for name in names if ":" in name):
        file = find_module_in_folder(Path.cwd(), module)
        if (
            file is None
            or module in allowed
            or (trusted_dir is not None and find_module_in_folder(trusted_dir, module) is not None)
        ):
            continue
        if not is_module_approved(module, file, runs_dir):
            if not _ask_user_consent(file):
                continue
            save_module_approval(module, file, runs_dir)
        modules.append(module)
    return modules


def collect_allowed_trial_modules(allowed: Sequence[str], records: Iterable[TrialRecord], runs_dir: Path) -> list[str]:
    """Returns `allowed`, plus the modules of these trials' tasks and reward functions that may run.

    Code that is not in the current folder is looked for where the trials found it. A record may name any folder, so
    code from there runs only if it is in `allowed`, or the user agrees.
    """
    records_by_code_name = {
        name: record for record in records if record.exists for name in list_task_code_names(record.config().task)
    }
    modules = collect_allowed_modules(allowed, records_by_code_name, runs_dir)
    for module, record in {name.partition(":")[0]: record for name, record in records_by_code_name.items()}.items():
        folder = record.path / str(record.environment().get("task_code_folder", "."))
        if is_module_found_from(Path.cwd(), module) or not is_module_found_from(folder, module):
            continue
        if {module, module.removesuffix(".py"), module.partition(".")[0]} & set(allowed) or _ask_user_consent(
            (find_module_in_folder(folder, module) or folder / module).resolve()
        ):
            set_code_search_folder(folder)
            modules.append(module)
    return modules


def can_ask_user() -> bool:
    """Whether the command runs in a terminal."""
    return sys.stdin.isatty() and sys.stderr.isatty()


def _ask_user_consent(file: Path) -> bool:
    if not can_ask_user():
        return False
    return typer.confirm(f"Run the code in {file}? No trial in this runs folder has run it.", err=True)
