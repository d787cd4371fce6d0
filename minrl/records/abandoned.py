"""Moves files out of the way instead of deleting them. Only the user deletes what is in ``abandoned/``."""

import logging
import os
import shutil
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

from minrl.core.files import find_free_path, write_atomically

ABANDONED_DIR = "abandoned"
REASON_FILE = "reason.txt"

log = logging.getLogger(__name__)


def move_aside(folder: Path, paths: Iterable[Path], reason: str) -> Path | None:
    """Moves files and folders below `folder` to ``abandoned/<time>/`` there, and logs that.

    Returns the new folder; None if all `paths` are missing or empty.
    """
    return _keep(folder, paths, reason, shutil.move)


def copy_aside(folder: Path, files: Iterable[Path], reason: str) -> Path | None:
    """Like `move_aside`, for files that are about to be replaced, and must not be missing meanwhile."""
    return _keep(folder, files, reason, shutil.copyfile)


def _keep(folder: Path, paths: Iterable[Path], reason: str, transfer: Callable[[Path, Path], object]) -> Path | None:
    kept = [path for path in paths if _has_content(path)]
    if not kept:
        return None
    target = find_free_path(folder / ABANDONED_DIR / time.strftime("%Y%m%d-%H%M%S"))
    write_atomically(target / REASON_FILE, os.fsencode(f"{reason}\n"))
    for path in kept:
        destination = target / path.relative_to(folder)
        destination.parent.mkdir(parents=True, exist_ok=True)
        transfer(path, destination)
    log.warning("%s", _describe(reason, target))
    return target


def _has_content(path: Path) -> bool:
    return any(path.iterdir()) if path.is_dir() else os.path.lexists(path)


def describe_abandoned_files(folder: Path, since: float) -> Iterator[str]:
    """A line for each time that files of `folder` were moved aside after `since`, in seconds since the epoch."""
    for file in sorted(folder.glob(f"{ABANDONED_DIR}/*/{REASON_FILE}")):
        if file.stat().st_mtime >= since:
            yield _describe(file.read_text(encoding="utf-8", errors="replace").strip(), file.parent)


def _describe(reason: str, target: Path) -> str:
    return f"{reason}. The earlier files are kept in {target}"
