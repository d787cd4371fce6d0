"""Notices which modules custom code imports and which files it reads, in any thread, with the version of each.

It uses Python's audit events, also those of the Python processes that custom code starts. For compiled readers and
other programs, it takes the paths that they get (`file_mentions`). The files of installed packages and of minrl are
left out, but editable packages count.
"""

import os
import re
import sys
import sysconfig
from collections import OrderedDict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cache, lru_cache
from types import CodeType, FrameType, FunctionType, ModuleType
from typing import Any, NamedTuple
from urllib.parse import unquote, urlsplit

from minrl.core.code_copy import ChildAccess, find_copied_source, take_child_accesses
from minrl.core.file_versions import (
    FileStamp,
    hash_content,
    read_file_stamp,
    read_file_version,
    read_versioned_content,
)
from minrl.core.no_inputs import list_machine_caches
from minrl.core.package import OWN
from minrl.trainer.custom_code.file_mentions import LibraryCallWatcher, list_files_of_process

MAX_FILES = 5000  # recorded for each module
_EVENTS = frozenset(
    {"open", "sqlite3.connect", "os.rename", "exec", "subprocess.Popen", "os.system", "os.listdir", "os.scandir"}
)
_IMPORT = re.compile(rb"^\s*(?:from\s+(\w+)|import\s+([\w., ]+))", re.MULTILINE)
_LIBRARY_PREFIXES = ("<", sysconfig.get_path("stdlib") + os.sep, str(OWN) + os.sep)
_PROGRAM_FOLDERS = ("/bin/", "/usr/bin/", "/usr/local/bin/", os.path.dirname(sys.executable) + os.sep)
_SYSTEM_FOLDERS = ("/dev/", "/proc/", "/sys/", "/etc/", "/usr/lib/", "/usr/share/zoneinfo/", os.path.expanduser("~/."))


class FileRead(NamedTuple):
    """A file as custom code last read it. is_database: compiled code may also write to it, which no event shows."""

    version: str
    stamp: FileStamp | None
    is_database: bool = False


# By the file of each custom module: that file, and those that its code has read.
recorded_reads: dict[str, dict[str, FileRead]] = {}
_listings: dict[str, dict[str, list[str]]] = {}  # by module: the entries of each folder when it first listed them
_written: OrderedDict[str, bool] = OrderedDict()  # by custom code, and whether it was new. The oldest come first


@cache
def start_recording_file_reads() -> None:
    """Records until the process ends, because Python cannot remove an audit hook."""
    sys.addaudithook(_handle_event)


@cache
def _get_call_watcher() -> LibraryCallWatcher:
    return LibraryCallWatcher(_record_mention, recorded_reads.__contains__)


def import_recorded(importer: Callable[[], ModuleType]) -> ModuleType:
    """Calls a function that imports a custom module. From then on, all that this module loads is recorded."""
    start_recording_file_reads()
    module = importer()
    file = getattr(module, "__file__", None)
    if file and file not in recorded_reads and not _is_library(file):  # the user's program has imported it before
        _record_module(file, [value.__code__ for value in vars(module).values() if isinstance(value, FunctionType)])
    return module


def list_loaded_files(skipped_modules: Collection[str] = ()) -> dict[str, FileRead]:
    """The custom modules of this process and the files that they have read, by path. Their outputs are left out.

    skipped_modules: the real paths of modules that do not count.
    """
    imported = _list_imported_files()
    if parent := next((module for module in recorded_reads.copy() if module in imported), None):
        for access in take_child_accesses():
            _record_child_access(recorded_reads[parent], access)
    modules = [module for module in recorded_reads.copy() if module in imported]
    if skipped_modules:
        modules = [module for module in modules if os.path.realpath(module) not in skipped_modules]
    reads = (read for module in modules for read in recorded_reads[module].copy().items())
    by_age = sorted(reads, key=lambda read: read[1].stamp or ())
    return {path: read for path, read in by_age if path not in _written}


def list_listed_folders() -> dict[str, list[str]]:
    """The entries of the folders that the custom modules of this process have listed, by path."""
    imported = _list_imported_files()
    return {path: names for module in imported & _listings.keys() for path, names in _listings[module].copy().items()}


def list_outputs() -> dict[str, bool]:
    """The files that custom code has written, and whether it has created each."""
    return dict(_written.copy())


def _list_imported_files() -> set[str]:
    return {getattr(module, "__dict__", {}).get("__file__", "") for module in sys.modules.copy().values()}


def list_imported_names(loaded: Mapping[str, FileRead]) -> set[str]:
    """The top-level names in the imports of the modules among `list_loaded_files`."""
    return {name for path, read in loaded.items() if path.endswith(".py") for name in _read_imports(path, read.version)}


@lru_cache(maxsize=MAX_FILES)
def _read_imports(file: str, _version: str) -> frozenset[str]:
    statements = _IMPORT.findall(read_versioned_content(file) or b"")
    parts = (part for source, names in statements for part in (source, *names.split(b",")))
    return frozenset(match[1].decode() for part in parts if (match := re.match(rb"\s*(\w+)", part)))


def is_written_by_custom_code(path: str) -> bool:
    return path in _written


def _handle_event(event: str, arguments: tuple[Any, ...]) -> None:
    if event in _EVENTS:
        with suppress(OSError, TypeError, ValueError):  # a file descriptor, or a path that the call itself rejects
            _record_event(event, arguments, sys._getframe(1))


