"""Decides whether code in the current folder may run if a sweep file or a trial's record names it.

`trainer.tasks.permission` allows what needs no question. Other modules may just happen to be in the folder where the
command runs. They run if trials in the runs folder have run the same code, or if the user agrees.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable, Sequence
from pathlib import Path

import typer

from minrl.trainer.custom_code import names_in
from minrl.trainer.record.directory import TrialRecord
from minrl.trainer.record.own_code import file_in, may_run, remember


def with_consent(allowed: Sequence[str], names: Iterable[str], runs_dir: Path, beside: Path | None = None) -> list[str]:
    """`allowed`, plus the modules of `names` ("module:Class") in the current folder that may run.

    Modules in the folder `beside` are left out, because they need no consent. Asks only once about the same code, and
    only on a terminal.
    """
    found = list(allowed)
    for module in dict.fromkeys(name.partition(":")[0] for name in names if ":" in name):
        file = file_in(Path.cwd(), module)
        if file is None or module in allowed or (beside is not None and file_in(beside, module) is not None):
            continue
        if not may_run(module, file, runs_dir):
            if not _agreed(file):
                continue
            remember(module, file, runs_dir)
        found.append(module)
    return found


def recorded_code(records: Iterable[TrialRecord]) -> list[str]:
    """The tasks and reward functions that these trials name."""
    tasks = [record.config().task for record in records if record.exists]
    return [name for task in tasks for name in (task.name, *names_in(task.reward or ""))]


def _agreed(file: Path) -> bool:
    if not (sys.stdin.isatty() and sys.stderr.isatty()):
        return False
    return typer.confirm(f"Run the code in {file}? No trial in this runs folder has run it.", err=True)
