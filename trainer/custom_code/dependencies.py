"""Finds what custom code depends on besides its own folder: local modules that it imports, and files in parameters.

A module is local if it is next to the sweep file, in the current folder, or in a folder of PYTHONPATH that has no
installed packages. Imports by ``importlib`` are not found.
"""

import hashlib
import os
import sys
from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from itertools import islice
from pathlib import Path
from types import ModuleType
from typing import Any

from minrl.config import TrialConfig
from minrl.core.code_copy import (
    find_copied_source,
    get_active_copy,
)
from minrl.core.errors import ConfigError
from minrl.core.file_hashes import hash_files, list_files_recursively
from minrl.core.file_versions import VERSION_DIGITS
from minrl.core.notes import print_note_once
from minrl.core.package import OWN, PACKAGES
from minrl.records.copy_rules import find_guessable_files
from minrl.trainer.custom_code.loading import (
    find_module_file,
    get_code_search_folder,
    module_import_name,
    module_import_root,
    pythonpath_folders,
)
from minrl.trainer.custom_code.source_hashes import parse_python_file
from minrl.trainer.custom_code.task_loading import data_path_parameters
from minrl.trainer.custom_code.trial_hashes import (
    collect_source_files,
    files_of_named_modules,
    find_custom_task_file,
    hash_source_file,
    is_site_packages_or_stdlib,
    iter_imported_modules,
)

MAX_FILES = 1000  # of a folder in a parameter
FILE_KEY_PREFIX = "file "  # before the setting that names a file


def find_custom_module_files(config: TrialConfig) -> dict[str, Path]:
    """The trial's custom modules and all local ones that they import, by name. Imports only a custom task's module."""
    return {
        name: file
        for sources, helpers in _iter_sources_and_helpers(config)
        for name, file in (sources | helpers).items()
    }


def list_custom_source_files(config: TrialConfig) -> list[Path]:
    """The files of `find_custom_module_files`, also if modules in two folders have the same name."""
    return [file for sources, helpers in _iter_sources_and_helpers(config) for file in (sources | helpers).values()]


def loaded_custom_modules(config: TrialConfig) -> dict[str, ModuleType]:
    """Those of `find_custom_module_files` that this process has imported, by their names in it."""
    return modules_loaded_from(find_custom_module_files(config).values())


def find_module_dependencies(module: str, file: Path) -> dict[str, Path]:
    """One custom module and the local ones that it imports, by name. Imports nothing."""
    sources, helpers = _find_sources_and_helpers(module, file)
    return sources | helpers


def modules_loaded_from(sources: Iterable[Path]) -> dict[str, ModuleType]:
    """The modules that this process has imported from these files, by name."""
    files = {file.resolve() for file in sources}
    modules = sys.modules.copy()  # another thread may import during any loop over the original
    names = tuple(file.name for file in files)
    return {
        name: modules[name]
        for name, file in _list_module_files(modules).items()
        if file.endswith(names) and Path(file).resolve() in files
    }


_last_module_files: tuple[dict[str, ModuleType], dict[str, str]] = ({}, {})


def _list_module_files(modules: dict[str, ModuleType]) -> dict[str, str]:
    """The file of each module that has one. A trial asks often, and its thousands of modules rarely change."""
    global _last_module_files
    last_modules, files = _last_module_files
    if modules != last_modules:
        found = {name: getattr(module, "__dict__", {}).get("__file__") for name, module in modules.items()}
        files = {name: file for name, file in found.items() if isinstance(file, str)}
        _last_module_files = modules, files
    return files


def hash_helper_modules(config: TrialConfig) -> dict[str, str]:
    """The hash of each local module that the hashes of the custom modules do not cover."""
    helpers = {name: file for _, files in _iter_sources_and_helpers(config) for name, file in files.items()}
    return {
        f"module {name}": code
        for name, file in helpers.items()
        if (code := _read_imports_and_hash(name, file, file_mtime_and_size(file))[1])
    }


def _iter_sources_and_helpers(config: TrialConfig) -> Iterator[tuple[dict[str, Path], dict[str, Path]]]:
    """For each custom module, the files that its hash covers, and the local ones that these import besides."""
    return (_find_sources_and_helpers(module, file) for module, file in files_of_named_modules(config).items())


def _find_sources_and_helpers(module: str, file: Path) -> tuple[dict[str, Path], dict[str, Path]]:
    name = module_import_name(module, file)
    root = module_import_root(name, file)
    try:
        sources = _cached_source_files(name, file, file_mtime_and_size(file))
        return sources, {} if is_site_packages_or_stdlib(root) else _find_helper_modules(
            sources, [root, *list_local_folders()]
        )
    except (SyntaxError, ValueError, OSError) as error:
        raise ConfigError(f"module {module}: a source that it imports cannot be read: {error}") from error


def _find_helper_modules(sources: Mapping[str, Path], folders: list[Path]) -> dict[str, Path]:
    modules, pending = dict(sources), dict(sources)
    while pending:
        name, file = pending.popitem()
        imported = (name, *_read_imports_and_hash(name, file, file_mtime_and_size(file))[0])
        packages = {module.rsplit(".", depth)[0] for module in imported for depth in range(module.count(".") + 1)}
        for module in sorted(packages - modules.keys()):
            files = (find_module_file(module, folder) for folder in folders if not _is_minrl(module, folder))
            if (helper := next(filter(None, files), None)) is not None:
                modules[module] = pending[module] = helper
    return {name: file for name, file in modules.items() if name not in sources}


