"""Decides which of a user's files minrl may copy, and who may read the copies.

A file is *private* if other users cannot read it, or if git ignores it. Its copies stay in the runs folder. It is
*secret* if it is more private than the sweep file: the user has then chosen that, so it may hold keys, and has no copy.
"""

import json
import os
import stat
from collections.abc import Collection, Iterable
from contextlib import suppress
from pathlib import Path

from minrl.core.code_copy import normalize_code_path
from minrl.core.files import atomic_path
from minrl.records.repository import find_ignored_files

PRIVATE_VARIABLE = "MINRL_PRIVATE_FILES"  # `minrl submit` lists them for its job, which has no repository
OWNER_ONLY = 0o600
_READABLE_BY_ALL = stat.S_IRGRP | stat.S_IROTH


def find_private_files(files: Iterable[str | Path], project: Path) -> set[str]:
    """The private ones of `files`, by their `normalize_code_path`. A link is private if its target is."""
    return _find_restricted_files(files, project.resolve(), _READABLE_BY_ALL, spares_project=False)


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
    found |= set(map(normalize_code_path, json.loads(os.environ.get(PRIVATE_VARIABLE, "[]"))))
    found |= find_ignored_files(path for path in paths if not (spares_project and Path(path).is_relative_to(project)))
    return {path for path, target in targets.items() if path in found or target in found}


def _get_readers(file: Path, project: Path) -> int:
    """The bits that let the group and others read a file. `project` and the folders above it do not count."""
    readers = _READABLE_BY_ALL
    with suppress(FileNotFoundError, NotADirectoryError):  # only its copy is left
        readers &= file.stat().st_mode
        for folder in Path(os.path.realpath(file)).parents:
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
