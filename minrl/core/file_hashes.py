"""SHA-256 hashes of files. Those of large files are cached, so that gigabytes of weights are read only once.

A cached hash is valid while the file's size, times and inode stay the same. Because file systems round times, a second
change shortly after the first can leave them the same. So the hash of a file that has just changed is not cached. If
two processes write the cache at the same time, one entry may be lost, and that file is read again.
"""

import hashlib
import json
import logging
import os
import time
from collections.abc import Iterable, Iterator, Mapping
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

from minrl.core.code_copy import (
    find_copied_source,
)
from minrl.core.errors import ConfigError
from minrl.core.files import cache_folder, write_json

MIN_CACHED_BYTES = 1 << 20  # bytes; hashes of smaller files are not cached, because reading them takes a millisecond
MIN_CACHED_AGE_NS = 2_000_000_000  # file systems round times, FAT to two seconds
MIN_LOGGED_BYTES = 1 << 30  # bytes; reading this much takes a while, so it is logged
MAX_CACHE_ENTRIES = 2000

log = logging.getLogger(__name__)

HashCache = dict[str, list[object]]  # a file's path: its `_stat_signature`, then its hash


def file_hash(file: Path) -> str:
    """The SHA-256 of a file's contents in hex. Raises `ConfigError` if it cannot be read."""
    return hash_files({file.name: file})[file.name]


def hash_files(files: Mapping[str, Path]) -> dict[str, str]:
    """The SHA-256 of each file in hex, by its name in `files`. Raises `ConfigError` if one cannot be read."""
    digests: dict[str, str] = {}
    uncached: dict[str, Path] = {}
    cache = _read_cache()
    for name, file in files.items():
        if (copied := find_copied_source(file)) is not None:
            digests[name] = hashlib.sha256(copied).hexdigest()
            continue
        entry = cache.get(os.path.realpath(file), [])
        signature = _stat_signature(file)
        if signature[0] >= MIN_CACHED_BYTES and entry[:-1] == signature:
            digests[name] = str(entry[-1])
        else:
            uncached[name] = file
    size = sum(_stat_signature(file)[0] for file in uncached.values())
    if size >= MIN_LOGGED_BYTES:
        folder = os.path.commonpath([file.parent for file in uncached.values()])
        log.warning(
            "reading %.1f GB in %s, for their checksums; this happens once, until they change", size / 1e9, folder
        )
    new_entries: HashCache = {}
    try:
        for name, file in uncached.items():
            digests[name] = _hash_file(file, new_entries)
    finally:
        _write_cache_entries(new_entries)
    return digests


def list_files_recursively(folder: Path, without: Iterable[str] = (".*",)) -> dict[str, Path]:
    """Every file below `folder` by its relative path, sorted. Names that match a pattern in `without` are left out.

    Symbolic links are followed, and broken ones are left out. Raises `ConfigError` for a folder that cannot be read.
    """
    return {
        file.relative_to(folder).as_posix(): file for file in sorted(_walk_files(folder, tuple(without), frozenset()))
    }


def _walk_files(folder: Path, without: tuple[str, ...], ancestors: frozenset[tuple[int, int]]) -> Iterator[Path]:
    """Yields the files below `folder`. A link to one of its `ancestors` is skipped, because it would loop forever."""
    try:
        stat = folder.stat()
        entries = [
            entry for entry in folder.iterdir() if not any(fnmatchcase(entry.name, pattern) for pattern in without)
        ]
        folders = {entry for entry in entries if entry.is_dir()}
        files = [entry for entry in entries if entry.is_file()]
    except OSError as error:
        raise _unreadable_error(folder, error) from error
    if (stat.st_dev, stat.st_ino) in ancestors:
        return
    yield from files
    for entry in folders:
        yield from _walk_files(entry, without, ancestors | {(stat.st_dev, stat.st_ino)})


def _hash_file(file: Path, new_entries: HashCache) -> str:
    """Adds the hash to `new_entries` if it may be cached."""
    started_ns, before = time.time_ns(), _stat_signature(file)
    try:
        with open(file, "rb") as content:
            digest = hashlib.file_digest(content, "sha256").hexdigest()
    except OSError as error:
        raise _unreadable_error(file, error) from error
    size, changed_ns = before[0], max(before[1], before[2])
    if size >= MIN_CACHED_BYTES and changed_ns < started_ns - MIN_CACHED_AGE_NS and _stat_signature(file) == before:
        new_entries[os.path.realpath(file)] = [*before, digest]
    return digest


def _stat_signature(file: Path) -> list[int]:
    """What shows whether a file has changed: size in bytes, times of the last change in ns, inode and device."""
    try:
        stat = file.stat()
    except OSError as error:
        raise _unreadable_error(file, error) from error
    return [stat.st_size, stat.st_mtime_ns, stat.st_ctime_ns, stat.st_ino, stat.st_dev]


def _unreadable_error(path: Path, error: OSError) -> ConfigError:
    return ConfigError(f"{path} cannot be read ({error.strerror}): a trial's id depends on it, so fix it")


# --- the cache --------------------------------------------------------------------------------------------------------


def _hash_cache_path() -> Path | None:
    """The file with the cached hashes; None for a user without a home folder."""
    folder = cache_folder()
    return None if folder is None else folder / "hashes.json"


def _read_cache() -> HashCache:
    """The cached hashes. Empty if the file is missing or damaged, and then all files are read again."""
    cache_file = _hash_cache_path()
    try:
        content = json.loads(cache_file.read_bytes()) if cache_file is not None else {}
    except OSError, ValueError:
        return {}
    if not isinstance(content, dict):
        return {}
    return {path: entry for path, entry in content.items() if isinstance(entry, list) and _is_hash(entry[-1:])}


def _is_hash(values: list[object]) -> bool:
    return all(isinstance(value, str) and len(value) == 64 for value in values) and bool(values)


def _write_cache_entries(entries: HashCache) -> None:
    cache_file = _hash_cache_path()
    if cache_file is None or not entries:
        return
    cache = {path: entry for path, entry in _read_cache().items() if path not in entries} | entries
    try:
        write_json(cache_file, dict(list(cache.items())[-MAX_CACHE_ENTRIES:]))
    except OSError:  # a full or read-only home folder only makes the next command slower
        return


def hash_json(content: Any) -> str:
    """16 hex digits over the canonical JSON text, so that neither the order of keys nor the process matters."""
    text = json.dumps(content, sort_keys=True, separators=(",", ":"))
    return hashlib.sha256(text.encode()).hexdigest()[:16]
