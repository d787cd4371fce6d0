"""Finds a user's project, and the files in it on which a custom trainer's result may depend.

These are the files that git does not ignore, or all files in the folder if there is no repository. Left out are hidden
files, notes, notebooks, pictures, logs, minrl's own files, and untracked models and folders of outputs.
"""

import logging
import os
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from enum import Enum, auto
from functools import cache
from itertools import islice
from pathlib import Path

from minrl.trainer.custom_code.file_versions import (
    FileStamp,
    hash_content,
    read_data_versions,
    read_file_stamp,
    read_versioned_content,
)
from minrl.trainer.records.repository import IgnoreRules, find_repository, run_git

MAX_PROJECT_FILES = 50_000
SCRIPT_SUFFIXES = (".py", ".sh", ".bash", ".zsh", ".pl", ".rb", ".r", ".jl", ".js", ".lua")
_DOCUMENT_SUFFIXES = (".ipynb", ".rst", ".tex", ".bib", ".org", ".pdf", ".html", ".docx", ".pptx", ".xlsx")
_PICTURE_SUFFIXES = (".png", ".jpg", ".jpeg", ".gif", ".svg", ".mp4")
_LEFTOVER_SUFFIXES = (".log", ".out", ".err", ".pyc", ".swp", ".bak", "~")
_PROSE_SUFFIXES = (".md", ".txt")  # notes, unless they are prompts
_NOTE_NAME = re.compile(r"(?:readme|notes?|todo|changelog|license|notice|contributing|citation)(?:\.md|\.txt|\.cff)?")
_PROMPT_PATH = re.compile("prompt|template|rubric")
_PROSE_MENTION = re.compile(rb"(?<![\w.-])[\w.-]+\.(?:md|txt)\b")
_MODEL_SUFFIXES = (".safetensors", ".pt", ".pth", ".bin", ".ckpt", ".distcp", ".gguf", ".zip", ".tar", ".gz")
_BUILD_FOLDERS = ("__pycache__", "node_modules", "build", "dist")
_RESULT_FOLDERS = (
    "runs",
    "out",
    "output",
    "outputs",
    "multirun",
    "results",
    "figures",
    "checkpoints",
    "ckpts",
    "saves",
)
_LOG_FOLDERS = ("log", "logs", "wandb", "mlruns", "mlartifacts", "tensorboard", "tensorboard_log", "swanlog")
OUTPUT_FOLDERS = _BUILD_FOLDERS + _RESULT_FOLDERS + _LOG_FOLDERS
_MINRL_KEYS = re.compile(rb"^(?:variants|claims) *:", re.MULTILINE)  # of sweep files and claims files

log = logging.getLogger(__name__)


@dataclass(frozen=True)
class ProjectFile:
    """A file of a project.

    is_users: it is a script, or git tracks it. Any other file may be an output of the trainer.
    lacks_git: it is in a repository that git could not read.
    """

    version: str
    stamp: FileStamp | None
    is_users: bool
    lacks_git: bool = False


class _GitState(Enum):
    tracked = auto()
    untracked = auto()  # also without a repository
    unknown = auto()  # git is missing, or refuses the repository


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


def locate_project_file(name: str, root: Path) -> str:
    """The inverse of `name_project_file`."""
    return os.path.join(root, os.path.expanduser(name) if name.partition("/")[0] == "~" else name)


def read_project_files(root: Path) -> dict[str, ProjectFile]:
    """The project's files by name. A text or Markdown file counts if a script or a YAML file names it."""
    listed = dict(islice(_list_files(root), MAX_PROJECT_FILES))
    if len(listed) == MAX_PROJECT_FILES:
        log.warning("%s has over %s files, and minrl records only these: use git to ignore data", root, len(listed))
    names = [name for name in _drop_runs_folders(listed) if _may_matter(name, listed[name] is _GitState.tracked)]
    files: dict[str, ProjectFile] = {}
    mentions: set[bytes] = set()
    stamps = {name: read_file_stamp(os.path.join(root, name)) for name in names}
    text_suffixes = (*SCRIPT_SUFFIXES, *_PROSE_SUFFIXES, ".yaml", ".yml")
    data_versions = read_data_versions(
        os.path.join(root, name) for name in names if not name.lower().endswith(text_suffixes)
    )

    def add_file(name: str) -> None:
        path = os.path.join(root, name)
        stamp, lacks_git = stamps[name], listed[name] is _GitState.unknown
        if path in data_versions:
            files[name] = ProjectFile(data_versions[path], stamp, listed[name] is _GitState.tracked, lacks_git)
            return
        content = read_versioned_content(path)
        is_yaml = name.endswith((".yaml", ".yml"))
        if content is None or (is_yaml and _MINRL_KEYS.search(content)):
            return
        is_script = name.lower().endswith(SCRIPT_SUFFIXES) or content.startswith(b"#!")
        is_users = is_script or listed[name] is _GitState.tracked
        files[name] = ProjectFile(hash_content(content), stamp, is_users, lacks_git)
        if (is_script or is_yaml) and (b".md" in content or b".txt" in content):
            mentions.update(_PROSE_MENTION.findall(content))

    prose = [name for name in names if name.lower().endswith(_PROSE_SUFFIXES)]
    for name in sorted(set(names) - set(prose)):
        add_file(name)
    for name in prose:
        if os.fsencode(os.path.basename(name)) in mentions or _PROMPT_PATH.search(name.lower()):
            add_file(name)
    return files