def _record_event(event: str, arguments: tuple[Any, ...], frame: FrameType) -> None:
    if event == "exec":
        file = getattr(arguments[0], "co_filename", "<")
        if not _is_library(file) and (_find_custom_caller(frame) or _is_in_recorded_import(frame)):
            _record_module(file, [arguments[0]])
        return
    if event in ("os.listdir", "os.scandir"):
        is_import = frame.f_code.co_filename.startswith("<frozen importlib")
        if not is_import and (module := _find_custom_caller(frame)) is not None:
            _record_mention(module, os.path.abspath(os.fsdecode(arguments[0] or ".")) + "/")
        return
    if event in ("subprocess.Popen", "os.system"):
        if (module := _find_custom_caller(frame)) is not None:
            command, folder = arguments[1:3] if event == "subprocess.Popen" else (arguments[0], None)
            for file in list_files_of_process(command, folder):
                _record_mention(module, file)
        return
    name = os.fsdecode(arguments[1] if event == "os.rename" else arguments[0])
    if name.endswith(".pyc") or _is_library(name) or (module := _find_custom_caller(frame)) is None:
        return
    is_database = event == "sqlite3.connect"
    if (path := _find_recorded_path(name, is_database)) is None:
        return
    if event == "os.rename" or (not os.path.exists(path) if is_database else _opens_for_writing(arguments[2])):
        _record_write(path, is_new=not os.path.exists(path))
    elif path not in _written:
        _record_read(recorded_reads[module], path, is_database)


def _record_child_access(reads: dict[str, FileRead], access: ChildAccess) -> None:
    is_database = access.kind == "database"
    if _is_library(access.path) or (path := _find_recorded_path(access.path, is_database)) is None:
        return
    if access.kind == "write" or (access.stamp is None and access.path == path and is_database):
        _record_write(path, is_new=True)
    elif path in _written:
        return
    elif is_database or access.stamp == read_file_stamp(path) or find_copied_source(path) is not None:
        _record_read(reads, path, is_database)
    elif access.stamp not in (None, reads[path].stamp if path in reads else None) and os.path.isfile(path):
        # The version that it has read is gone, so the stamp stands for it.
        reads[path] = FileRead(hash_content(repr(access.stamp).encode()), access.stamp)


def _record_mention(module: str, file: str) -> None:
    """Compiled code or another program may read or write this file. A Python file is only read.

    A final slash means a folder that is listed.
    """
    if module not in recorded_reads or file.startswith(_PROGRAM_FOLDERS) or _is_library(file) or file in _written:
        return
    if (path := _find_recorded_path(file, is_database=False)) is None:
        return
    if not file.endswith("/"):
        _record_read(recorded_reads[module], path, is_database=not path.endswith(".py"))
    elif path not in _listings[module] and len(_listings[module]) < MAX_FILES:
        _listings[module][path] = os.listdir(path)


def _find_recorded_path(name: str, is_database: bool) -> str | None:
    """The absolute path; None for a hidden file, or one of the system or of a library's cache."""
    path = os.path.abspath(unquote(urlsplit(name).path) if is_database and name.startswith("file:") else name)
    project = os.getcwd() + os.sep
    is_system = path.startswith(_SYSTEM_FOLDERS) and not path.startswith(project)
    is_cache = any(
        path.startswith(cache) and not project.startswith(cache) for cache in list_machine_caches(os.environ)
    )
    return None if is_system or is_cache or os.path.basename(path).startswith(".") else path


def _record_write(path: str, is_new: bool) -> None:
    _written.setdefault(path, is_new)
    _written.move_to_end(path)
    if len(_written) > MAX_FILES:
        _written.popitem(last=False)


def _opens_for_writing(flags: int) -> bool:
    return bool(flags & (os.O_WRONLY | os.O_RDWR | os.O_CREAT))


def _record_module(file: str, codes: Iterable[CodeType]) -> None:
    """A module that runs again also forgets what it has read."""
    if (version := read_file_version(file)) is not None:
        recorded_reads[file] = {os.path.abspath(file): FileRead(version, read_file_stamp(file))}
        _listings[file] = {}
        for code in codes:
            if code.co_filename == file:
                _get_call_watcher().watch(code)


def _record_read(reads: dict[str, FileRead], path: str, is_database: bool) -> None:
    stamp = read_file_stamp(path)
    is_new = len(reads) < MAX_FILES if path not in reads else not is_database and reads[path].stamp != stamp
    if is_new and (version := read_file_version(path)) is not None:
        reads[path] = FileRead(version, stamp, is_database)


def _find_custom_caller(frame: FrameType) -> str | None:
    """The file of the nearest custom module on the stack.

    The search stops at minrl and at the import of a library, which read files for themselves.
    """
    for caller in _walk_stack(frame):
        code = caller.f_code
        if code.co_filename in recorded_reads:
            return code.co_filename
        is_library_import = code.co_name == "<module>" and _is_library(code.co_filename)
        if is_library_import or str(caller.f_globals.get("__name__")).startswith("minrl."):
            break
    return None


def _is_in_recorded_import(frame: FrameType) -> bool:
    return any(caller.f_code is import_recorded.__code__ for caller in _walk_stack(frame))


def _walk_stack(frame: FrameType | None) -> Iterator[FrameType]:
    while frame is not None:
        yield frame
        frame = frame.f_back


@lru_cache(maxsize=MAX_FILES)
def _is_library(path: str) -> bool:
    folders = ("/site-packages/", "/dist-packages/", ".dist-info/", ".egg-info/")
    return path.startswith(_LIBRARY_PREFIXES) or any(folder in path for folder in folders)
