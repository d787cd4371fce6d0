"""Notices the paths that custom code hands to compiled readers and to other programs, which cause no audit event.

`sys.monitoring` reports the calls in custom code. For a call into an installed package, it shows only the first
argument. So the other paths that the calling function holds count, too.
"""

import dis
import glob
import inspect
import os
import re
import sys
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from pathlib import Path
from types import BuiltinFunctionType, CodeType, FrameType, FunctionType, MethodDescriptorType, MethodType

from minrl.core.file_versions import read_versioned_content

MAX_MISSES = 10  # calls without a path, after which a place in the code runs at full speed
MAX_FOLDER_FILES = 1000
_MAX_TEXT, _MAX_ITEMS = 4096, 100
_TOOL_IDS = (4, 3)  # those that Python has not reserved for debuggers and profilers
_FUNCTION_TYPES = (type, FunctionType, MethodType, BuiltinFunctionType, MethodDescriptorType)
_WORD = re.compile(r"[\w./~+@-]+")
_QUOTED_WORD = re.compile(r"'([\w./~*+@-]+)'")  # as in SQL


class LibraryCallWatcher:
    """Calls `record(module, path)` for each file that a watched module may have passed to an installed package."""

    def __init__(self, record: Callable[[str, str], None], is_custom: Callable[[str], bool]) -> None:
        self._record, self._is_custom = record, is_custom
        self._misses = Counter[tuple[int, int]]()
        self._watched: list[CodeType] = []  # so that their ids stay unique
        self._tool = next((tool for tool in _TOOL_IDS if sys.monitoring.get_tool(tool) is None), _TOOL_IDS[0])
        sys.monitoring.use_tool_id(self._tool, "minrl")
        sys.monitoring.register_callback(self._tool, sys.monitoring.events.CALL, self._handle_call)

    def watch(self, code: CodeType) -> None:
        """Also watches the functions and classes that this code defines."""
        self._watched.append(code)
        sys.monitoring.set_local_events(self._tool, code, sys.monitoring.events.CALL)
        for constant in code.co_consts:
            if isinstance(constant, CodeType):
                self.watch(constant)

    def _handle_call(self, code: CodeType, offset: int, function: object, first: object) -> object:
        try:
            return self._record_call(code, offset, function, first)
        except OSError, ValueError:  # a text that is no path, or a working folder that is gone
            return None

    def _record_call(self, code: CodeType, offset: int, function: object, first: object) -> object:
        if function is str or function is os.fspath:
            paths = _find_files([first] if isinstance(first, Path) else [], [os.getcwd()])
        elif self._is_from_package(function):
            folders = [os.getcwd(), os.path.dirname(code.co_filename)]
            paths = _find_files([first], folders[:1], with_folders=True)
            paths += _find_files(_iter_held_values(sys._getframe(2)), folders)
        else:
            return sys.monitoring.DISABLE
        for path in paths:
            self._record(code.co_filename, path)
        self._misses[id(code), offset] += not paths
        return sys.monitoring.DISABLE if self._misses[id(code), offset] >= MAX_MISSES else None

    def _is_from_package(self, function: object) -> bool:
        if not isinstance(function, _FUNCTION_TYPES):  # a lookup on such an object could run the user's code
            function = type(function)
        owner = getattr(function, "__objclass__", function)
        name = str(getattr(owner, "__module__", None) or type(getattr(owner, "__self__", owner)).__module__)
        file = getattr(sys.modules.get(name), "__dict__", {}).get("__file__") or ""
        return name.partition(".")[0] not in (*sys.stdlib_module_names, "minrl") and not self._is_custom(file)


def list_files_of_process(arguments: object, folder: str | bytes | Path | None) -> list[str]:
    """The files in a program's arguments or in a shell's command, and those that shell scripts among them name."""
    parts = arguments if isinstance(arguments, list | tuple) else [arguments]
    texts = [os.fsdecode(part) for part in parts if isinstance(part, str | bytes | Path)]
    folders = [os.path.abspath(os.fsdecode(folder or "."))]
    words = [word for text in texts if len(text) <= _MAX_TEXT for word in (text, *_WORD.findall(text))]
    files = _find_files(words, folders, needs_path_sign=False)
    searched: set[str] = set()
    while scripts := {file for file in files if file.endswith((".sh", ".bash"))} - searched:
        searched |= scripts
        for script in sorted(scripts):
            lines = re.sub(rb"(?m)(?:^|\s)#.*", b"", read_versioned_content(script) or b"")
            files += _find_files(_WORD.findall(os.fsdecode(lines)), [*folders, os.path.dirname(script)])
    return files


def _iter_held_values(frame: FrameType) -> Iterator[object]:
    """The constants, variables and attributes of `self` that a function uses, or those in a module's statement."""
    code = frame.f_code
    if code.co_name == "<module>":
        position = list(code.co_positions())[frame.f_lasti // 2]
        for instruction in dis.get_instructions(code):
            line = instruction.positions and instruction.positions.lineno
            if line and position[0] and position[1] and position[0] <= line <= position[1]:
                is_name = instruction.opname == "LOAD_NAME"
                yield frame.f_globals.get(instruction.argval) if is_name else instruction.argval
        return
    attributes = getattr(frame.f_locals.get("self"), "__dict__", {})
    yield from code.co_consts[1:] if code.co_flags & inspect.CO_HAS_DOCSTRING else code.co_consts
    yield from frame.f_locals.values()
    yield from (values.get(name) for values in (frame.f_globals, attributes) for name in code.co_names)


def _find_files(
    values: Iterable[object], folders: list[str], with_folders: bool = False, needs_path_sign: bool = True
) -> list[str]:
    """The files that these values name, from one of the folders. A plain word is no path, unless it is an argument.

    A folder that is read as a whole or through a pattern is among them, with a final slash.
    """
    files = []
    for text in _iter_texts(values):
        if needs_path_sign and not with_folders and "." not in text and "/" not in text:
            continue
        for folder in dict.fromkeys(folders):
            path = os.path.abspath(os.path.join(folder, os.path.expanduser(text)))
            if os.path.isfile(path):
                files.append(path)
            elif "*" in os.path.basename(text) and "." in os.path.basename(text) and " " not in text:
                matches = list(islice(filter(os.path.isfile, glob.iglob(path)), MAX_FOLDER_FILES))
                files += [*matches, *{os.path.dirname(match) + "/" for match in matches}]
            elif with_folders and os.path.isdir(path) and not Path(folder).is_relative_to(path):
                below = (os.path.join(top, name) for top, _, names in os.walk(path) for name in sorted(names))
                files += [path + "/", *islice(below, MAX_FOLDER_FILES)]
    return files


def _iter_texts(values: Iterable[object]) -> Iterator[str]:
    for value in values:
        items: Iterable[object] = [value]
        if type(value) is dict:
            items = value.values()
        elif type(value) is list or type(value) is tuple:
            items = value
        for item in islice(items, _MAX_ITEMS):
            if isinstance(item, str | Path) and len(text := str(item)) <= _MAX_TEXT and "\0" not in text:
                yield from (text, *_QUOTED_WORD.findall(text))
