"""Checksums of the permanent files in a folder, in the format of ``sha256sum --check SHA256SUMS``."""

from __future__ import annotations

import hashlib
import re
import zlib
from collections.abc import Iterable
from pathlib import Path

from minrl.core.errors import make_damaged_error
from minrl.core.files import TEMPORARY_NAME, read_bytes, write_atomically

CHECKSUMS_FILE = "SHA256SUMS"
_LINE = re.compile(r"([0-9a-f]{64})  (.+)")
_CRC_PREFIX = "# crc32 "  # checksum of the lines before it; sha256sum ignores this line


def write_checksums(folder: Path, files: Iterable[Path]) -> None:
    """Writes the checksums of `files`, which are below `folder`, except those that a killed process has left."""
    names = [file.relative_to(folder).as_posix() for file in sorted(files)]
    lines = "".join(f"{_file_sha256(folder / name)}  {name}\n" for name in names if not _is_temporary(name))
    write_atomically(folder / CHECKSUMS_FILE, f"{lines}{_CRC_PREFIX}{zlib.crc32(lines.encode())}\n")


def find_checksum_mismatches(folder: Path, below: str = "") -> list[Path]:
    """The files that are missing or have changed since the checksums were written. `below` is a prefix of their paths.

    Empty if the folder has no checksums. Raises `DamagedError` if they cannot be read.
    """
    try:
        lines, _, crc = read_bytes(folder / CHECKSUMS_FILE).decode(errors="replace").rpartition(_CRC_PREFIX)
    except FileNotFoundError:
        return []
    if crc.strip() != str(zlib.crc32(lines.encode())):
        raise make_damaged_error(folder / CHECKSUMS_FILE, "its own checksum does not match")
    matches = [_LINE.fullmatch(line) for line in lines.splitlines()]
    expected = {match[2]: match[1] for match in matches if match and match[2].startswith(below)}
    permanent = [name for name in expected if not _is_temporary(name)]  # up to minrl 0.7, the list had others, too
    return [folder / name for name in permanent if _file_sha256(folder / name) != expected[name]]


def _is_temporary(name: str) -> bool:
    return any(map(TEMPORARY_NAME.fullmatch, name.split("/")))


def _file_sha256(file: Path) -> str | None:
    """The hash of a file; None if it cannot be read.

    Not cached, because a disk can corrupt a file without changing its times.
    """
    try:
        with open(file, "rb") as content:
            return hashlib.file_digest(content, "sha256").hexdigest()
    except OSError:
        return None
