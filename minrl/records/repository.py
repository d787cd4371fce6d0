"""Finds the repository of a user's project, and asks git about it."""

import os
import subprocess
from collections import defaultdict
from collections.abc import Iterable
from functools import cache
from pathlib import Path

from pathspec import GitIgnoreSpec

from minrl.core.notes import print_note_once
from minrl.core.terminal import escape_unprintable

_MAX_LOOKUPS = 100  # git searches its whole index for each path
_STATE_TIMEOUT_S = 10  # commits are only shown to readers, so no trial waits long for them


def run_git(folder: Path, *arguments: str, text: str = "", timeout_s: float | None = None) -> str | None:
    """What git prints for the input `text`, without the last line break. None if it fails, as outside a repository."""
    command = ["git", "-C", str(folder), *arguments]
    try:
        done = subprocess.run(command, input=os.fsencode(text), capture_output=True, timeout=timeout_s)
    except FileNotFoundError, subprocess.TimeoutExpired:
        return None
    has_answered = done.returncode in (0, 1)  # 1 means that nothing matches
    return os.fsdecode(done.stdout).removesuffix("\n") if has_answered else None


def find_repository(folder: Path) -> Path | None:
    """The top of the repository with this folder. It needs no git, which may be missing or refuse the repository."""
    return next((top for top in (folder, *folder.parents) if os.path.exists(top / ".git")), None)


class IgnoreRules:
    """What a repository's .gitignore files and .git/info/exclude leave out, read without git."""

    def __init__(self, top: Path) -> None:
        self._top = top
        self._specs: dict[Path, GitIgnoreSpec] = {}

    def ignores(self, path: Path, is_folder: bool) -> bool:
        """Whether a rule names this entry of a folder that is not ignored. The nearest file with a rule decides."""
        folders = [self._top / parent for parent in path.relative_to(self._top).parents]
        files = [*((folder, folder / ".gitignore") for folder in folders), (self._top, self._top / ".git/info/exclude")]
        for folder, file in files:
            name = path.relative_to(folder).as_posix() + ("/" if is_folder else "")
            if (is_ignored := self._read_spec(file).check_file(name).include) is not None:
                return is_ignored
        return False

    def _read_spec(self, file: Path) -> GitIgnoreSpec:
        if file not in self._specs:
            self._specs[file] = read_ignore_file(file)
        return self._specs[file]


def read_ignore_file(file: Path) -> GitIgnoreSpec:
    """It has no patterns if there is no such file."""
    lines = os.fsdecode(file.read_bytes()).splitlines() if os.path.isfile(file) else []
    return GitIgnoreSpec.from_lines(filter(_is_valid_pattern, lines))


def _is_valid_pattern(line: str) -> bool:
    """git skips a line that is no pattern, such as one that ends with a backslash."""
    try:
        GitIgnoreSpec.from_lines([line])
    except ValueError:
        return False
    return True


def read_repository_commit(folder: Path) -> str | None:
    return run_git(folder, "rev-parse", "HEAD", timeout_s=_STATE_TIMEOUT_S)


def read_repository_state(folder: Path) -> tuple[str | None, bool | None]:
    """Commit and dirty flag of the repository that contains `folder`; None without one."""
    commit = read_repository_commit(folder)
    if not commit:
        return None, None
    return commit, bool(run_git(folder, "status", "--porcelain", "--untracked-files=no", timeout_s=_STATE_TIMEOUT_S))


def list_tracked_files(root: Path) -> frozenset[str]:
    """Their paths from `root`. Empty if that is not the top of a repository."""
    listing = run_git(root, "ls-files", "-z") if (root / ".git").exists() else None
    return frozenset(filter(None, (listing or "").split("\0")))


def is_tracked_by_git(path: Path) -> bool:
    """Whether git tracks this file, or a file in this folder."""
    return bool(run_git(path.absolute().parent, "--literal-pathspecs", "ls-files", "--", path.name))


def find_ignored_files(paths: Iterable[str]) -> set[str]:
    """Asks each repository once. The files may be in several, or in none.

    If git cannot read a repository, all its files count as ignored, so that no keys are sent anywhere.
    """
    by_repository = defaultdict(list)
    find_top = cache(lambda folder: find_repository(Path(folder)))
    for path in paths:
        if (root := find_top(os.path.dirname(path))) is not None:
            by_repository[root].append(path)
    ignored: set[str] = set()
    for root, files in by_repository.items():
        options = ["-z", "--stdin"]
        if len(files) > _MAX_LOOKUPS and (tracked := list_tracked_files(root)):
            files = [file for file in files if file.removeprefix(f"{root}/") not in tracked]
            options.append("--no-index")
        listing = run_git(root, "check-ignore", *options, text="\0".join(files))
        if listing is None:
            name = escape_unprintable(str(root))
            print_note_once(f"git cannot read {name}, so its files count as private: try `git status` there")
        ignored.update(files if listing is None else listing.split("\0")[:-1])
    return ignored
