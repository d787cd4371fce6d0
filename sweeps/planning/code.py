"""Copies the code of trials when a sweep is submitted.

Waiting trials have their own copy of the code, as in DVC's queue. minrl copies only the files that trials name or
import, so it needs no repository and no commit. `TrialInputs.list_copied_files` is the one finder of a user's code.
"""

import os
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from functools import cache
from pathlib import Path

from minrl.core.code_copy import (
    find_copied_source,
    read_source,
)
from minrl.core.terminal import escape_unprintable
from minrl.core.values import join_truncated
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.trainer.custom_code.trial_hashes import is_site_packages_or_stdlib
from minrl.trainer.recording.code_copies import run_from_copy

type UncopyableFinder = Callable[[Collection[Path], Path], set[str]]  # takes code files, and the sweep file


def attach_code(
    trials: Sequence[PlannedTrial], sweep_file: Path, find_uncopyable: UncopyableFinder
) -> list[PlannedTrial]:
    """Gives each trial a copy of its code, without the files that must not be copied. Each file is read once."""
    files_by_key: dict[tuple[str, int | None], list[Path]] = {}
    for trial in trials:
        if get_files_key(trial) not in files_by_key:
            files_by_key[get_files_key(trial)] = trial.files.list_copied_files()
    files_by_trial = [files_by_key[get_files_key(trial)] for trial in trials]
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
    with use_kept_code(trial):
        return trial.files.hash_uncopied(trial.code, bool(trial.private_files))


def list_private_versions(trials: Sequence[PlannedTrial]) -> set[str]:
    """Those of the hashes of the trials' named files that must stay in the runs folder."""
    private: set[str] = set()
    for trial in {get_files_key(trial): trial for trial in trials}.values():
        with use_kept_code(trial):
            private.update(trial.files.list_private_versions())
    return private


def get_files_key(trial: PlannedTrial) -> tuple[str, int | None]:
    """Equal for the trials of a sweep that have the same files."""
    return trial.identity.point, trial.files.seed


def use_kept_code(trial: PlannedTrial) -> AbstractContextManager[None]:
    """`run_from_copy` for a trial that stays on the code of an earlier submission."""
    return nullcontext() if trial.kept_from is None else run_from_copy(trial.code)
