"""Decides which of a user's files minrl may copy, and who may read the copies.

A file is *private* if other users cannot read it, or if git ignores it. Its copies stay in the runs folder. It is
*secret* if it is more private than the sweep file: the user has then chosen that, so it may hold keys, and has no copy.
"""

import json
import os
import stat
from collections.abc import Collection, Iterable
from contextlib import suppress
from functools import cache, partial
from pathlib import Path

from minrl.core.code_copy import normalize_code_path
from minrl.core.files import atomic_path
from minrl.records.repository import find_ignored_files

PRIVATE_VARIABLE = "MINRL_PRIVATE_FILES"  # `minrl submit` lists them for its job, which has no repository
OWNER_ONLY = 0o600
MAX_GUESSABLE_BYTES = 2**20  # a larger file is data, whose hash lets colleagues reuse trials
_READABLE_BY_ALL = stat.S_IRGRP | stat.S_IROTH


def find_private_files(files: Iterable[str | Path], project: Path) -> set[str]:
    """The private ones of `files`, by their `normalize_code_path`. A link is private if its target is."""
    return _find_restricted_files(files, project.resolve(), _READABLE_BY_ALL, spares_project=False)


def find_guessable_files(files: Iterable[str | Path], project: Path) -> list[str]:
    """The private ones that are small enough to hold a password, whose hashes must stay in the runs folder."""
    resolve_folder, get_readers = cache(os.path.realpath), cache(partial(_get_folder_readers, project.resolve()))
    guessable, targets = [], {}
    for file in map(os.path.abspath, files):
        with suppress(OSError):  # it is gone
            folder, name = os.path.split(os.path.realpath(file) if os.path.islink(file) else file)
            if (status := os.stat(file)).st_size > MAX_GUESSABLE_BYTES:
                continue
            if _READABLE_BY_ALL & ~(status.st_mode & get_readers(resolve_folder(folder))):
                guessable.append(file)
            else:
                targets[file] = os.path.join(resolve_folder(folder), name)
    ignored = find_ignored_files(set(targets.values())) | _list_submitted_private_files()
    return guessable + [file for file, target in targets.items() if target in ignored]


def find_secret_files(files: Iterable[str | Path], sweep_file: Path) -> set[str]:
    """`find_private_files` without those that share their restriction with the sweep, as after ``umask 077``."""
    project = sweep_file.parent.resolve()
    readers = _get_readers(sweep_file if sweep_file.exists() else project, project)
    is_scratch = bool(find_ignored_files([str(project / "any-new-file")]))
    return _find_restricted_files(files, project, readers, spares_project=is_scratch)


def _find_restricted_files(files: Iterable[str | Path], project: Path, readers: int, spares_project: bool) -> set[str]:
    """The files that one of `readers` cannot read, or that git ignores. spares_project: git does not count there."""
    targets = {normalize_code_path(file): os.path.realpath(file) for file in files}
    paths = {*targets, *targets.values()}
    found = {path for path in paths if readers & ~_get_readers(Path(path), project)}
    found |= _list_submitted_private_files()
    found |= find_ignored_files(path for path in paths if not (spares_project and Path(path).is_relative_to(project)))
    return {path for path, target in targets.items() if path in found or target in found}


def _list_submitted_private_files() -> set[str]:
    return set(map(normalize_code_path, json.loads(os.environ.get(PRIVATE_VARIABLE, "[]"))))


def _get_readers(file: Path, project: Path) -> int:
    """The bits that let the group and others read a file. `project` and the folders above it do not count."""
    with suppress(FileNotFoundError, NotADirectoryError):  # only its copy is left
        return file.stat().st_mode & _get_folder_readers(project, os.path.dirname(os.path.realpath(file)))
    return _READABLE_BY_ALL


def _get_folder_readers(project: Path, real_folder: str) -> int:
    readers = _READABLE_BY_ALL
    for folder in (Path(real_folder), *Path(real_folder).parents):
        if not project.is_relative_to(folder):
            readers &= folder.stat().st_mode << 2  # the bits to enter it, in the place of those to read
    return readers


def choose_copy_modes(files: Collection[str], project: Path) -> dict[str, int]:
    """The permissions for copies of those files that exist. Others can read a copy only if the file is not private."""
    private = find_private_files(files, project)
    modes = {}
    for file in filter(os.path.exists, files):
        readers = _get_readers(Path(file), project.resolve())
        if file in private:  # a new file may get another group
            readers &= stat.S_IRGRP if os.stat(file).st_gid == os.getegid() else 0
        modes[file] = OWNER_ONLY | readers
    return modes


def is_public_copy(path: Path) -> bool:
    return bool(path.stat().st_mode & stat.S_IROTH)


def write_copy(path: Path, content: bytes, mode: int) -> None:
    """Writes the copy of a file. mode: from `choose_copy_modes`."""
    with atomic_path(path) as temporary:
        temporary.touch(OWNER_ONLY)
        temporary.write_bytes(content)
        if not mode & stat.S_IROTH and temporary.stat().st_gid != os.getegid():  # the folder has passed on its group
            mode &= OWNER_ONLY
        with suppress(PermissionError):  # the file system has no permissions
            temporary.chmod(mode)
