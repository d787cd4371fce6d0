"""Copies the code of trials when a sweep is submitted, and switches a process to such a copy."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import replace
from functools import cache
from pathlib import Path

from minrl.core.code_copy import CodeCopy, import_from_copy, normalize_code_path, read_from_copy, read_source
from minrl.sweeps.planning.command_files import find_command_code
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.trainer.config import TrialConfig
from minrl.trainer.config.trunks import list_trunks_recursively
from minrl.trainer.custom_code.dependencies import list_custom_source_files, modules_loaded_from
from minrl.trainer.custom_code.trial_hashes import has_custom_code
from minrl.trainer.records.input_hashes import clear_code_caches


def attach_code(trials: Sequence[PlannedTrial]) -> list[PlannedTrial]:
    """Gives each trial a copy of its code. Each file is read once."""
    read_once = cache(read_source)
    files_by_cell: dict[str, list[Path]] = {}
    with_code = []
    for trial in trials:
        cell = trial.identity.point
        if cell not in files_by_cell or trial.config.program.command:  # a command may name a file for each seed
            files_by_cell[cell] = list_code_files(trial.config, trial.identity.variant)
        with_code.append(replace(trial, code={str(file): read_once(file) for file in files_by_cell[cell]}))
    return with_code


def list_code_files(config: TrialConfig, variant: str) -> list[Path]:
    """The scripts of a custom trainer, or the custom modules of a trial and of its trunks. A link has both paths."""
    program = config.program
    if program.command is not None:
        commands = filter(None, (program.command, program.resume, program.evaluate))
        files = [file for command in commands for file in find_command_code(config, variant, command).values()]
    else:
        configs = (config, *(trunk.config for trunk in list_trunks_recursively(config)))
        files = [file for custom in filter(has_custom_code, configs) for file in list_custom_source_files(custom)]
    return sorted({Path(path) for file in files for path in (normalize_code_path(file), os.path.realpath(file))})


@contextmanager
def hash_from_copy(code: CodeCopy) -> Iterator[None]:
    """Computes ids and hashes from `code` within the block, and runs none of it."""
    clear_code_caches()
    try:
        with read_from_copy(code):
            yield
    finally:
        clear_code_caches()


@contextmanager
def run_from_copy(code: CodeCopy) -> Iterator[None]:
    """Hashes and runs `code` within the block. Modules that were imported from its files return afterwards."""
    if not code:
        yield
        return
    earlier_modules = modules_loaded_from(map(Path, code))
    _forget_modules(code)
    try:
        with hash_from_copy(code), import_from_copy(code):
            yield
    finally:
        _forget_modules(code)
        sys.modules.update(earlier_modules)


def use_kept_code(trial: PlannedTrial) -> AbstractContextManager[None]:
    """`run_from_copy` for a trial that stays on the code of an earlier submission."""
    return nullcontext() if trial.kept_from is None else run_from_copy(trial.code)


def _forget_modules(code: CodeCopy) -> None:
    for name in modules_loaded_from(map(Path, code)):
        del sys.modules[name]
