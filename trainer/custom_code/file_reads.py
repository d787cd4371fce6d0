"""Records the files that custom code reads, in any thread. `trainer.custom_code.undeclared_files` reports them.

It uses Python's audit events. So it misses other processes, and compiled code except SQLite.
"""

from __future__ import annotations

import os
import sys
import sysconfig
from collections import OrderedDict
from contextlib import suppress
from functools import cache, lru_cache
from types import FrameType
from typing import Any
from urllib.parse import unquote, urlsplit

MAX_FILES = 5000  # recorded for each source file
_EVENTS = frozenset({"open", "sqlite3.connect"})
_STANDARD_LIBRARY = sysconfig.get_path("stdlib") + os.sep
_SYSTEM_FOLDERS = ("/dev/", "/proc/", "/sys/", "/etc/", "/usr/lib/", "/usr/share/zoneinfo/", os.path.expanduser("~/."))

# By source file: the paths that its code has read, and for each whether that happened during an import.
recorded_reads: dict[str, dict[str, bool]] = {}
# Source files, each with a path that its code has written. The oldest come first.
_recorded_writes: OrderedDict[tuple[str, str], None] = OrderedDict()


@cache
def start_recording_file_reads() -> None:
    """Records until the process ends, because Python cannot remove an audit hook."""
    sys.addaudithook(_handle_event)


def _handle_event(event: str, arguments: tuple[Any, ...]) -> None:
    if event in _EVENTS:
        with suppress(OSError, TypeError, ValueError):  # a file descriptor, or a path that the call itself rejects
            _record_access(event, arguments, sys._getframe(1))


def _record_access(event: str, arguments: tuple[Any, ...], frame: FrameType) -> None:
    name = os.fsdecode(arguments[0])
    if name.endswith((".py", ".pyc")) or _is_library(name):
        return
    sources, is_import = _find_callers(frame)
    if not sources:
        return
    if event != "open" and name.startswith("file:"):
        name = unquote(urlsplit(name).path)
    path = os.path.abspath(name)
    is_system = path.startswith(_SYSTEM_FOLDERS) and not path.startswith(os.getcwd() + os.sep)
    if is_system or os.path.basename(path).startswith("."):
        return
    exists = os.path.isfile(path)
    is_output = bool(arguments[2] & (os.O_WRONLY | os.O_CREAT)) if event == "open" else not exists
    for source in sources:
        paths = recorded_reads.setdefault(source, {})
        if path in paths or (source, path) in _recorded_writes:
            continue
        if is_output:
            _recorded_writes[source, path] = None
            if len(_recorded_writes) > MAX_FILES:
                _recorded_writes.popitem(last=False)
        elif exists and len(paths) < MAX_FILES:
            paths[path] = is_import


def _find_callers(frame: FrameType | None) -> tuple[set[str], bool]:
    """The user's source files on the stack, and whether one is being imported.

    The search stops at minrl and at the import of a library, which read files for themselves.
    """
    sources, is_import = set(), False
    while frame is not None and not str(frame.f_globals.get("__name__")).startswith("minrl."):
        code = frame.f_code
        is_module = code.co_name == "<module>"
        if not _is_library(code.co_filename):
            sources.add(code.co_filename)
            is_import |= is_module
        elif is_module:
            break
        frame = frame.f_back
    return sources, is_import


@lru_cache(maxsize=MAX_FILES)  # each access asks this for every frame of the stack
def _is_library(path: str) -> bool:
    folders = ("/site-packages/", "/dist-packages/", ".dist-info/", ".egg-info/")
    return path.startswith(("<", _STANDARD_LIBRARY)) or any(folder in path for folder in folders)
