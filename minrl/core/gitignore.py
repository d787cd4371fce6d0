"""Keeps a new runs folder out of the user's repository, as pytest and uv do with their folders."""

import re
from contextlib import suppress
from pathlib import Path

# What minrl may write to a runs folder before its first results.
_OWN_NAME = re.compile(
    r"mlflow\.db.*|mlartifacts|\.(bases|cache|rehearsals|allowed_code|mlflow).*|models|imported|claims|compare|reports"
)


def ignore_in_git(runs_dir: Path) -> None:
    """Writes a .gitignore that covers the whole folder, if the folder exists and has none."""
    if not runs_dir.is_dir():
        return
    with suppress(FileExistsError), open(runs_dir / ".gitignore", "x", encoding="utf-8") as file:
        file.write("# minrl wrote this file. Delete it to commit your runs.\n*\n")


def ignore_in_git_if_new(first_results: Path) -> None:
    """`ignore_in_git` for the parent of the folder `first_results`, unless it has other results or the user's files."""
    runs_dir = first_results.parent
    if all(path == first_results or _OWN_NAME.fullmatch(path.name) for path in runs_dir.iterdir()):
        ignore_in_git(runs_dir)
