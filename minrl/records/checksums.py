"""Checksums of the permanent files in a folder, in the format of ``sha256sum --check SHA256SUMS``."""

import errno
import hashlib
import re
import struct
import zipfile
import zlib
from collections.abc import Iterable
from pathlib import Path

from minrl.core.errors import make_damaged_error
from minrl.core.files import TEMPORARY_NAME, read_bytes, write_atomically

CHECKSUMS_FILE = "SHA256SUMS"
_LINE = re.compile(r"([0-9a-f]{64})  (.+)")
_CRC_PREFIX = "# crc32 "  # checksum of the lines before it; sha256sum ignores this line
_KNOWN_PREFIX = "# known to differ: "  # before the name of a file that `minrl doctor --fix` has reported
# What zipfile raises for changed bytes.
ZIP_ERRORS = (zipfile.BadZipFile, zlib.error, struct.error, EOFError, OverflowError, RuntimeError, ValueError)


def write_checksums(folder: Path, files: Iterable[Path]) -> None:
    """Writes the checksums of `files`, which are below `folder`, except those that a killed process has left."""
    names = [file.relative_to(folder).as_posix() for file in sorted(files)]
    lines = "".join(f"{_file_sha256(folder / name)}  {name}\n" for name in names if not _is_temporary(name))
    _write_lines(folder, lines)


def _write_lines(folder: Path, lines: str) -> None:
    write_atomically(folder / CHECKSUMS_FILE, f"{lines}{_CRC_PREFIX}{zlib.crc32(lines.encode())}\n")


def read_checksums(folder: Path) -> list[str]:
    """The lines of the folder's checksums; empty if it has none. Raises `DamagedError` if they are corrupted."""
    try:
        lines, _, crc = read_bytes(folder / CHECKSUMS_FILE).decode(errors="replace").rpartition(_CRC_PREFIX)
    except FileNotFoundError:
        return []
    if crc.strip() != str(zlib.crc32(lines.encode())):
        raise make_damaged_error(folder / CHECKSUMS_FILE, "its own checksum does not match")
    return lines.splitlines()


def read_file_digests(folder: Path) -> dict[str, str]:
    """The recorded SHA-256 of each file, by its path in the folder. Raises like `read_checksums`."""
    return {match[2]: match[1] for match in map(_LINE.fullmatch, read_checksums(folder)) if match}


def find_checksum_mismatches(folder: Path, below: str = "", with_known: bool = True) -> list[Path]:
    """The files that are missing or have changed since the checksums were written. `below` is a prefix of their paths.

    with_known: also those of `record_known_mismatch`. Raises like `read_checksums`, and `OSError` if a read fails.
    """
    lines = read_checksums(folder)
    known = set() if with_known else {line.removeprefix(_KNOWN_PREFIX) for line in lines}
    expected = {match[2]: match[1] for match in map(_LINE.fullmatch, lines) if match and match[2].startswith(below)}
    # Up to minrl 0.7, the list had temporary files, too.
    names = [name for name in expected if not _is_temporary(name) and name not in known]
    return [folder / name for name in names if _file_sha256(folder / name) != expected[name]]


def record_known_mismatch(folder: Path, file: Path) -> None:
    """Notes that the user knows of this file's change. Its checksum stays, so nothing takes it for the original."""
    lines = [*read_checksums(folder), _KNOWN_PREFIX + file.relative_to(folder).as_posix()]
    _write_lines(folder, "".join(f"{line}\n" for line in lines))


def find_zip_corruption(file: Path) -> str | None:
    """What is wrong with a zip file, such as one of `torch.save`, or None. Raises `OSError` if a read fails."""
    try:
        with zipfile.ZipFile(file) as archive:
            entry = archive.testzip()
    except (*ZIP_ERRORS, OSError) as error:
        # zipfile reports some failed reads as a bad file, and a corrupted offset fails as an invalid argument.
        for cause in (error, error.__context__):
            if isinstance(cause, OSError) and cause.errno not in (None, errno.ENOENT, errno.EINVAL):
                raise OSError(cause.errno, cause.strerror, str(file)) from error
        return f"{file} is damaged ({str(error) or type(error).__name__})"
    return None if entry is None else f"{file} is damaged ({entry} has another checksum)"


def _is_temporary(name: str) -> bool:
    return any(map(TEMPORARY_NAME.fullmatch, name.split("/")))


def _file_sha256(file: Path) -> str | None:
    """The hash of a file; None if it is missing.

    Not cached, because a disk can corrupt a file without changing its times.
    """
    try:
        with open(file, "rb") as content:
            return hashlib.file_digest(content, "sha256").hexdigest()
    except FileNotFoundError, NotADirectoryError, IsADirectoryError:
        return None
