"""A compressed copy of a trial's small records, so that the loss of one file loses no result and no checkpoint.

Each record is copied before it is written. Only `records.repair` reads the copies.
"""

import io
import zipfile
from collections.abc import Callable, Collection, Iterable, Mapping
from pathlib import Path

from minrl.core.errors import DamagedError, make_damaged_error
from minrl.core.files import read_bytes, write_atomically
from minrl.records.checksums import ZIP_ERRORS

BACKUP_FILE = "records.bak"  # a zip file; other suffixes would make it look like an archive of runs


def write_record(trial: Path, name: str, content: bytes) -> None:
    """Writes a file in the trial's folder, and its copy."""
    update_backup(trial, {name: content})
    write_atomically(trial / name, content)


def read_backup(trial: Path, only: Collection[str] | None = None) -> dict[str, bytes]:
    """The copies by their paths in the trial's folder; empty before minrl 0.9. Raises `DamagedError`."""
    try:
        content = read_bytes(trial / BACKUP_FILE)
    except FileNotFoundError:
        return {}
    try:
        with zipfile.ZipFile(io.BytesIO(content)) as archive:
            return {name: archive.read(name) for name in archive.namelist() if only is None or name in only}
    except (*ZIP_ERRORS, OSError) as error:  # this reads only memory, so no error is the disk's
        raise make_damaged_error(trial / BACKUP_FILE, "it is no intact zip file") from error


def read_intact_backup(trial: Path, only: Collection[str] | None = None) -> dict[str, bytes]:
    """Like `read_backup`, but empty for a corrupted file, which `minrl doctor` reports."""
    try:
        return read_backup(trial, only)
    except DamagedError:
        return {}


def update_backup(trial: Path, copies: Mapping[str, bytes], drop: Callable[[str], bool] = lambda name: False) -> None:
    """Adds the `copies`, after it has removed the earlier ones for which `drop` is true."""
    before = read_intact_backup(trial)
    after = {name: content for name, content in before.items() if not drop(name)} | dict(copies)
    if after == before:
        return
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as archive:
        for name, content in sorted(after.items()):
            archive.writestr(zipfile.ZipInfo(name), content, zipfile.ZIP_DEFLATED, compresslevel=1)
    write_atomically(trial / BACKUP_FILE, buffer.getvalue())


def read_existing_files(trial: Path, files: Iterable[Path]) -> dict[str, bytes]:
    """The `copies` of `update_backup` for files of this trial."""
    return {file.relative_to(trial).as_posix(): read_bytes(file) for file in files if file.is_file()}
