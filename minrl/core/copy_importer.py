"""Imports and runs a copy of the user's code, in a trial's process and in each Python process that it starts.

The trial writes the copy into a temporary folder, and names that in `COPY_VARIABLE`. A child finds
`child_site/sitecustomize.py` on its PYTHONPATH, which loads this file. So this file must run on Python 3.8 without
minrl, and imports little: a reward may start a process for each response.

A module keeps the path of its original file, so it still finds the data next to it.
"""

from __future__ import annotations

import marshal
import os
import sys
from importlib.machinery import FrozenImporter, ModuleSpec, PathFinder, SourceFileLoader

TYPE_CHECKING = False  # `typing` is slow to import
if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, MutableMapping, Sequence
    from types import CodeType, FrameType, ModuleType
    from typing import Any

SITE_FOLDER = os.path.join(os.path.dirname(__file__), "child_site")
COPY_VARIABLE = "MINRL_CODE_COPY"
COPY_FILE, ACCESSES_FILE = "copy", "accesses"  # in the folder of a copy
_ALIAS_DIGITS = 8
_FILE_EVENTS = frozenset({"open", "os.rename", "sqlite3.connect", "exec"})
_START_EVENTS = frozenset({"subprocess.Popen", "os.system", "_posixsubprocess.fork_exec"})
_WRITING_FLAGS = os.O_WRONLY | os.O_RDWR | os.O_CREAT
_MAIN_MODULE = sys.modules.get("__main__")
_LIBRARY_PREFIXES = ("<", os.path.dirname(os.__file__) + os.sep, os.path.dirname(os.path.dirname(__file__)) + os.sep)

_importers: list[CopyImporter] = []  # the installed ones; the last is in effect
_has_audit_hook = False


def normalize_code_path(file: str | os.PathLike[str]) -> str:
    """The absolute path without links in its folders."""
    folder, name = os.path.split(file)
    return os.path.join(os.path.realpath(folder), name)


def start_in_child() -> None:
    """Imports as the process that has started this one does."""
    install_alias_finder()
    folder = os.environ.get(COPY_VARIABLE)
    if not folder:
        return
    try:
        with open(os.path.join(folder, COPY_FILE), "rb") as file:
            code = marshal.loads(file.read())
    except (FileNotFoundError, PermissionError):  # the trial has ended, or this process is in a sandbox
        return
    CopyImporter(code, folder, owner_pid=None).install()


def add_child_variables(variables: MutableMapping[str, str], folder: str | None) -> None:
    """Lets a Python process with these environment variables import aliases, and the copy in `folder`."""
    given = os.fsdecode(variables.get("PYTHONPATH") or "")
    entries = given.split(os.pathsep) if given else []
    variables["PYTHONPATH"] = os.pathsep.join([SITE_FOLDER, *(entry for entry in entries if entry != SITE_FOLDER)])
    if folder is not None:
        variables[COPY_VARIABLE] = folder


