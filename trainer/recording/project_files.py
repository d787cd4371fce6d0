"""Finds a user's project, and names its files.

A project's root comes from `.git` and the ignore files, and never from git's answer.
"""

import os
from collections.abc import Mapping
from contextlib import suppress
from functools import cache
from itertools import islice
from pathlib import Path

from minrl.core.code_copy import find_copied_source
from minrl.core.file_versions import CONFIG_SUFFIXES, SCRIPT_SUFFIXES
from minrl.records.repository import IgnoreRules, find_repository

MAX_FILES_IN_FOLDER = 1000
MAX_CODE_BYTES = 2**20


def is_script(file: Path) -> bool:
    if file.suffix.lower() in SCRIPT_SUFFIXES:
        return True
    with suppress(OSError), open(file, "rb") as content:
        return content.read(2) == b"#!"
    return (find_copied_source(file) or b"").startswith(b"#!")


def find_project_root(folder: Path) -> Path:
    """The top of the repository with this folder, or else the folder itself. An ignored folder is in no repository."""
    folder = Path(os.path.realpath(folder))
    top = find_repository(folder)
    if top is None:
        return folder
    rules = IgnoreRules(top)
    below_top = (path for path in (folder, *folder.parents) if top in path.parents)
    return folder if any(rules.ignores(path, is_folder=True) for path in below_top) else top


def name_project_file(path: str | Path, root: Path) -> str:
    """The name of a file in records: its path from the project's root, or from the home folder, or else in full."""
    folder, name = os.path.split(os.path.abspath(path))
    real = Path(os.path.realpath(folder), name)
    for base, prefix in ((root, ""), (Path(os.path.realpath(os.path.expanduser("~"))), "~/")):
        if real.is_relative_to(base):
            return prefix + real.relative_to(base).as_posix()
    return str(real)


class ProjectLinks:
    """The links in the project's two upper levels. Code may resolve one, and then open only its target."""

    def __init__(self, root: Path) -> None:
        self._root = root
        entries = _scan_folder(root)
        entries += [inner for entry in entries if entry.is_dir(follow_symlinks=False) for inner in _scan_folder(entry)]
        links = [entry for entry in entries if entry.is_symlink()]
        targets = {os.path.relpath(link, root): Path(os.path.realpath(link)) for link in links}
        self._targets = {link: target for link, target in targets.items() if not root.is_relative_to(target)}
        self._list_aliases = cache(self._find_aliases)

    def add_aliases(self, versions: Mapping[str, str]) -> dict[str, str]:
        """Gives each file also its names through these links, so that a link with another target is an edit."""
        aliases = {alias: version for name, version in versions.items() for alias in self._list_aliases(name)}
        return {**aliases, **versions}

    def _find_aliases(self, name: str) -> list[str]:
        if not self._targets or name.endswith("/"):
            return []
        path = Path(os.path.abspath(locate_project_file(name, self._root)))
        return [
            str(link / path.relative_to(target))
            for link, target in self._targets.items()
            if path.is_relative_to(target)
        ]


def _scan_folder(folder: os.PathLike[str]) -> list[os.DirEntry[str]]:
    """The first entries that are not hidden."""
    with suppress(OSError), os.scandir(folder) as entries:  # it is gone, or the user may not list it
        return [entry for entry in islice(entries, MAX_FILES_IN_FOLDER) if not entry.name.startswith(".")]
    return []


def locate_project_file(name: str, root: Path) -> str:
    """The inverse of `name_project_file`."""
    return os.path.join(root, os.path.expanduser(name) if name.partition("/")[0] == "~" else name)


def is_code(file: Path) -> bool:
    """Whether it is a script or a configuration file. Other files count as data."""
    if find_copied_source(file) is not None:
        return True
    return (file.suffix.lower() in CONFIG_SUFFIXES or is_script(file)) and file.stat().st_size <= MAX_CODE_BYTES
