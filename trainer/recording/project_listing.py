"""Lists a project and the folders that a command names, with the version of each file.

Large data count by names, sizes and times, in one entry for each folder. So the time to read a project has a limit.
"""

import os
import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from functools import cached_property
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from minrl.core.code_copy import read_from_copy
from minrl.core.file_versions import (
    CODE_SUFFIXES,
    SCRIPT_SUFFIXES,
    FileStamp,
    hash_content,
    read_file_stamp,
    read_file_versions,
    read_versioned_content,
)
from minrl.core.no_inputs import is_document, is_machine_path, is_note, is_output_folder, is_tool_folder
from minrl.core.notes import print_note_once
from minrl.core.terminal import escape_unprintable
from minrl.records.repository import list_tracked_files, read_ignore_file
from minrl.trainer.recording.project_files import MAX_FILES_IN_FOLDER, is_script

IGNORE_FILE = ".minrlignore"
MAX_LISTED_FILES = 1_000_000  # in the project, and in each named folder
MAX_READ_FILES = 20_000  # of these, so many count by their content
MAX_GROUP_BYTES = 2**30  # of the data that count by their content, in a named folder or one at the top
_SMALL_BYTES = 2**20
_MINRL_KEYS = re.compile(rb"^(?:variants|claims) *:", re.MULTILINE)  # of sweep files and claims files

type Stamps = Mapping[str, FileStamp]  # by absolute path


class ListedFile(NamedTuple):
    """A file, or the large data of a folder. is_users: it is a script, or git tracks it. Others may be outputs."""

    path: str
    version: str
    stamp: FileStamp | None
    is_users: bool


