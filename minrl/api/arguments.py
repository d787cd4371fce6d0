"""Converts arguments of Python functions to what the same options of commands give."""

import os
from collections.abc import Iterable, Sequence
from pathlib import Path

from minrl.analysis.measures.x_axis import XAxis
from minrl.core.addresses import make_sqlite_uri, parse_sqlite_path
from minrl.core.errors import ConfigError
from minrl.core.files import default_runs_directory, parse_output_path, parse_runs_dir

PathLike = str | os.PathLike[str]
Numbers = str | int | Iterable[int]


def resolve_runs_dir(path: PathLike | None) -> Path:
    """Returns the runs folder, which defaults to MINRL_RUNS_DIR, or else ``runs``."""
    return parse_runs_dir(os.fspath(path or default_runs_directory()))


def resolve_tracking_uri(tracking_uri: str | None) -> str | None:
    """Returns the MLflow URI, by default MLFLOW_TRACKING_URI. None means the store in the runs folder.

    The path of a SQLite file is made absolute, because a notebook may change its directory later.
    """
    uri = tracking_uri or os.environ.get("MLFLOW_TRACKING_URI") or None
    file = None if uri is None or "?" in uri else parse_sqlite_path(uri)
    return uri if file is None or file.is_absolute() else make_sqlite_uri(file.absolute())


def format_number_list(numbers: Numbers) -> str:
    """Formats seeds or claim ids as a command-line value, such as ``5,7``."""
    if isinstance(numbers, Iterable) and not isinstance(numbers, str):
        return ",".join(map(str, numbers))
    return str(numbers)


def optional_number_list(numbers: Numbers | None) -> str | None:
    return None if numbers is None else format_number_list(numbers)


def as_string_list(names: str | Sequence[str]) -> list[str]:
    return [names] if isinstance(names, str) else list(names)


def optional_output_path(path: PathLike | None) -> Path | None:
    return None if path is None else parse_output_path(os.fspath(path))


def parse_x_axis(name: str) -> XAxis:
    if name not in list(XAxis):
        raise ConfigError(f"x={name!r} is none of {', '.join(XAxis)}")
    return XAxis(name)


def check_output_folder(out: Path | None) -> None:
    """Raises `ConfigError` if an output folder is a file."""
    if out is not None and out.exists() and not out.is_dir():
        raise ConfigError(f"{out} is a file: give a folder to write to")


def as_path_strings(paths: PathLike | Sequence[PathLike]) -> list[str]:
    return [os.fspath(path) for path in ([paths] if isinstance(paths, str | os.PathLike) else paths)]


def require_at_least(minimum: int, number: int | None, name: str) -> int | None:
    if number is not None and number < minimum:
        raise ConfigError(f"{name}={number} must be at least {minimum}")
    return number