class CopyImporter:
    """Finds modules and scripts where Python would find them if the copied files were on the disk.

    code: the content of each file, by its `normalize_code_path`. folder: where the trial's processes share it.
    owner_pid: the trial's process. All others report to it which files the copied code has opened.
    """

    def __init__(self, code: Mapping[str, bytes], folder: str, owner_pid: int | None) -> None:
        self.folder = folder
        self._code, self._owner_pid = code, owner_pid
        self._names = {part for file in code for part in os.path.splitext(file)[0].split(os.sep)}
        self._file_names = {os.path.basename(file) for file in code}
        self._loaded_files: set[str] = set()
        self._user_files = set(code)  # with the other modules that these have imported
        self._reported: set[str] = set()

    def install(self) -> None:
        global _has_audit_hook
        if not _has_audit_hook:  # Python cannot remove it
            sys.addaudithook(_handle_event)
            _has_audit_hook = True
        sys.meta_path.insert(sys.meta_path.index(FrozenImporter) + 1, self)
        sys.path_hooks.insert(0, self._find_script)
        _importers.append(self)

    def uninstall(self) -> None:
        _importers.remove(self)
        sys.path_hooks.remove(self._find_script)
        sys.meta_path.remove(self)
        for file in self._loaded_files:
            sys.modules["linecache"].cache.pop(file, None)

    def read(self, file: str) -> bytes | None:
        """The copy of a file; None if there is none, or if the trial has written that file itself."""
        path = normalize_code_path(file)
        return None if path not in self._code or os.path.exists(self._get_written_mark(path)) else self._code[path]

    def compile(self, file: str) -> CodeType | None:
        """The code of `read`. Tracebacks and `inspect` then show the copy's lines."""
        source = self.read(file)
        if source is None:
            return None
        import linecache
        from importlib.util import decode_source

        lines = [f"{line}\n" for line in decode_source(source).split("\n")]
        linecache.cache[file] = len(source), None, lines, file  # without a time, Python never reloads it
        self._loaded_files.add(file)
        self._user_files.add(file)
        return compile(source, file, "exec", dont_inherit=True)

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        if _is_alias(name) and (aliased := next((file for file in self._code if _has_alias(file, name)), None)):
            return _make_spec(name, aliased)
        last_name = name.rpartition(".")[2]
        if last_name not in self._names:
            return None
        removed_folders = []
        for folder in sys.path if path is None else path:
            stem = os.path.abspath(os.path.join(folder, last_name))
            for file in (os.path.join(stem, "__init__.py"), f"{stem}.py"):
                if normalize_code_path(file) in self._code:
                    return _make_spec(name, file)
            on_disk = PathFinder.find_spec(last_name, [folder])
            if on_disk is not None and on_disk.origin is not None:
                return None
            prefix = os.path.realpath(stem) + os.sep
            if on_disk is None and any(file.startswith(prefix) for file in self._code):
                removed_folders.append(stem)
        if not removed_folders:
            return None
        package = ModuleSpec(name, None)
        package.submodule_search_locations = removed_folders
        return package

    def _find_script(self, path: str) -> _ScriptFinder:
        """A path hook. Python asks these about a script before it opens the file, because it may be an archive."""
        if os.path.basename(path) not in self._file_names or not path.endswith(".py") or self.read(path) is None:
            raise ImportError(path)
        return _ScriptFinder(path)

    def _get_written_mark(self, path: str) -> str:
        return os.path.join(self.folder, f"written-{sorted(self._code).index(path)}")

    def note_file_event(self, event: str, arguments: tuple[Any, ...], frame: FrameType) -> None:
        """Handles one of Python's audit events, which `frame` has caused."""
        if event == "exec":
            name = getattr(arguments[0], "co_filename", "<")
        else:
            name = os.fsdecode(arguments[1] if event == "os.rename" else arguments[0])
        if _is_library(name) or name.startswith(self.folder):
            return
        is_write = event == "os.rename" or (event == "open" and bool(arguments[2] & _WRITING_FLAGS))
        if is_write and os.path.basename(name) in self._file_names:
            self._note_write(normalize_code_path(name))
        if os.getpid() == self._owner_pid or not (name in self._user_files or self._is_user_code(frame)):
            return
        if event == "exec":
            self._user_files.add(name)
        if event == "sqlite3.connect":
            self._report("database", name if name.startswith("file:") else os.path.abspath(name))
        else:
            self._report("write" if is_write else "read", os.path.abspath(name))

    def _note_write(self, path: str) -> None:
        """A script that the trial generates runs as generated. A module that it has imported stays as it is."""
        if path not in self._code:
            return
        modules = [getattr(module, "__dict__", {}).get("__file__") for module in sys.modules.copy().values()]
        if path not in modules:
            with open(self._get_written_mark(path), "wb"):
                pass

    def _is_user_code(self, frame: FrameType | None) -> bool:
        """Whether the copied code has led to this frame. A library that is being imported reads files for itself."""
        while frame is not None and frame.f_code.co_filename not in self._user_files:
            if frame.f_code.co_name == "<module>" and _is_library(frame.f_code.co_filename):
                return False
            frame = frame.f_back
        return frame is not None

    def _report(self, kind: str, path: str) -> None:
        """Appends a line that `code_copy.take_child_accesses` reads."""
        stat = os.stat(path) if kind != "write" and os.path.exists(path) else None
        line = ascii((kind, path, stat and (stat.st_mtime_ns, stat.st_size, stat.st_ino)))
        if line not in self._reported:
            self._reported.add(line)
            with open(os.path.join(self.folder, ACCESSES_FILE), "ab", buffering=0) as file:
                file.write(f"{line}\n".encode())