class ProjectListing:
    """The files as they are on first use. earlier: a listing whose versions still hold for unchanged files.

    Attributes:
        unread: The names of the files and folders that `IGNORE_FILE` has left out.
    """

    def __init__(self, root: Path, earlier: ProjectListing | None = None) -> None:
        self.root, self._prefix = root, os.path.join(root, "")
        self._home = os.path.join(os.path.realpath(os.path.expanduser("~")), "")
        self._ignored = read_ignore_file(root / IGNORE_FILE)
        self._versions: dict[tuple[str, FileStamp], str | None] = dict(earlier._versions) if earlier else {}
        self._named: dict[str, Mapping[str, ListedFile]] = {}
        self._projects: dict[tuple[str, ...], dict[str, ListedFile]] = {}
        self.unread: set[str] = set()

    def name_path(self, path: str) -> str:
        """Like `name_project_file`, but links stay in the name. So a link with another target is another version."""
        for prefix, start in ((self._prefix, ""), (self._home, "~/")):
            if path.startswith(prefix):
                return start + path.removeprefix(prefix) or "./"
        return path

    def is_unread(self, name: str) -> bool:
        """Whether the user has said that no trial reads this file or folder."""
        return self._ignored.match_file(name.lstrip("/"))

    @cached_property
    def _tracked(self) -> frozenset[str]:
        return frozenset(self._prefix + name for name in list_tracked_files(self.root))

    @cached_property
    def stamps(self) -> Stamps:
        """All files of the project outside its hidden folders. Of a folder for outputs, only the tracked code."""
        code = (path for path in self._tracked if path.endswith(CODE_SUFFIXES) and "/." not in self.name_path(path))
        tracked = {path: stamp for path in code if not self._skip(path) and (stamp := read_file_stamp(path))}
        return tracked | dict(self._walked)

    @cached_property
    def _paths_by_name(self) -> Mapping[str, list[str]]:
        paths = defaultdict(list)
        for path in self.stamps:
            paths[path.rpartition("/")[2]].append(path)
        return dict(paths)

    def find_by_ending(self, ending: str) -> list[str]:
        """The project's files whose paths end with these parts."""
        return [path for path in self._paths_by_name.get(ending.rpartition("/")[2], ()) if path.endswith(f"/{ending}")]

    def find_by_stems(self, stems: Collection[str]) -> list[str]:
        """The scripts and config files that have these names without their suffix."""
        return [path for stem in stems for path in self._paths_by_stem.get(stem, ())]

    @cached_property
    def _paths_by_stem(self) -> Mapping[str, list[str]]:
        by_stem = defaultdict[str, list[str]](list)
        for name, paths in self._paths_by_name.items():
            if name.endswith(CODE_SUFFIXES) and not is_note(name):
                by_stem[name.rpartition(".")[0]] += paths
        return dict(by_stem)

    def list_folder(self, top: str) -> Stamps:
        if top.startswith(self._prefix):
            inside = top + "/"
            if stamps := {path: stamp for path, stamp in self._walked.items() if path.startswith(inside)}:
                return stamps
        return self._list_all(top)

    @cached_property
    def _walked(self) -> Stamps:
        return self._list_all(str(self.root))

    def _list_all(self, top: str) -> Stamps:
        stamps = dict(islice(self._walk(top), MAX_LISTED_FILES))
        if len(stamps) == MAX_LISTED_FILES:
            print_note_once(escape_unprintable(f"only {MAX_LISTED_FILES:,} files of {top} are recorded"))
        return stamps

    def read_named(self, name: str, list_files: Callable[[], Stamps]) -> Mapping[str, ListedFile]:
        """The files of a folder or a pattern, which all trials that name it share."""
        if name not in self._named:
            self._named[name] = self._read_groups([list_files()])
        return self._named[name]

    def _walk(self, top: str) -> Iterator[tuple[str, FileStamp]]:
        """Follows links. Python environments and the folders of sweeps are left out."""
        seen, real_top = set(), Path(os.path.realpath(top))
        for folder, subfolders, names in os.walk(top, followlinks=True):
            real = os.path.realpath(folder)
            is_environment = "pyvenv.cfg" in names or "conda-meta" in subfolders
            has_runs = "submissions" in subfolders and is_sweep_folder(folder)
            is_foreign = folder != str(self.root) and (is_environment or has_runs)
            if real in seen or is_foreign or (folder != top and real_top.is_relative_to(real)):
                subfolders.clear()
                continue
            seen.add(real)
            subfolders[:] = sorted(
                name
                for name in subfolders
                if not (name.startswith(".") or is_tool_folder(name) or is_output_folder(name))
                and not self._skip(f"{folder}/{name}/")
            )
            for path in (f"{folder}/{name}" for name in sorted(names)):
                if not self._skip(path) and (stamp := read_file_stamp(path)) is not None:
                    yield path, stamp

    def _skip(self, path: str) -> bool:
        if not self._ignored.patterns or not self.is_unread(name := self.name_path(path)):
            return False
        self.unread.add(name)
        return True

    def read_project(self, caches: tuple[str, ...]) -> dict[str, ListedFile]:
        """The project's files that may be inputs, by name. caches: the folders of libraries' caches."""
        if caches not in self._projects:
            streams = _list_open_streams()
            groups = defaultdict[str, dict[str, FileStamp]](dict)
            for path, stamp in self.stamps.items():
                if not is_document(path.rpartition("/")[2]) and path not in streams and not path.startswith(caches):
                    first, slash, _ = path.removeprefix(self._prefix).partition("/")
                    groups[first if slash else ""][path] = stamp
            self._projects[caches] = self._read_groups(groups.values())
        return self._projects[caches]

    def is_of_machine(self, path: str, caches: tuple[str, ...]) -> bool:
        """The project itself may be anywhere, also in /usr."""
        return path.startswith(caches) if path.startswith(self._prefix) else is_machine_path(path, caches)

    def _read_groups(self, groups: Iterable[Stamps]) -> dict[str, ListedFile]:
        """The files without notes, by name. Each group has its own limit for data."""
        single: dict[str, FileStamp] = {}
        large = defaultdict(list)
        for stamps in sorted(groups, key=len):
            group = {path: stamp for path, stamp in stamps.items() if not is_note(path.rpartition("/")[2])}
            chosen = _select_readable(group, MAX_READ_FILES - len(single))
            for path, stamp in group.items():
                if path in chosen:
                    single[path] = stamp
                else:
                    folder, _, name = path.rpartition("/")
                    large[folder + "/"].append((name, *stamp[:2]))
        return self.read_files(single) | {
            self.name_path(folder): ListedFile(folder, hash_content(repr(sorted(files)).encode()), None, False)
            for folder, files in large.items()
        }

    def read_files(self, stamps: Stamps) -> dict[str, ListedFile]:
        """Each by its content, except for sweep files and claims files."""
        new = [path for path, stamp in stamps.items() if (path, stamp) not in self._versions]
        with read_from_copy({}):
            versions = read_file_versions([path for path in new if not _is_minrl_file(path)])
            self._versions |= {(path, stamps[path]): versions.get(path) for path in new}
            return {
                self.name_path(path): ListedFile(path, version, stamp, self.is_users(path))
                for path, stamp in stamps.items()
                if (version := self._versions[path, stamp]) is not None
            }

    def is_users(self, path: str) -> bool:
        has_suffix = "." in path.rpartition("/")[2]
        is_code = path.lower().endswith(SCRIPT_SUFFIXES) if has_suffix else is_script(Path(path))
        return is_code or path in self._tracked


def _select_readable(stamps: Stamps, max_files: int) -> set[str]:
    """The files that count by their content: all, or else those that are small, or else only the code."""
    code = {path for path in stamps if path.endswith(CODE_SUFFIXES)}
    by_folder = defaultdict(list)
    for path in stamps.keys() - code:
        by_folder[path.rpartition("/")[0]].append(path)
    data = [path for paths in by_folder.values() if len(paths) <= MAX_FILES_IN_FOLDER for path in paths]
    for chosen in (data, [path for path in data if stamps[path][1] <= _SMALL_BYTES], []):
        if len(code) + len(chosen) <= max_files and sum(stamps[path][1] for path in chosen) <= MAX_GROUP_BYTES:
            return code.union(chosen)
    return set()


def is_sweep_folder(folder: str | Path) -> bool:
    return any(Path(folder).glob("submissions/[0-9]*-*.json"))


def stamp_files(paths: Iterable[str]) -> Stamps:
    return {path: stamp for path in paths if (stamp := read_file_stamp(path)) is not None}


def _list_open_streams() -> set[str]:
    """The files to which some process is writing, as after `minrl work > out`."""
    import psutil  # commands on results need no modules of the operating system

    processes = psutil.process_iter(["open_files"])
    return {file.path for process in processes for file in process.info["open_files"] or () if file.mode in ("w", "a")}


def _is_minrl_file(path: str) -> bool:
    return path.endswith((".yaml", ".yml")) and _MINRL_KEYS.search(read_versioned_content(path) or b"") is not None
