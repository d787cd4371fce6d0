"""Keeps the results of passed checks that need PyTorch, whose import would take most of a dry run's time.

A result is used again only with the same inputs, machine, packages and code of minrl. Errors are never kept. A trial
checks its model and data again without this cache.

Planning an unchanged model on a CPU must not import PyTorch. So a check that needs it goes through this cache, with all
that it reads as inputs. For custom code, these are the files that it has loaded.
"""

import hashlib
import itertools
import os
import socket
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import cast

from minrl.core import files
from minrl.core.errors import DamagedError
from minrl.core.package import OWN

MAX_RESULTS = 500
MAX_HASHED_BYTES = 64 * 2**20  # larger files are weights, for which the size and the times stand in


def run_cached_check[Result](name: str, inputs: Iterable[object], check: Callable[[], Result]) -> Result:
    """Returns the result of `check`, which must be JSON. The `repr` of the `inputs` must show all that it reads."""
    folder = find_results_folder()
    if folder is None:
        return check()
    digest = hashlib.sha256()
    for value in itertools.chain([_describe_installation()], inputs):
        digest.update(f"{value!a}\n".encode())
    file = folder / f"{name}-{digest.hexdigest()[:32]}.json"
    with suppress(OSError, DamagedError, KeyError):
        return cast(Result, files.read_checksummed_json(file)["result"])
    result = check()
    with suppress(OSError):  # a full or read-only home folder only makes the next command slower
        files.write_checksummed_json(file, {"result": result})
        for old in sorted(folder.glob("*.json"), key=os.path.getmtime)[:-MAX_RESULTS]:
            old.unlink()
    return result


def find_results_folder() -> Path | None:
    folder = files.cache_folder()
    return None if folder is None else folder / "checks"


def fingerprint_model_files(folder: Path) -> Iterator[object]:
    """Inputs for `run_cached_check` that change with any file of a model."""
    for file in sorted([*folder.glob("*"), *folder.glob("*/*.jinja")]):
        yield file.name
        if not file.is_file() or not os.access(file, os.R_OK):
            continue
        if file.stat().st_size > MAX_HASHED_BYTES:
            yield _describe_file(file)
        else:
            yield hashlib.sha256(file.read_bytes()).hexdigest()


@cache
def _describe_installation() -> str:
    packages = [package for folder in sys.path for package in Path(folder).glob("*-info")]
    sources = [file for name in ("core", "config", "records", "trainer") for file in (OWN / name).rglob("*.py")]
    return repr([socket.gethostname(), sys.executable, *sorted(map(_describe_file, {*packages, *sources}))])


def _describe_file(file: Path) -> tuple[str, int, int, int]:
    stat = file.stat() if file.exists() else file.lstat()  # editors lock a file with a broken link
    return str(file), stat.st_size, stat.st_mtime_ns, stat.st_ctime_ns
