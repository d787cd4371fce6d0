"""Gives a file's content a short version, for the record of a score's origin."""

import hashlib
import os
import re
from collections.abc import Collection, Iterable
from pathlib import Path
from stat import S_ISREG

from minrl.core.code_copy import find_copied_source
from minrl.core.errors import ConfigError
from minrl.core.file_hashes import MIN_CACHED_BYTES, file_hash, hash_files

FileStamp = tuple[int, int, int]

SCRIPT_SUFFIXES = (".py", ".sh", ".bash", ".zsh", ".pl", ".rb", ".r", ".jl", ".js", ".lua")
CONFIG_SUFFIXES = (".yaml", ".yml", ".toml", ".ini", ".cfg", ".gin")
CODE_SUFFIXES = (*SCRIPT_SUFFIXES, *CONFIG_SUFFIXES)
VERSION_DIGITS = 12
MAX_READ_BYTES = 64 << 20
MAX_HASHED_BYTES = 2 << 30  # the middle of a larger file counts by the time of its last change
_SAMPLE_BYTES = 1 << 20
_DETAIL = re.compile(r"~[0-9a-f]+")
_STRING_OR_COMMENT = re.compile(
    rb'("""[^"\\]*(?:(?:\\.|"(?!""))[^"\\]*)*"""'
    rb"|'''[^'\\]*(?:(?:\\.|'(?!''))[^'\\]*)*'''"
    rb'|"[^"\\\n]*(?:\\.[^"\\\n]*)*"'
    rb"|'[^'\\\n]*(?:\\.[^'\\\n]*)*')"
    rb"|#[^\n]*",
    re.DOTALL,
)


def read_file_version(path: str) -> str | None:
    """The version of a file, or of its submitted copy. None if it is no regular file, or cannot be read.

    A path with a final slash stands for the names, sizes and times of the files directly in that folder.
    """
    if path.endswith("/"):
        return _read_folder_version(path)
    content = read_versioned_content(path)
    if content is None:
        return None
    stamp = read_file_stamp(path)
    if stamp is None or stamp[1] <= MAX_READ_BYTES:
        return hash_content(content)
    try:
        detail = file_hash(Path(path)) if stamp[1] <= MAX_HASHED_BYTES else hash_content(b"%d" % stamp[0])
    except ConfigError:  # it has just been removed
        return None
    return add_version_detail(hash_content(content), detail)


def _read_folder_version(folder: str) -> str | None:
    try:
        stamps = {name: read_file_stamp(os.path.join(folder, name)) for name in os.listdir(folder)}
    except OSError:
        return None
    return hash_content(repr(sorted((name, stamp[:2]) for name, stamp in stamps.items() if stamp)).encode())


def add_version_detail(version: str, digest: str) -> str:
    """Distinguishes contents that have the same `version`. A record without the detail is compared without it."""
    return f"{version}~{digest[:VERSION_DIGITS]}"


def remove_version_detail(version: str) -> str:
    return _DETAIL.sub("", version)


def matches_version(recorded: str, present: str | None) -> bool:
    return present is not None and recorded in (present, remove_version_detail(present))


def read_file_versions(paths: Collection[str]) -> dict[str, str | None]:
    """`read_file_version` of each path, with `read_data_versions` for the large files."""
    known = read_data_versions(paths)
    return {path: known.get(path) or read_file_version(path) for path in paths}


def read_data_versions(paths: Iterable[str]) -> dict[str, str]:
    """The versions of the large files among these, which are read only once until they change. Scripts are left out."""
    large = {path: Path(path) for path in paths if _is_large_data(path)}
    try:
        return {path: digest[:VERSION_DIGITS] for path, digest in hash_files(large).items()} if large else {}
    except ConfigError:  # one has just been removed. `read_file_version` skips it
        return {}


def _is_large_data(path: str) -> bool:
    try:
        if path.endswith(".py") or not MIN_CACHED_BYTES <= os.path.getsize(path) <= MAX_READ_BYTES:
            return False
        with open(path, "rb") as file:
            return file.read(2) != b"#!"
    except OSError:
        return False


def hash_content(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()[:VERSION_DIGITS]


def read_versioned_content(path: str) -> bytes | None:
    """What counts of a file: Python without comments and empty lines, and of a huge file its size and both ends."""
    content = find_copied_source(path)
    if content is None:
        if not os.path.isfile(path):
            return None
        try:
            content = _read_whole_or_ends(path)
        except OSError:
            return None
    return strip_python_comments(content) if path.endswith(".py") else content


def read_file_stamp(path: str | Path) -> FileStamp | None:
    """A value that changes whenever the file is written; None if it is gone, or no regular file."""
    try:
        stat = os.stat(path)
    except OSError:
        return None
    return (stat.st_mtime_ns, stat.st_size, stat.st_ino) if S_ISREG(stat.st_mode) else None


def _read_whole_or_ends(path: str) -> bytes:
    with open(path, "rb") as file:
        size = os.fstat(file.fileno()).st_size
        if size <= MAX_READ_BYTES:
            return file.read()
        start = file.read(_SAMPLE_BYTES)
        file.seek(size - _SAMPLE_BYTES)
        return b"%d\0%b%b" % (size, start, file.read(_SAMPLE_BYTES))


def strip_python_comments(source: bytes) -> bytes:
    """The lines of code, and then the strings. A pattern does this, because parsing a large project takes seconds."""
    parts = _STRING_OR_COMMENT.split(source)
    strings = parts[1::2]  # None for a comment
    code = b"".join(text + b"\0" if string else text for text, string in zip(parts[::2], [*strings, None], strict=True))
    lines = filter(None, map(bytes.rstrip, code.splitlines()))
    return b"\n".join([*lines, *filter(None, strings)])
