"""Hashes a custom task: its module, and the modules next to it that it imports.

"Next to it" is the folder from which Python imports the module. For an installed module, it is only its package. Other
imports do not count: the trainer has its own version, and other packages belong to the machine, like torch. Imports by
``importlib`` are not found. Files that the code opens are data (`DATA`).
"""

from __future__ import annotations

import ast
import hashlib
import sys
import sysconfig
from collections.abc import Iterator, Sequence
from functools import cache
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path

from minrl.core.errors import ConfigError, MissingError
from minrl.core.installation import install_command
from minrl.core.moved import OWN, PACKAGES, own_module
from minrl.trainer.config import AlgorithmConfig, TaskConfig
from minrl.trainer.custom_code import custom_file, import_name, import_root, is_file_name, module_file, names_in
from minrl.trainer.record.sources import modules_hash, parsed
from minrl.trainer.tasks import module_of, task_class

INSTALLED = ("purelib", "platlib", "stdlib", "platstdlib")  # names of `sysconfig` paths


@cache
def task_source_hash(name: str) -> str | None:
    """16 hex digits over the sources of the task that ``task.name`` names; None for a built-in task.

    Also None for a module without source files. Imports the module. Raises `ConfigError` for an unknown name, and for a
    source that is not valid Python.
    """
    task_class(name)
    module = module_of(name) or ""
    if is_file_name(module):
        return _sources_hash(*custom_file(name), f"task.name={name}")
    file = getattr(sys.modules.get(module), "__file__", None)
    if own_module(module) or file is None or not Path(file).is_file():
        return None
    return _sources_hash(module, Path(file), f"task.name={name}")


@cache
def task_packages(name: str) -> dict[str, str]:
    """The versions of the packages that a task's class lists in `PACKAGES`, because its problems come from them.

    Raises `ConfigError` for an unknown task, and `MissingError` for a package that is not installed.
    """
    try:
        return {package: version(package) for package in getattr(task_class(name), "PACKAGES", ())}
    except PackageNotFoundError as error:
        raise MissingError(
            f"task {name} needs {error.name}, which is not installed: {install_command(error.name)}"
        ) from error


@cache
def foreign_source_hash(module: str, file: Path) -> str:
    """The same hash for any other module that a trial runs, without importing it."""
    return _sources_hash(module, file, f"module {module}")


def algorithm_code(algorithm: AlgorithmConfig) -> dict[str, str]:
    """The hash of each module that `algorithm.advantage` and `algorithm.loss` name, if it is not the trainer's.

    Nothing is imported. Raises `ConfigError` for a missing module.
    """
    return _code([name for name in (algorithm.advantage, algorithm.loss) if name is not None])


def reward_code(task: TaskConfig) -> dict[str, str]:
    """`algorithm_code` for `task.reward`."""
    return _code(names_in(task.reward)) if task.reward else {}


def _code(names: Sequence[str]) -> dict[str, str]:
    own = [custom_file(name) for name in names if is_file_name(each := name.partition(":")[0]) or not own_module(each)]
    return {module: foreign_source_hash(module, file) for module, file in own}


def _sources_hash(module: str, file: Path, told: str) -> str:
    try:
        files = _reached(import_name(module, file), file)
        return modules_hash(files, _with_docstrings(files))
    except (SyntaxError, ValueError, OSError) as error:
        if isinstance(error, ConfigError):
            raise
        raise ConfigError(f"{told}: a source that it imports cannot be read: {error}") from error


def _reached(module: str, file: Path) -> dict[str, Path]:
    """The files that the hash includes, by module name."""
    root = import_root(module, file)
    installed = root in {Path(sysconfig.get_path(name)).resolve() for name in INSTALLED}
    own_package = module.partition(".")[0]
    of_minrl = ("minrl", *PACKAGES) if root == OWN.parent.resolve() else ("minrl",)
    reached, waiting = dict[str, Path](), {module: file}
    while waiting:
        name, file = waiting.popitem()
        reached[name] = file
        for each in _imported_by(name, file):
            package = each.partition(".")[0]
            if each in reached or package in of_minrl or (installed and package != own_package):
                continue
            found = module_file(each, root)
            if found is not None:
                waiting[each] = found
    return reached


def _imported_by(module: str, file: Path) -> Iterator[str]:
    """The modules that a file may import, anywhere in it. For ``from a import b`` these are a and a.b."""
    package = module if file.name == "__init__.py" else module.rpartition(".")[0]
    for node in ast.walk(parsed(file)):
        if isinstance(node, ast.Import):
            yield from (each.name for each in node.names)
        elif isinstance(node, ast.ImportFrom):
            parts = package.split(".")[: len(package.split(".")) - node.level + 1] if node.level else []
            source = ".".join(filter(None, [*parts, node.module]))
            yield from (name for name in (source, *(f"{source}.{each.name}" for each in node.names)) if name.strip("."))


def _with_docstrings(files: dict[str, Path]) -> list[str]:
    """Digests of the whole text of files that read docstrings, perhaps as prompts.

    In other files, docstrings do not count.
    """
    texts = [file.read_bytes() for file in files.values()]
    return [hashlib.sha256(text).hexdigest() for text in texts if b"__doc__" in text or b"getdoc" in text]
