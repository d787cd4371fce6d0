"""Hashes a custom task: its module, and the modules next to it that it imports.

"Next to it" is the folder from which Python imports the module. For an installed module, it is only its package. Other
imports do not count: the trainer has its own version, and other packages belong to the machine, like torch.
`trainer.custom_code.dependencies` adds other local modules, and files that parameters name.
"""

import ast
import hashlib
import inspect
import json
import re
import sys
import sysconfig
from collections.abc import Iterable, Iterator, Sequence
from functools import cache
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path
from typing import Any

from minrl.config import TaskConfig, TrialConfig
from minrl.config.schema import custom_function_names
from minrl.core.code_copy import (
    read_source,
    source_exists,
)
from minrl.core.errors import ConfigError, MissingError
from minrl.core.installation import format_install_command
from minrl.core.package import OWN, PACKAGES, own_module
from minrl.trainer.custom_code.loading import (
    find_module_file,
    is_python_file_name,
    list_reward_and_tool_names,
    module_import_name,
    module_import_root,
    resolve_module_and_file,
)
from minrl.trainer.custom_code.source_hashes import hash_module_asts, parse_python_file
from minrl.trainer.custom_code.task_loading import (
    canonical_task_name,
    close_task,
    import_task_class,
    load_task,
    modules_named_in_task_params,
    task_module_name,
)
from minrl.trainer.custom_code.tools import list_task_tools, load_named_tools

INSTALL_PATH_NAMES = ("purelib", "platlib", "stdlib", "platstdlib")  # names of `sysconfig` paths
_TOOLS = re.compile(rb"\btools\b")


@cache
def task_source_hash(name: str) -> str | None:
    """16 hex digits over the sources of the task that ``task.name`` names; None for a built-in task.

    Also None for a module without source files. Imports the module. Raises `ConfigError` for an unknown name, and for a
    source that is not valid Python.
    """
    file = find_custom_task_file(name)
    return None if file is None else _sources_hash(task_module_name(name) or "", file, f"task.name={name}")


def find_custom_task_file(name: str) -> Path | None:
    """The file of a custom task's module; None as in `task_source_hash`."""
    import_task_class(name)
    module = task_module_name(name) or ""
    if is_python_file_name(module):
        return resolve_module_and_file(name)[1]
    file = getattr(sys.modules.get(module), "__file__", None)
    return None if own_module(module) or file is None or not source_exists(file) else Path(file)


@cache
def task_package_versions(name: str) -> dict[str, str]:
    """The versions of the packages that a task's class lists in `PACKAGES`, because its problems come from them.

    Raises `ConfigError` for an unknown task, and `MissingError` for a package that is not installed.
    """
    try:
        return {package: version(package) for package in getattr(import_task_class(name), "PACKAGES", ())}
    except PackageNotFoundError as error:
        raise MissingError(
            f"task {name} needs {error.name}, which is not installed: {format_install_command(error.name)}"
        ) from error


@cache
def module_source_hash(module: str, file: Path) -> str:
    """The hash of a module and of the modules next to it that it imports. Imports nothing."""
    return _sources_hash(module, file, f"module {module}")


def hash_algorithm_modules(config: TrialConfig) -> dict[str, str]:
    """The hash of each module with a custom step, advantage, loss or optimizer, if it is not the trainer's.

    Nothing is imported. Raises `ConfigError` for a missing module.
    """
    return _hash_custom_modules(custom_function_names(config).values())


def hash_reward_and_tool_modules(task: TaskConfig) -> dict[str, str]:
    """The hash of each custom module with a function that grades responses, or with a tool of `task.tools`."""
    return _hash_custom_modules(name for _, name in list_reward_and_tool_names(task))


def list_tool_docstrings(task: TaskConfig) -> list[str]:
    """The docstrings of custom tools. The model reads them, but the hashes of sources leave them out.

    A task is created for this only if its sources mention tools.
    """
    return [inspect.cleandoc(str(function.__doc__)) for function in _list_custom_tools(task)]


def _list_custom_tools(task: TaskConfig) -> list[Any]:
    file = find_custom_task_file(task.name)
    task_tools: Sequence[Any] = ()
    if file is not None and _mentions_tools(task_module_name(task.name) or "", file):
        task_tools = _load_task_tools(import_task_class(task.name), task.name, json.dumps(task.params))
    return [*task_tools, *(tool for _, tool in load_named_tools(task))]


def _mentions_tools(module: str, file: Path) -> bool:
    return any(
        _TOOLS.search(read_source(source))
        for source in collect_source_files(module_import_name(module, file), file).values()
    )