def _is_minrl(module: str, folder: Path) -> bool:
    package = module.partition(".")[0]
    return package == "minrl" or (package in PACKAGES and folder.resolve() == OWN.parent.resolve())


def list_local_folders() -> list[Path]:
    from_pythonpath = [
        folder
        for folder in pythonpath_folders()
        if not is_site_packages_or_stdlib(folder) and not any(folder.glob("*.dist-info"))
    ]
    folders = [Path.cwd(), *from_pythonpath]
    sweep_folder = get_code_search_folder()
    return folders if sweep_folder is None else [sweep_folder, *folders]


def file_mtime_and_size(file: Path) -> tuple[int, int]:
    """A key for caches, which changes with the file. A copy has its hash in place of a time."""
    if (copied := find_copied_source(file)) is not None:
        return hash(tuple(get_active_copy().items())), len(copied)
    stat = file.stat()
    return stat.st_mtime_ns, stat.st_size


@lru_cache(1024)  # a sweep asks for each of its trials
def _cached_source_files(name: str, file: Path, mtime_and_size: tuple[int, int]) -> dict[str, Path]:
    return collect_source_files(name, file)


@lru_cache(1024)
def _read_imports_and_hash(
    name: str, file: Path, mtime_and_size: tuple[int, int]
) -> tuple[tuple[str, ...], str | None]:
    """What a module imports, and its hash; None for a file without statements."""
    return tuple(iter_imported_modules(name, file)), hash_source_file(name, file) if parse_python_file(
        file
    ).body else None


# --- files in parameters ----------------------------------------------------------------------------------------------


def custom_code_parameters(config: TrialConfig) -> dict[str, Any]:
    """The parameters of custom code, by their setting."""
    algorithm, task = config.algorithm, config.task
    parameters = {
        f"algorithm.{name}_params": getattr(algorithm, f"{name}_params") for name in ("step", "advantage", "loss")
    }
    parameters |= {"optim.optimizer_params": config.optim.optimizer_params, "task.reward_params": task.reward_params}
    parameters["task.tool_params"] = task.tool_params
    if find_custom_task_file(task.name) is not None:  # those in its `DATA` are among the data
        parameters["task.params"] = {
            key: value for key, value in task.params.items() if key not in data_path_parameters(task.name)
        }
    return parameters


def hash_parameter_files(config: TrialConfig) -> dict[str, str]:
    """The hash of each existing file or folder that a parameter of custom code names, by `FILE_KEY_PREFIX` and its
    setting.
    """
    return {
        key: hashlib.sha256(repr(sorted(hash_files(files).items())).encode()).hexdigest()
        for key, files in _iter_files_by_parameter(config)
    }


def hash_private_parameter_files(config: TrialConfig) -> list[str]:
    """The private versions among `hash_parameter_files`."""
    by_key = {key: files.values() for key, files in _iter_files_by_parameter(config)}
    private = [key for key, files in by_key.items() if find_guessable_files(files, Path.cwd())]
    hashes = hash_parameter_files(config) if private else {}
    return sorted(hashes[key][:VERSION_DIGITS] for key in private)


def list_parameter_files(config: TrialConfig) -> list[Path]:
    """The files of `hash_parameter_files`."""
    return [file for _, files in _iter_files_by_parameter(config) for file in files.values()]


def _iter_files_by_parameter(config: TrialConfig) -> Iterator[tuple[str, dict[str, Path]]]:
    for name, values in custom_code_parameters(config).items():
        for setting, text in iter_nested_strings(values, name):
            if files := _list_parameter_files(setting, os.path.expanduser(text) if "\0" not in text else ""):
                yield f"{FILE_KEY_PREFIX}{setting}={text}", files


def iter_nested_strings(value: Any, setting: str) -> Iterator[tuple[str, str]]:
    """Each text in a parameter, with the setting that has it."""
    if isinstance(value, Mapping):
        for name, item in value.items():
            yield from iter_nested_strings(item, f"{setting}.{name}")
    elif isinstance(value, list | tuple):
        for item in value:
            yield from iter_nested_strings(item, setting)
    elif isinstance(value, str) and value:
        yield setting, value


def _list_parameter_files(setting: str, text: str) -> dict[str, Path]:
    """The files at the path `text`, by their relative paths.

    A folder that contains the current one, such as ``.``, is ignored, because it also contains the runs.
    """
    if os.path.isfile(text):
        return {"": Path(text)}
    if not os.path.isdir(text) or Path.cwd().is_relative_to(Path(text).resolve()):
        return {}
    if any(islice((name for _, _, names in os.walk(text) for name in names), MAX_FILES, None)):
        print_note_once(f"{setting}={text} has more than {MAX_FILES:,} files, so minrl does not notice changes in them")
        return {}
    return list_files_recursively(Path(text), (".*", "__pycache__"))
