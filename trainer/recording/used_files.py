"""Turns what a trial's processes open into an origin: the files and packages that they read, and their outputs."""

import os
import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Literal, NamedTuple

from minrl.core.code_copy import read_from_copy
from minrl.core.file_versions import FileStamp, read_file_stamp, read_file_version
from minrl.core.package import OWN
from minrl.records.origin import ABSENT, UNKNOWN_VERSION, Origin, hash_entry_names, start_histories
from minrl.trainer.recording.packages import SiteFolder, read_package_versions, split_installed_path
from minrl.trainer.recording.project_files import MAX_FILES_IN_FOLDER, FileNamer, ProjectLinks

MAX_FILES = 20_000  # that are recorded one by one. Further ones count through their folder
_SYSTEM_PATH = re.compile(r"/(?:etc|run|bin|sbin|lib\w*|usr(?!/src/)|var/(?:cache|lib|run)|snap|nix)/")
_NO_INPUT = re.compile(
    r"/(?:\.git/|__pycache__/|\.env(?:\.local)?$|\.minrl-|minrl-code-|pyvenv\.cfg$)"
    r"|\.(?:dist|egg)-info(?:/|$)|-packages/[^/]*\.pth$"
)
_ENVIRONMENT_PART = re.compile(r"/(?:bin|lib\w*|share|include|etc|ssl|conda-meta)/")
_HUB_FILE = re.compile(r"/(?:models|datasets)--([^/]+)/snapshots/([0-9a-f]{40})/")


class FileEvent(NamedTuple):
    """What a process was about to do with a path. stamp: of the file before that.

    Kinds: read, run (a program), list (a folder), write (a new content), move (to this path), update (it may change
    the present content), and blind: minrl cannot see what this process opens.
    """

    kind: Literal["read", "run", "list", "write", "move", "update", "blind"]
    path: str
    stamp: FileStamp | None


