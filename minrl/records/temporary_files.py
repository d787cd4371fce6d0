"""Finds and removes the temporary files that killed processes have left."""

import os
import shutil
import socket
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from minrl.core.files import TEMPORARY_NAME, get_temporary_path
from minrl.core.full_disk import skip_without_space
from minrl.core.processes import is_process_alive
from minrl.records.abandoned import ABANDONED_DIR

MAX_WRITING_S = 3600.0  # another host has given up a file that has not changed for this long
_USER_FOLDERS = {ABANDONED_DIR, "output", "results"}  # in a trial's folder; minrl writes no temporary files there


def find_leftover_files(folder: Path) -> Iterator[Path]:
    """The temporary files and folders below `folder` that no process is writing."""
    for parent, folders, files in os.walk(folder):
        for name in sorted((*folders, *files)):
            if (match := TEMPORARY_NAME.fullmatch(name)) and _has_lost_its_writer(Path(parent, name), int(match[1])):
                yield Path(parent, name)
        skipped = _USER_FOLDERS if {"environment.json", "status.json"} & set(files) else {ABANDONED_DIR}
        folders[:] = sorted(name for name in folders if name not in skipped and not TEMPORARY_NAME.fullmatch(name))


def _has_lost_its_writer(path: Path, pid: int) -> bool:
    if path.name.endswith(f".{socket.gethostname()}.{pid}.tmp"):
        return not is_process_alive(pid)
    try:
        return time.time() - max(entry.lstat().st_mtime for entry in (path, *path.rglob("*"))) > MAX_WRITING_S
    except FileNotFoundError:  # its writer has just renamed it
        return False


def remove_leftover_files(folder: Path) -> None:
    """Removes those of `find_leftover_files`. `minrl doctor` reports any that this user may not remove."""
    for path in find_leftover_files(folder):
        with suppress(OSError):
            remove_temporary_path(path)


def remove_folder(folder: Path) -> None:
    """Removes a folder so that a kill leaves only a temporary one, and no half of it."""
    with skip_without_space():  # the longer name may need a block
        folder = folder.rename(get_temporary_path(folder))
    shutil.rmtree(folder)


def remove_temporary_path(path: Path) -> None:
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)
