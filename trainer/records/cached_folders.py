"""Folders that are made once: other processes wait for them, and corrupted ones are made again."""

from __future__ import annotations

import logging
import shutil
from collections.abc import Callable
from pathlib import Path

from minrl.core.errors import DamagedError
from minrl.core.files import atomic_folder
from minrl.core.locks import locked
from minrl.trainer.records.checksums import changed, write_sums

ANSWERS = "answers"  # next to the base models: their responses before training, and their final evaluations
TRUNKS = "trunks"  # next to the base models: the common beginnings of trials (`trainer.trial.trunks`)

log = logging.getLogger(__name__)


def made_once(folder: Path, description: str, fill: Callable[[Path], None]) -> Path:
    """Returns `folder`, and fills it with `fill` if it is missing or corrupted. `description` names it in a warning."""
    with locked(folder.with_name(f"{folder.name}.lock")):
        if not _is_whole(folder, description):
            try:
                with atomic_folder(folder) as temporary:
                    fill(temporary)
                    write_sums(temporary, (file for file in temporary.rglob("*") if file.is_file()))
            except OSError:
                if not _is_whole(folder, description):  # otherwise a machine that cannot see the lock was faster
                    raise
    return folder


def _is_whole(folder: Path, description: str) -> bool:
    """Whether the folder exists and is intact. A corrupted one is logged and removed."""
    if not folder.is_dir():
        return False
    try:
        corrupted = [str(file) for file in changed(folder)]
    except DamagedError as error:
        corrupted = [str(error)]
    if corrupted:
        log.warning("%s %s is damaged (%s): made again", description, folder, corrupted[0])
        shutil.rmtree(folder)
    return not corrupted
