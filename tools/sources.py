"""The Python files of the repository, for the checks that read them. No check has its own list of folders."""

from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]


@cache
def list_package_files() -> tuple[Path, ...]:
    """All modules of the package `minrl`, under the paths that git knows. Its links to the top are followed."""
    return tuple(sorted(file.resolve() for file in (ROOT / "minrl").rglob("*.py", recurse_symlinks=True)))


def list_python_files(*folders: str) -> list[Path]:
    """Those in folders outside the package, such as `tools`, or in a part of it."""
    return sorted(file for folder in folders for file in (ROOT / folder).rglob("*.py"))


def name_file(file: Path) -> str:
    return file.relative_to(ROOT).as_posix()