def _handle_event(event: str, arguments: tuple[Any, ...]) -> None:
    if event in _FILE_EVENTS and _importers:
        try:
            _importers[-1].note_file_event(event, arguments, sys._getframe(1))
        except (OSError, TypeError, ValueError):  # a file descriptor, or a path that the call itself rejects
            return
    elif event in _START_EVENTS and _importers:  # custom code may have replaced PYTHONPATH, or the whole environment
        given = arguments[3] if event == "subprocess.Popen" else None
        add_child_variables(given if isinstance(given, dict) else os.environ, _importers[-1].folder)


def _is_library(path: str) -> bool:
    is_installed = "/site-packages/" in path or "/dist-packages/" in path
    return is_installed or "/__pycache__/" in path or path.startswith(_LIBRARY_PREFIXES)


def _make_spec(name: str, file: str) -> ModuleSpec:
    from importlib.util import spec_from_file_location

    spec = spec_from_file_location(name, file, loader=_CopyLoader(name, file))
    assert spec is not None
    return spec


class _CopyLoader(SourceFileLoader):
    """Loads a module from the copy if it is there."""

    def get_code(self, fullname: str) -> CodeType | None:
        copies = (importer.compile(self.path) for importer in reversed(_importers))
        return next(filter(None, copies), None) or super().get_code(fullname)


# --- scripts ----------------------------------------------------------------------------------------------------------


class _ScriptFinder:
    """Presents a script as an archive whose only module is `__main__`."""

    def __init__(self, path: str) -> None:
        self._path = path

    def find_spec(self, name: str, target: ModuleType | None = None) -> ModuleSpec | None:
        return ModuleSpec(name, _ScriptLoader(name, self._path), origin=self._path) if name == "__main__" else None


class _ScriptLoader(_CopyLoader):
    def get_code(self, fullname: str) -> CodeType:
        return compile("__loader__.run(globals())", "<submitted script>", "exec", dont_inherit=True)

    def run(self, variables: dict[str, Any]) -> None:
        """Runs the script with the variables and the path that it would have had as a file."""
        code = super().get_code(self.name)
        assert code is not None
        variables.update(__spec__=None, __package__=None)  # multiprocessing then runs it again by its path
        sys.path.remove(self.path)
        if variables is getattr(_MAIN_MODULE, "__dict__", None) and not getattr(sys.flags, "safe_path", False):
            sys.path.insert(0, os.path.dirname(os.path.realpath(self.path)))
        exec(code, variables)


# --- aliases ----------------------------------------------------------------------------------------------------------
# A file whose name is taken, as `code.py` is, has an alias. Each process can work out which file that means.


def make_alias(file: str) -> str:
    """The module name for a file whose own name is taken. `file` is absolute, and has no links."""
    import hashlib

    return f"{_get_module_name(file)}_{hashlib.sha256(os.fsencode(file)).hexdigest()[:_ALIAS_DIGITS]}"


def install_alias_finder() -> None:
    if _AliasFinder not in sys.meta_path:
        sys.meta_path.append(_AliasFinder)


class _AliasFinder:
    """Finds the file of an alias in the folders of Python's path."""

    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        if not _is_alias(name):
            return None
        files = (file for file in _iter_top_level_files() if _has_alias(file, name) and os.path.isfile(file))
        return next((_make_spec(name, file) for file in files), None)


def _iter_top_level_files() -> Iterator[str]:
    for folder in map(os.path.realpath, sys.path):
        if not (os.path.isdir(folder) and os.access(folder, os.R_OK)):
            continue
        for entry in os.listdir(folder):
            yield os.path.join(folder, entry) if entry.endswith(".py") else os.path.join(folder, entry, "__init__.py")


def _is_alias(name: str) -> bool:
    digits = name.rpartition("_")[2]
    return len(digits) == _ALIAS_DIGITS and set(digits) <= set("0123456789abcdef")


def _has_alias(file: str, alias: str) -> bool:
    return _get_module_name(file) == alias.rpartition("_")[0] and make_alias(file) == alias


def _get_module_name(file: str) -> str:
    folder, name = os.path.split(file)
    return os.path.basename(folder) if name == "__init__.py" else os.path.splitext(name)[0].replace(".", "_")
