"""Copies the code of trials when a sweep is submitted, and switches a process to such a copy.

Waiting trials have their own copy of the code, as in DVC's queue. minrl copies only the files that trials name or
import, so it needs no repository and no commit. `list_code_files` is the one finder of a user's code.
"""

import os
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from functools import cache
from pathlib import Path

from minrl.config import TrialConfig
from minrl.core.code_copy import (
    find_copied_source,
    normalize_code_path,
    read_source,
)
from minrl.core.file_hashes import hash_files
from minrl.core.terminal import escape_unprintable
from minrl.core.values import join_truncated
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.sweeps.trainers.custom.command_files import find_files_of_all_commands, is_code
from minrl.trainer.custom_code.frozen_code import list_both_paths, list_module_files, list_modules_and_scripts
from minrl.trainer.custom_code.loading import get_code_search_folder
from minrl.trainer.custom_code.trial_hashes import is_site_packages_or_stdlib
from minrl.trainer.recording.code_copies import run_from_copy
from minrl.trainer.recording.input_hashes import hash_trial_data, hash_trial_modules

type UncopyableFinder = Callable[[Collection[Path], Path], set[str]]  # takes code files, and the sweep file


def attach_code(
    trials: Sequence[PlannedTrial], sweep_file: Path, find_uncopyable: UncopyableFinder
) -> list[PlannedTrial]:
    """Gives each trial a copy of its code, without the files that must not be copied. Each file is read once."""
    files_by_cell: dict[str, list[Path]] = {}
    files_by_trial = []
    for trial in trials:
        cell = trial.identity.point
        if cell not in files_by_cell or trial.config.program.command:  # a command may name a file for each seed
            files_by_cell[cell] = list_copied_files(trial.config, trial.identity.variant)
        files_by_trial.append(files_by_cell[cell])
    new_files = {file for files in files_by_trial for file in files if find_copied_source(file) is None}
    private = find_uncopyable(new_files, sweep_file) if new_files else set()
    read_once = cache(read_source)
    return [
        replace(
            trial,
            code={str(file): read_once(file) for file in files if str(file) not in private},
            private_files=tuple(str(file) for file in files if str(file) in private),
        )
        for trial, files in zip(trials, files_by_trial, strict=True)
    ]


def get_project_folder(config: TrialConfig) -> Path:
    """The folder in which a trial's command runs, or in which its modules are searched first."""
    return Path(config.program.folder) if config.program.command else get_code_search_folder() or Path.cwd()


def describe_private_files(trials: Sequence[PlannedTrial]) -> Iterator[str]:
    """A line on the code that the submission only hashes. Installed packages are not worth one."""
    files = {Path(file) for trial in trials for file in trial.private_files}
    own_files = [file for file in files if not any(map(is_site_packages_or_stdlib, file.parents))]
    if names := sorted(map(os.path.relpath, own_files)):
        yield (
            f"not copied, because private or ignored by git: {escape_unprintable(join_truncated(names, 4, ', '))}. "
            "Do not edit these files while trials wait"
        )


def hash_uncopied_inputs(trial: PlannedTrial) -> dict[str, str]:
    """The hashes of the trial's data and private code, with which it compares these when it starts."""
    config = trial.config
    with use_kept_code(trial):
        if config.program.command is None:
            return hash_trial_data(config) | (hash_trial_modules(config) if trial.private_files else {})
        files = find_files_of_all_commands(config, trial.identity.variant)
        return hash_files({name: file for name, file in files.items() if normalize_code_path(file) not in trial.code})


def list_code_files(config: TrialConfig, variant: str) -> list[Path]:
    """The scripts of a custom trainer, or the custom modules of a trial and of its trunks. A link has both paths."""
    if config.program.command is None:
        return list_module_files(config)
    return list_both_paths(filter(is_code, find_files_of_all_commands(config, variant).values()))


def list_copied_files(config: TrialConfig, variant: str) -> list[Path]:
    """`list_code_files`, and the scripts that custom modules may start, which are not part of the trial's recipe."""
    return list_modules_and_scripts(config) if config.program.command is None else list_code_files(config, variant)


def use_kept_code(trial: PlannedTrial) -> AbstractContextManager[None]:
    """`run_from_copy` for a trial that stays on the code of an earlier submission."""
    return nullcontext() if trial.kept_from is None else run_from_copy(trial.code)
