"""Checks the names of the files of a publication before any run is read, and writes them."""

import os
from collections.abc import Collection, Mapping
from pathlib import Path

from minrl.core.errors import ConfigError
from minrl.core.outputs import write_output

ALLOWED_SUFFIXES = {"table": (".tex", ".md"), "methods": (".tex", ".md", ".txt"), "summary": (".md", ".txt")}


def check_output_files(files: Mapping[str, Path], sources: Collection[str] = (), prefix: str = "") -> None:
    """Raises `ConfigError` if a file cannot be written, or would replace another one or a source.

    files: by a key of `ALLOWED_SUFFIXES`. prefix: of these keys in messages, such as ``--``.
    """
    used_paths = {os.path.realpath(os.path.expanduser(source)): "a source of the comparison" for source in sources}
    for kind, path in files.items():
        label = f"{prefix}{kind} {str(path)!r}"
        if path.is_dir():
            raise ConfigError(f"{label} is a folder or an empty name: give the name of a file")
        if path.suffix.lower() not in ALLOWED_SUFFIXES[kind] and not (
            kind == "summary" and should_append_summary(path)
        ):
            raise ConfigError(f"{label} must end in {' or '.join(ALLOWED_SUFFIXES[kind])}")
        if (real_path := os.path.realpath(path)) in used_paths:
            raise ConfigError(f"{label} is also {used_paths[real_path]}: give another name")
        used_paths[real_path] = f"the file of {prefix}{kind}"
        folder = next(parent for parent in path.absolute().parents if parent.exists())
        write_target = path if kind == "summary" and should_append_summary(path) and path.exists() else folder
        if not folder.is_dir() or not os.access(write_target, os.W_OK):
            raise ConfigError(f"{label} cannot be written to {str(write_target)!r}: choose another place")


def should_append_summary(path: Path) -> bool:
    """Whether a summary is added to the file. Other commands of a CI step may have written to it."""
    return not path.suffix or path == Path(os.environ.get("GITHUB_STEP_SUMMARY", ""))


def write_publication_file(kind: str, path: Path, text: str) -> None:
    """Replaces the file, or appends to it if it is a CI summary. `kind` is table, methods or summary."""
    if kind != "summary" or not should_append_summary(path):
        write_output(path, text)
        return
    path.parent.mkdir(parents=True, exist_ok=True)
    separator = "\n\n" if path.is_file() and path.stat().st_size else ""
    with path.open("ab") as file:
        file.write((separator + text).encode())
