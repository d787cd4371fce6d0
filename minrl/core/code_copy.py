"""Lets a process read and import a copy of the user's code instead of the files, which may have changed since.

A module keeps the path of its original file, so it still finds the data next to it.
"""

import linecache
import os
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from importlib.machinery import FrozenImporter, ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import decode_source, spec_from_file_location
from pathlib import Path
from types import CodeType, ModuleType

from minrl.core.files import read_bytes

CodeCopy = Mapping[str, bytes]  # the content of each file, by its `normalize_code_path`

_active_copy: CodeCopy = {}


def normalize_code_path(file: str | Path) -> str:
    """The absolute path without links in its folders."""
    folder, name = os.path.split(file)
    return os.path.join(os.path.realpath(folder), name)


def get_active_copy() -> CodeCopy:
    return _active_copy


def find_copied_source(file: str | Path) -> bytes | None:
    """The file's content in the active copy; None if it is not there."""
    if not _active_copy or "\0" in str(file):
        return None
    return _active_copy.get(normalize_code_path(file))


def read_source(file: Path) -> bytes:
    """The file's content, from the active copy if it is there."""
    copied = find_copied_source(file)
    return file.read_bytes() if copied is None else copied


def source_exists(file: str | Path) -> bool:
    return find_copied_source(file) is not None or os.path.isfile(file)


def differs_from_file(content: bytes, file: str | Path) -> bool:
    """Whether the file on the disk has another content, or is gone."""
    return not os.path.isfile(file) or read_bytes(Path(file)) != content


@contextmanager
def read_from_copy(code: CodeCopy) -> Iterator[None]:
    """Makes `code` the active copy within the block. This alone runs none of it."""
    global _active_copy
    previous = _active_copy
    _active_copy = code
    try:
        yield
    finally:
        _active_copy = previous


@contextmanager
def import_from_copy(code: CodeCopy) -> Iterator[None]:
    """Like `read_from_copy`, and new imports also come from `code`."""
    finder = _CopyFinder(code)
    sys.meta_path.insert(sys.meta_path.index(FrozenImporter) + 1, finder)
    try:
        with read_from_copy(code):
            yield
    finally:
        sys.meta_path.remove(finder)
        for file in finder.found_files:
            linecache.cache.pop(file, None)


class _CopyFinder:
    """Finds modules where Python would find them if the copied files were on the disk."""

    def __init__(self, code: CodeCopy) -> None:
        self._code = code
        self._names = {part.removesuffix(".py") for file in code for part in Path(file).parts}
        self._folders = {str(folder) for file in code for folder in Path(file).parents}
        self.found_files: set[str] = set()

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        last_name = name.rpartition(".")[2]
        if last_name not in self._names:
            return None
        removed_folders = []
        for folder in sys.path if path is None else path:
            stem = os.path.abspath(os.path.join(folder, last_name))
            for file in (os.path.join(stem, "__init__.py"), f"{stem}.py"):
                if normalize_code_path(file) in self._code:
                    self.found_files.add(file)
                    return spec_from_file_location(name, file, loader=CopyLoader(name, file))
            on_disk = PathFinder.find_spec(last_name, [folder])
            if on_disk is not None and on_disk.origin is not None:
                return None
            if on_disk is None and os.path.realpath(stem) in self._folders:
                removed_folders.append(stem)
        if not removed_folders:
            return None
        package = ModuleSpec(name, None)
        package.submodule_search_locations = removed_folders
        return package


class CopyLoader(SourceFileLoader):
    """Loads a module from the active copy if it is there. Tracebacks and `inspect` then show the copy's lines."""

    def get_code(self, fullname: str) -> CodeType | None:
        source = find_copied_source(self.path)
        if source is None:
            return super().get_code(fullname)
        lines = [f"{line}\n" for line in decode_source(source).split("\n")]
        linecache.cache[self.path] = len(source), None, lines, self.path  # without a time, Python never reloads it
        return compile(source, self.path, "exec", dont_inherit=True)
