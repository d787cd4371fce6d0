"""Checks the names of the files of a publication before any run is read, and writes them."""

from __future__ import annotations

import os
from collections.abc import Collection, Mapping
from pathlib import Path

from minrl.core.errors import ConfigError
from minrl.core.files import write_atomically

ENDINGS = {"table": (".tex", ".md"), "methods": (".tex", ".md", ".txt"), "summary": (".md", ".txt")}


def check_files(files: Mapping[str, Path], sources: Collection[str] = (), prefix: str = "") -> None:
    """Raises `ConfigError` if a file cannot be written, or would replace another one or a source.

    files: by a key of `ENDINGS`. prefix: of these keys in messages, such as ``--``.
    """
    taken = {os.path.realpath(os.path.expanduser(each)): "a source of the comparison" for each in sources}
    for kind, path in files.items():
        named = f"{prefix}{kind} {str(path)!r}"
        if path.is_dir():
            raise ConfigError(f"{named} is a folder or an empty name: give the name of a file")
        if path.suffix.lower() not in ENDINGS[kind] and not (kind == "summary" and is_appended(path)):
            raise ConfigError(f"{named} must end in {' or '.join(ENDINGS[kind])}")
        if (place := os.path.realpath(path)) in taken:
            raise ConfigError(f"{named} is also {taken[place]}: give another name")
        taken[place] = f"the file of {prefix}{kind}"
        folder = next(each for each in path.absolute().parents if each.exists())
        changed = path if kind == "summary" and is_appended(path) and path.exists() else folder
        if not folder.is_dir() or not os.access(changed, os.W_OK):
            raise ConfigError(f"{named} cannot be written to {str(changed)!r}: choose another place")


def is_appended(path: Path) -> bool:
    """Whether a summary is added to the file. Other commands of a CI step may have written to it."""
    return not path.suffix or path == Path(os.environ.get("GITHUB_STEP_SUMMARY", ""))


def write_file(kind: str, path: Path, text: str) -> None:
    """kind: a key of `ENDINGS`."""
    if kind != "summary" or not is_appended(path):
        write_atomically(path, text)
        return
    path.parent.mkdir(parents=True, exist_ok=True)
    separator = "\n\n" if path.is_file() and path.stat().st_size else ""
    with path.open("ab") as file:
        file.write((separator + text).encode())