def _may_matter(name: str, is_tracked: bool) -> bool:
    lowered = name.lower()
    is_hidden = name.startswith(".") or "/." in name
    has_other_suffix = lowered.endswith(_DOCUMENT_SUFFIXES + _PICTURE_SUFFIXES + _LEFTOVER_SUFFIXES)
    if is_hidden or has_other_suffix or _NOTE_NAME.fullmatch(os.path.basename(lowered)):
        return False
    return is_tracked or not (lowered.endswith(_MODEL_SUFFIXES) or os.path.basename(name).startswith("mlflow.db"))


def _list_files(root: Path) -> Iterator[tuple[str, _GitState]]:
    """Each file's path from `root`."""
    if not os.path.lexists(root / ".git"):
        yield from ((name, _GitState.untracked) for name in _walk_folder(root, follows_gitignore=False))
        return
    excludes = [f"--exclude={name}" for name in (".*", *(f"{folder}/" for folder in OUTPUT_FOLDERS))]
    tracked = run_git(root, "ls-files", "-z")
    untracked = run_git(root, "ls-files", "-z", "--others", "--exclude-standard", *excludes)
    if tracked is None or untracked is None:
        yield from ((name, _GitState.unknown) for name in _walk_folder(root, follows_gitignore=True))
        return
    for listing, state in ((tracked, _GitState.tracked), (untracked, _GitState.untracked)):
        for name in filter(None, listing.split("\0")):
            path = os.path.join(root, name)
            if os.path.lexists(os.path.join(path, ".git")) and not os.path.islink(path):  # another repository
                yield from ((os.path.join(name, inner), inner_state) for inner, inner_state in _list_files(Path(path)))
            else:
                yield name, state


def _walk_folder(root: Path, follows_gitignore: bool) -> Iterator[str]:
    """The files that are not ignored, and not in a hidden folder, a folder of outputs or a Python environment."""
    rules_by_folder: dict[Path, IgnoreRules] = {}
    for folder_name, subfolders, names in os.walk(root):
        folder = Path(folder_name)
        if folder != root and ("pyvenv.cfg" in names or "conda-meta" in subfolders):
            subfolders.clear()
            continue
        if follows_gitignore:
            is_top = folder == root or ".git" in (*names, *subfolders)
            rules = rules_by_folder[folder] = IgnoreRules(folder) if is_top else rules_by_folder[folder.parent]
            subfolders[:] = [name for name in subfolders if not rules.ignores(folder / name, is_folder=True)]
            names = [name for name in names if not rules.ignores(folder / name, is_folder=False)]
        subfolders[:] = sorted(name for name in subfolders if name not in OUTPUT_FOLDERS and not name.startswith("."))
        yield from (os.path.relpath(folder / name, root) for name in sorted(names))


def _drop_runs_folders(names: Iterable[str]) -> list[str]:
    """Leaves out each runs folder and Python environment, whatever its name."""
    names = list(names)
    sweeps = {name.partition("/submissions/")[0] for name in names if re.search(r"/submissions/\d+-\w+\.json$", name)}
    folders = {os.path.dirname(sweep) or sweep for sweep in sweeps}
    folders |= {os.path.dirname(name) for name in names if name.endswith("/pyvenv.cfg")}
    prefixes = tuple(f"{folder}/" for folder in folders)
    return [name for name in names if not name.startswith(prefixes)]
