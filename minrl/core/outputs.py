"""Writes the files that commands make for the user, such as figures and tables, without losing the user's edits.

The hash of each file is kept in the user's cache folder, so that minrl adds no files to the folder of a paper.
"""

import hashlib
import logging
import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from minrl.core.errors import ConfigError
from minrl.core.files import cache_folder, find_free_path, link_or_copy, write_atomically

log = logging.getLogger(__name__)


def write_output(path: Path, content: str | bytes) -> None:
    """Writes the file. If that would lose edits, the file is first renamed to NAME.bak, with a warning."""
    data = content.encode() if isinstance(content, str) else content
    if has_edits(path) and path.read_bytes() != data:
        kept = path.rename(find_free_path(path.with_name(f"{path.name}.bak")))
        log.warning("%s may have your edits, so it is kept as %s", path, kept.name)
    write_atomically(path, data)
    if (receipt := _get_receipt(path)) is not None:
        with suppress(OSError):  # with a read-only home folder, each earlier version is kept
            receipt.parent.mkdir(parents=True, exist_ok=True)
            receipt.write_bytes(hashlib.sha256(data).digest())


def has_edits(path: Path) -> bool:
    """Whether the file has other content than `write_output` last wrote there for this user."""
    if not path.is_file() or not (present := path.read_bytes()):
        return False
    receipt = _get_receipt(path)
    return receipt is None or not os.path.isfile(receipt) or receipt.read_bytes() != hashlib.sha256(present).digest()


def _get_receipt(path: Path) -> Path | None:
    folder = cache_folder()
    return None if folder is None else folder / "outputs" / hashlib.sha256(bytes(path.resolve())).hexdigest()


def write_new_folder(folder: Path, files: Mapping[str, bytes | Path]) -> None:
    """Writes the files by their relative paths, or copies them. The folder appears complete or not at all.

    Raises `ConfigError` if it exists or cannot be written.
    """
    if os.path.lexists(folder):
        raise ConfigError(f"{folder} exists: name a new folder with --out")
    try:
        folder.parent.mkdir(parents=True, exist_ok=True)
        with TemporaryDirectory(prefix=".minrl-", dir=folder.parent) as scratch:
            for path, content in files.items():
                file = Path(scratch, "new", path)
                file.parent.mkdir(parents=True, exist_ok=True)
                if isinstance(content, Path):
                    link_or_copy(content.resolve(), file)
                else:
                    file.write_bytes(content)
            Path(scratch, "new").rename(folder)
    except OSError as error:
        raise ConfigError(f"cannot write {folder} ({error.strerror}): name another folder with --out") from error
