"""Finds a user's project, names its files, and lists them for a custom trainer whose reads minrl cannot see.

A project's root comes from `.git` and the ignore files, and never from git's answer.
"""

import os
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import cache
from itertools import islice
from pathlib import Path

from minrl.core.code_copy import find_copied_source
from minrl.core.file_versions import (
    FileStamp,
    read_file_stamp,
    read_file_version,
    read_file_versions,
    read_versioned_content,
)
from minrl.records.repository import IgnoreRules, find_repository, run_git

MAX_PROJECT_FILES = 50_000  # that are recorded one by one. Further ones count through their folder
MAX_FILES_IN_FOLDER = 1000
CONFIG_SUFFIXES = (".yaml", ".yml", ".toml", ".ini", ".cfg", ".gin")
MAX_CODE_BYTES = 2**20
SCRIPT_SUFFIXES = (".py", ".sh", ".bash", ".zsh", ".pl", ".rb", ".r", ".jl", ".js", ".lua")
_NO_INPUT = re.compile(
    r"\..*|.*~|mlflow\.db.*|(?:readme|notes?|todo|changelog|license)(?:\.md|\.txt)?"
    r"|.*\.(?:ipynb|rst|tex|bib|pdf|html|docx|pptx|png|jpg|svg|log|out|err|pyc|swp|bak)",
    re.IGNORECASE,
)
_OUTPUT_FOLDER = re.compile(
    r"\..*|__pycache__|node_modules|build|dist|runs|out|outputs?|multirun|results|figures|checkpoints|ckpts|saves"
    r"|logs?|wandb|mlruns|mlartifacts|tensorboard(?:_log)?|swanlog"
)
_MINRL_KEYS = re.compile(rb"^(?:variants|claims) *:", re.MULTILINE)  # of sweep files and claims files


@dataclass(frozen=True)
class ProjectFile:
    """A file of a project. is_users: it is a script, or git tracks it. Any other may be an output of the trainer."""

    version: str
    stamp: FileStamp | None
    is_users: bool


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


class FileNamer:
    """`name_project_file` that keeps links in a name, so that a link with another target is another version.

    named: further paths that may be links, besides those at the top of the project.
    """

    def __init__(self, root: Path, named: Iterable[Path]) -> None:
        self._prefixes = {os.path.realpath(os.path.expanduser("~")): "~", str(root): "."}
        for link in (*root.glob("*"), *named):
            target = os.path.realpath(link)
            if link.is_symlink() and not root.is_relative_to(target) and not Path(target).is_relative_to(root):
                self._prefixes[target] = name_project_file(link, root)
        self._name_folder = cache(self._find_name)

    def name_file(self, path: str) -> str:
        """path: absolute and normalized."""
        if path in self._prefixes:
            return self._prefixes[path]
        folder, entry = os.path.split(path)
        return os.path.normpath(os.path.join(self._name_folder(folder), entry)) if entry else path

    def _find_name(self, folder: str) -> str:
        name = self.name_file(folder)
        return self._prefixes.get(os.path.realpath(folder), name) if name[0] in "/~" else name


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


def read_project_files(root: Path) -> dict[str, ProjectFile]:
    """The project's files by name, also those that git ignores. A large folder is one entry.

    Left out are hidden files, documents, logs, minrl's own files, and folders with a usual name for outputs, unless git
    tracks a file in them.
    """
    tracked = set((run_git(root, "ls-files", "-z") or "").split("\0")) if (root / ".git").exists() else set()
    kept = {str(folder) for name in tracked if not name.startswith(".") for folder in Path(name).parents}
    streams = _list_open_streams()
    names: list[str] = []
    for folder, entries in _walk_folders(root, lambda path: os.path.relpath(path, root) in kept):
        paths = (os.path.join(folder, entry) for entry in entries if not _NO_INPUT.fullmatch(entry))
        found = [os.path.relpath(path, root) for path in paths if path not in streams]
        is_large = len(found) > MAX_FILES_IN_FOLDER or len(names) > MAX_PROJECT_FILES
        names += [os.path.relpath(folder, root) + "/"] if is_large else found
    paths_by_name = {name: os.path.join(root, name) for name in names}
    stamps = {name: read_file_stamp(path) for name, path in paths_by_name.items()}
    versions = read_file_versions(paths_by_name.values())
    return {
        name: ProjectFile(version, stamps[name], name in tracked or is_script(Path(path)))
        for name, path in paths_by_name.items()
        if (version := versions[path]) is not None and not _is_minrl_file(path)
    }


def read_named_folders(root: Path, named: Iterable[Path]) -> dict[str, ProjectFile]:
    """An entry for each folder in or below `named`, wherever it is. The project as a whole is left out."""
    tops = (os.path.abspath(path) for path in named if path.is_dir() and not root.is_relative_to(path.resolve()))
    name_folder = FileNamer(root, ()).name_file
    folders = (folder for top in tops for folder, _ in _walk_folders(Path(top), lambda path: False))
    versions = {
        name_folder(folder) + "/": read_file_version(folder + "/") for folder in islice(folders, MAX_PROJECT_FILES)
    }
    return {name: ProjectFile(version, None, is_users=False) for name, version in versions.items() if version}


def _walk_folders(top: Path, is_input: Callable[[str], bool]) -> Iterator[tuple[str, list[str]]]:
    """Each folder with its files, also through links. Python environments and runs folders are left out."""
    seen = set()
    for folder, subfolders, names in os.walk(top, followlinks=True):
        is_environment = "pyvenv.cfg" in names or "conda-meta" in subfolders
        has_runs = "submissions" in subfolders and any(Path(folder).glob("submissions/[0-9]*-*.json"))
        real = os.path.realpath(folder)
        if real in seen or (folder != str(top) and (is_environment or has_runs or top.is_relative_to(real))):
            subfolders.clear()
            continue
        seen.add(real)
        subfolders[:] = sorted(
            name for name in subfolders if not _OUTPUT_FOLDER.fullmatch(name) or is_input(os.path.join(folder, name))
        )
        yield folder, sorted(names)


def _list_open_streams() -> set[str]:
    """The files to which some process is writing, as after `minrl work > out`."""
    import psutil  # commands on results need no modules of the operating system

    processes = psutil.process_iter(["open_files"])
    return {file.path for process in processes for file in process.info["open_files"] or () if file.mode in ("w", "a")}


def _is_minrl_file(path: str) -> bool:
    return path.endswith((".yaml", ".yml")) and _MINRL_KEYS.search(read_versioned_content(path) or b"") is not None


def is_code(file: Path) -> bool:
    """Whether it is a script or a configuration file. Other files count as data."""
    if find_copied_source(file) is not None:
        return True
    return (file.suffix.lower() in CONFIG_SUFFIXES or is_script(file)) and file.stat().st_size <= MAX_CODE_BYTES
