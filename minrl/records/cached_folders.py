"""Folders that are made once: other processes wait for them, and corrupted ones are made again."""

import os
from collections.abc import Callable
from pathlib import Path

from minrl.core.errors import DamagedError
from minrl.core.files import atomic_folder
from minrl.core.locks import hold_file_lock, is_locked
from minrl.records.abandoned import move_aside
from minrl.records.checksums import find_checksum_mismatches, write_checksums
from minrl.records.temporary_files import remove_leftover_files

BASE_RESPONSES_DIR = "answers"  # next to the base models: their responses before training, and their final evaluations
TRUNKS_DIR = "trunks"  # next to the base models: the common beginnings of trials (`trainer.trial.trunks`)


def ensure_cached_folder(folder: Path, description: str, fill: Callable[[Path], None]) -> Path:
    """Returns `folder`, and fills it with `fill` if it is missing or corrupted. `description` names it in a warning."""
    with hold_file_lock(folder.with_name(f"{folder.name}.lock")):
        if not _verify_or_move_aside(folder, description):
            remove_leftover_files(folder.parent)
            try:
                with atomic_folder(folder) as temporary:
                    fill(temporary)
                    write_checksums(temporary, (file for file in temporary.rglob("*") if file.is_file()))
            except OSError:
                if not _verify_or_move_aside(folder, description):
                    # Otherwise a machine that cannot see the lock was faster.
                    raise
    return folder


def list_unfinished_folders(parent: Path) -> list[Path]:
    """The folders in `parent` that a process on this machine is filling now."""
    locks = (lock for lock in parent.glob("*.lock") if not lock.with_suffix("").exists())
    return [lock.with_suffix("") for lock in locks if is_locked(lock, os.getpid())]


def _verify_or_move_aside(folder: Path, description: str) -> bool:
    """Whether the folder exists and is intact. A corrupted one is moved aside."""
    if not folder.is_dir():
        return False
    try:
        corrupted = [str(file) for file in find_checksum_mismatches(folder)]
    except DamagedError as error:
        corrupted = [str(error)]
    if corrupted:
        move_aside(folder.parent, [folder], f"{description} {folder} is damaged ({corrupted[0]}): made again")
    return not corrupted