class UsedFiles:
    """What one command has used so far. named: the paths that the command names."""

    def __init__(self, root: Path, named: Collection[Path]) -> None:
        self._root, self._name_file = root, FileNamer(root, named).name_file
        self._named = {os.path.abspath(path) for path in named}
        self._links = ProjectLinks(root)
        self._listed: set[str] = set()
        self._skipped: tuple[str, ...] = ()
        self._get_site, self._find_environment = cache(SiteFolder), cache(self._search_environment)
        self._stamps: dict[str, FileStamp | None] = {}  # of the files that were read, by path
        self._versions: dict[str, str] = {}
        self._changed: dict[str, str] = {}
        self._updated: dict[str, FileStamp | None] = {}  # files that were opened for changes
        self._written: dict[str, bool] = {}  # whether the earlier content was used
        self._moved: set[str] = set()
        self._counts = Counter[str]()
        self._large_folders: dict[str, str] = {}
        self._folders: dict[str, str] = {}
        self._setup: dict[str, str] = {}
        self._sites: dict[str, set[str]] = defaultdict(set)  # by the name of a package
        self._installed: dict[tuple[str, str], bool] = {}
        self._add_folder(str(root))
        self.skip_folder(OWN)

    def skip_folder(self, folder: str | Path) -> None:
        self._skipped += (os.path.abspath(folder) + "/", os.path.realpath(folder) + "/")

    def add_events(self, events: Iterable[FileEvent]) -> None:
        with read_from_copy({}):
            for event in events:
                self._add_event(event)

    def _add_event(self, event: FileEvent) -> None:
        kind, path, stamp = event
        path = os.path.realpath(path) if "/../" in path else os.path.normpath(path)
        is_read = kind in ("read", "run")
        if (path + "/").startswith(self._skipped) or _NO_INPUT.search(path):
            return
        if is_read and (hub_file := _HUB_FILE.search(path)):
            self._setup[hub_file[1].replace("--", "/")] = hub_file[2]
        elif installed := split_installed_path(path):
            if is_read and not self._add_packages(*installed):
                self._add_read(path, stamp)
        elif not self._is_users(path):
            return
        elif is_read:
            self._add_read(path, stamp)
        elif kind == "list":
            self._add_folder(path)
            self._listed.add(path)
        elif kind == "update":
            self._updated.setdefault(path, stamp)
        else:
            self._written.setdefault(path, path in self._stamps)
            self._moved.update([path] if kind == "move" else [])

    def _is_users(self, path: str) -> bool:
        """Whether it is no part of the system or of a Python installation, and no hidden file outside the project."""
        environment = self._find_environment(os.path.dirname(path))
        if environment and _ENVIRONMENT_PART.match(path.removeprefix(environment) + "/"):
            return False
        if path.startswith((f"{self._root}/", *self._named)):
            return True
        name = self._name_file(path)
        return name[0] not in "/~" or not (_SYSTEM_PATH.match(path + "/") or "/." in name)

    def _search_environment(self, folder: str) -> str | None:
        """The Python installation or environment with this folder. One that contains the project does not count."""
        if self._root.is_relative_to(folder):
            return None
        if any(os.path.exists(f"{folder}/{name}") for name in ("pyvenv.cfg", "conda-meta", "include/Python.h")):
            return folder
        if any(Path(folder, "lib").glob("python3*/os.py")):
            return folder
        return self._find_environment(os.path.dirname(folder))

    def add_libraries(self, packages: Collection[str]) -> None:
        """Adds these packages of each Python environment that the command names, whether or not it imports them."""
        environments = filter(None, (self._find_environment(os.path.dirname(path)) for path in self._named))
        for site in {site for folder in environments for site in Path(folder).glob("lib/python*/site-packages")}:
            for package in packages:
                self._add_packages(str(site), package.replace("-", "_"))

    def _add_packages(self, folder: str, entry: str) -> bool:
        """False if no package has installed this entry."""
        if (folder, entry) not in self._installed:
            site = self._get_site(folder)
            environment = self._find_environment(folder)
            # An environment that the command names is a difference that the sweep file asks for.
            is_named = environment and any(path.startswith(environment + "/") for path in self._named)
            place = f" in {self._name_file(environment)}" if environment and is_named and not site.is_minrls else ""
            for package in site.list_packages(entry):
                self._sites[package + place].add("" if site.is_minrls else self._name_file(folder))
            self._setup |= read_package_versions(self._sites, self._root, self._get_site)
            self._installed[folder, entry] = bool(site.list_packages(entry)) or entry.startswith("_")
        return self._installed[folder, entry]

    def _add_read(self, path: str, stamp: FileStamp | None) -> None:
        if self._is_written(path):
            return
        if path in self._stamps:
            if stamp != self._stamps[path]:
                self._check_file(path, stamp)
            return
        folder = os.path.dirname(path)
        self._add_folder(folder)
        self._counts[folder] += 1
        if len(self._stamps) >= MAX_FILES or self._counts[folder] > MAX_FILES_IN_FOLDER:
            if folder not in self._large_folders:
                self._large_folders[folder] = read_file_version(folder + "/") or ABSENT
            return
        self._stamps[path] = stamp
        self._versions[path] = read_file_version(path) or ABSENT
        if read_file_stamp(path) != stamp:  # the process has read an earlier content
            self._changed[path] = UNKNOWN_VERSION

    def _is_written(self, path: str) -> bool:
        return path in self._written or bool(self._moved and self._moved.intersection(map(str, Path(path).parents)))

    def _add_folder(self, path: str) -> None:
        if path not in self._folders:
            with suppress(OSError):  # it is gone, or the user may only pass through it
                self._folders[path] = hash_entry_names(os.listdir(path))

    def check_for_edits(self) -> None:
        """Notices edits of files that may still be open. Python reads a module at once, so modules are left out."""
        with read_from_copy({}):
            for path, stamp in list(self._stamps.items()):
                if not path.endswith(".py") and (present := read_file_stamp(path)) not in (stamp, None):
                    self._check_file(path, present)

    def _check_file(self, path: str, stamp: FileStamp | None) -> None:
        self._stamps[path] = stamp
        if path in self._written or path in self._updated or path in self._changed:
            return
        version = read_file_version(path)
        if read_file_stamp(path) != stamp:
            self._changed[path] = UNKNOWN_VERSION
        elif version != self._versions[path]:
            self._changed[path] = version or ABSENT

    def describe(self, has_ended: bool) -> Origin:
        """The outputs get their versions only at the end."""
        written = {path: True for path, stamp in self._updated.items() if read_file_stamp(path) != stamp}
        written |= self._written
        if has_ended:
            written |= {str(path): False for folder in self._moved for path in Path(folder).rglob("*")}
        outputs = {
            self._name_file(path): UNKNOWN_VERSION if uses_content else (has_ended and read_file_version(path)) or ""
            for path, uses_content in list(written.items())[:MAX_FILES]
            if uses_content or os.path.isfile(path)
        }
        read = {path: version for path, version in self._versions.items() if path not in written}
        versions = self._links.add_aliases({self._name_file(path): version for path, version in read.items()})
        written_folders = set(map(os.path.dirname, written))
        for folder, version in self._large_folders.items():
            if folder in written_folders:
                outputs[self._name_file(folder) + "/"] = UNKNOWN_VERSION
            else:
                versions[self._name_file(folder) + "/"] = version
        return Origin(
            start_histories(versions),
            start_histories(self._setup),
            changed={self._name_file(path): version for path, version in self._changed.items() if path in read},
            written=outputs,
            folders={self._name_file(path): entries for path, entries in self._folders.items()},
            packages={name: tuple(sorted(sites)) for name, sites in self._sites.items()},
            listed=frozenset(map(self._name_file, self._listed)),
        )
