"""Runs edited custom modules again, in a process that opens several steps."""

import importlib
import linecache
from collections.abc import Mapping
from pathlib import Path
from types import ModuleType

import psutil

from minrl.config import TrialConfig
from minrl.core.errors import ConfigError
from minrl.trainer.custom_code.dependencies import find_module_dependencies, modules_loaded_from
from minrl.trainer.custom_code.loading import (
    add_location_to_errors,
    module_import_name,
    module_import_root,
    resolve_module_and_file,
)
from minrl.trainer.custom_code.trial_hashes import (
    is_site_packages_or_stdlib,
    iter_imported_modules,
    list_custom_code_settings,
)
from minrl.trainer.recording.input_hashes import clear_hash_caches

SourceTexts = dict[Path, bytes]

_sources_at_last_run: dict[
    Path, SourceTexts
] = {}  # for each module, its text and those of its local imports when it last ran


def reload_edited_modules(config: TrialConfig) -> None:
    """Reloads each of the trial's modules that was edited, or that imports an edited one. Raises `ConfigError`.

    The modules stay the same objects, as with `importlib.reload`, so the caller's own imports of them stay valid.
    """
    importlib.invalidate_caches()
    linecache.checkcache()
    clear_hash_caches()
    files = _find_editable_modules(config)
    for name in _sort_by_imports(files, list(files), set()):
        file = files[name].resolve()
        texts = {source.resolve(): source.read_bytes() for source in find_module_dependencies(name, file).values()}
        if _is_outdated(file, texts):
            _sources_at_last_run[file] = {}  # if it fails now, it runs again even after the edit is undone
            for module in modules_loaded_from([file]).values():
                if module.__name__ != "__main__":
                    _reload_module(module, file)
        _sources_at_last_run[file] = texts


def _find_editable_modules(config: TrialConfig) -> dict[str, Path]:
    files: dict[str, Path] = {}
    for _, name in list_custom_code_settings(config):
        try:
            module, file = resolve_module_and_file(name)
        except ConfigError, ValueError:  # it has no file, like a notebook's __main__, or loading reports it
            continue
        if not is_site_packages_or_stdlib(module_import_root(module_import_name(module, file), file)):
            files |= find_module_dependencies(module, file)
    return files


def _sort_by_imports(files: Mapping[str, Path], names: list[str], visited: set[str]) -> list[str]:
    """These modules, each after those that it imports."""
    order = []
    for name in names:
        if name in files and name not in visited:
            visited.add(name)
            order += _sort_by_imports(files, list(iter_imported_modules(name, files[name])), visited)
            order.append(name)
    return order


def _is_outdated(file: Path, texts: SourceTexts) -> bool:
    if file in _sources_at_last_run:
        return _sources_at_last_run[file] != texts
    started = psutil.Process().create_time()  # the caller may have imported it at any time since
    return any(source.stat().st_mtime > started for source in texts)


def _reload_module(module: ModuleType, file: Path) -> None:
    """Runs a module again from its source. Python's bytecode cache misses an edit of equal length within a second."""
    namespace = vars(module)
    for name, value in namespace.copy().items():
        if not name.startswith("__") and not isinstance(value, ModuleType):
            del namespace[name]
    with add_location_to_errors(f"module {module.__name__}"):
        exec(compile(file.read_bytes(), module.__file__ or file, "exec", dont_inherit=True), namespace)