@cache
def _load_task_tools(cls: type, name: str, params: str) -> Sequence[Any]:
    """Creates the task to read its tools. `cls` is only a cache key: it changes when the task's file is reloaded."""
    try:
        task = load_task(TaskConfig(name, json.loads(params)))
    except ConfigError:  # no trial can start, and the check of the task reports why
        return ()
    close_task(task)
    return list_task_tools(task)


def _hash_custom_modules(names: Iterable[str]) -> dict[str, str]:
    return {
        module: module_source_hash(module, file)
        for module, file in map(resolve_module_and_file, filter(_is_custom, names))
    }


def _is_custom(name: str) -> bool:
    module = name.partition(":")[0]
    return is_python_file_name(module) or not own_module(module)


def list_custom_code_settings(config: TrialConfig) -> list[tuple[str, str]]:
    """Each setting with the ``module:name`` of code outside the trainer. Imports nothing."""
    task_name = canonical_task_name(config.task.name)
    settings = [*list_reward_and_tool_names(config.task), *custom_function_names(config).items()]
    if ":" in task_name:
        settings.insert(0, ("task.name", task_name))
    return [(setting, name) for setting, name in settings if _is_custom(name)]


def has_custom_code(config: TrialConfig) -> bool:
    """Whether the trial runs code outside the trainer. Imports none of it."""
    return bool(list_custom_code_settings(config) or modules_named_in_task_params(config.task))


def files_of_named_modules(config: TrialConfig) -> dict[str, Path]:
    """The file of each module outside the trainer that the settings name. Imports only a custom task's module."""
    task = find_custom_task_file(config.task.name)
    function_files = dict(
        resolve_module_and_file(name) for setting, name in list_custom_code_settings(config) if setting != "task.name"
    )
    return (
        ({} if task is None else {task_module_name(config.task.name) or "": task})
        | function_files
        | modules_named_in_task_params(config.task)
    )


def hash_source_file(module: str, file: Path) -> str:
    """The hash of one file, without what it imports."""
    return hash_module_asts({module: file}, _hash_docstring_readers({module: file}))


def is_site_packages_or_stdlib(root: Path) -> bool:
    """Whether a folder has Python's own modules or installed packages."""
    return root.resolve() in _installed_folders()


@cache
def _installed_folders() -> set[Path]:
    return {Path(sysconfig.get_path(name)).resolve() for name in INSTALL_PATH_NAMES}


def _sources_hash(module: str, file: Path, label: str) -> str:
    try:
        files = collect_source_files(module_import_name(module, file), file)
        return hash_module_asts(files, _hash_docstring_readers(files))
    except (SyntaxError, ValueError, OSError) as error:
        if isinstance(error, ConfigError):
            raise
        raise ConfigError(f"{label}: a source that it imports cannot be read: {error}") from error


def collect_source_files(module: str, file: Path) -> dict[str, Path]:
    """The files of a module and of the modules next to it that it imports, also indirectly, by module name."""
    root = module_import_root(module, file)
    installed = is_site_packages_or_stdlib(root)
    top_package = module.partition(".")[0]
    minrl_packages = ("minrl", *PACKAGES) if root == OWN.parent.resolve() else ("minrl",)
    files: dict[str, Path] = {}
    pending = {module: file}
    while pending:
        name, file = pending.popitem()
        files[name] = file
        for imported in iter_imported_modules(name, file):
            package = imported.partition(".")[0]
            if imported in files or package in minrl_packages or (installed and package != top_package):
                continue
            imported_file = find_module_file(imported, root)
            if imported_file is not None:
                pending[imported] = imported_file
    return files


def iter_imported_modules(module: str, file: Path) -> Iterator[str]:
    """The modules that a file may import, anywhere in it. For ``from a import b`` these are a and a.b."""
    package = module if file.name == "__init__.py" else module.rpartition(".")[0]
    for node in ast.walk(parse_python_file(file)):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            parts = package.split(".")[: len(package.split(".")) - node.level + 1] if node.level else []
            source = ".".join(filter(None, [*parts, node.module]))
            yield from (
                name for name in (source, *(f"{source}.{alias.name}" for alias in node.names)) if name.strip(".")
            )


def _hash_docstring_readers(files: dict[str, Path]) -> list[str]:
    """Digests of the whole text of files that read docstrings, perhaps as prompts.

    In other files, docstrings do not count.
    """
    signs = (b"__doc__", b"getdoc", b"Toolset")  # verifiers describes the tools of a Toolset by their docstrings
    texts = [read_source(file) for file in files.values()]
    return [hashlib.sha256(text).hexdigest() for text in texts if any(sign in text for sign in signs)]
