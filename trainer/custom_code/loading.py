"""Finds and imports custom code that a setting names as ``module:name`` or ``path/to/file.py:name``.

The module or file may be next to the sweep file that names it, in the current directory, or on Python's path. Functions
here call the text before the colon `module`, also if it is a file. Errors and exits of such code become one line.
"""

from __future__ import annotations

import importlib
import importlib.util
import os
import re
import signal
import sys
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from textwrap import shorten
from types import ModuleType
from typing import TYPE_CHECKING, Any

from minrl.core.code_copy import read_source, share_alias, source_exists
from minrl.core.copy_importer import SITE_FOLDER
from minrl.core.errors import ConfigError, DivergedError, MachineError, RankDiedError, did_you_mean
from minrl.core.files import is_module_name, parse_user_path
from minrl.core.package import OWN, own_module
from minrl.core.signals import STOP_SIGNALS
from minrl.trainer.custom_code.file_reads import import_recorded

if TYPE_CHECKING:
    from minrl.config import TaskConfig

SEARCH_FOLDER_ENV_VAR = "MINRL_BESIDE"  # an environment variable, so that child processes inherit it
THREAD_ERROR = re.compile(  # of sqlite3, signal, asyncio, greenlet (Playwright) and threading
    "SQLite objects created in a thread|signal only works in main thread|There is no current event loop in thread"
    "|[Cc]annot switch to a different thread|can't start new thread"
)
THREAD_ADVICE = "set `threaded = False` on the task or the function, so that it runs in the main thread"
MAX_ERROR_LENGTH = 400  # characters of an error's own text
_RELATIVE_IMPORT = re.compile(rb"^\s*from\s+\.", re.MULTILINE)
_IMPORT = re.compile(r"^\s*(?:from|import)\s+(\w+)", re.MULTILINE)

_loaded_files: set[str] = set()  # the files of all custom modules that settings have named


def split_function_names(value: str) -> list[str]:
    """The names in a setting that may have several: ``a.py:f,b.py:g``, also in brackets."""
    return [name.strip(" '\"") for name in value.strip(" '\"").removeprefix("[").removesuffix("]").split(",")]


def list_reward_and_tool_names(task: TaskConfig) -> list[tuple[str, str]]:
    """Each setting with the ``module:name`` of a function that grades responses, of a tool, or of an environment."""
    functions = []
    if task.reward:
        functions += [("task.reward", name) for name in split_function_names(task.reward)]
        if task.correct_by and ":" in task.correct_by:
            functions.append(("task.correct_by", task.correct_by))
    if task.tools:
        functions += [("task.tools", name) for name in split_function_names(task.tools)]
    if task.environment:
        functions.append(("task.environment", task.environment))
    return functions


def is_python_file_name(module: str) -> bool:
    """Whether the text before the colon names a file, and not a module."""
    return module.endswith(".py")


def set_code_search_folder(folder: Path) -> None:
    """Lets this process, and all processes that it starts, also find modules in `folder`."""
    os.environ[SEARCH_FOLDER_ENV_VAR] = str(folder.resolve())
    add_code_folders_to_sys_path()


def forget_code_folder(folder: Path) -> None:
    """Undoes `set_code_search_folder`, so that modules of this folder hide no others of the same name."""
    folder = folder.resolve()
    if get_code_search_folder() == folder:
        del os.environ[SEARCH_FOLDER_ENV_VAR]
    sys.path[:] = [entry for entry in sys.path if entry != str(folder)]
    for file in folder.glob("*.py"):
        if getattr(sys.modules.get(file.stem), "__file__", None) == str(file):
            del sys.modules[file.stem]


def get_code_search_folder() -> Path | None:
    """The folder last given to `set_code_search_folder`; None if there was none."""
    folder = os.environ.get(SEARCH_FOLDER_ENV_VAR)
    return Path(folder) if folder else None


def add_code_folders_to_sys_path() -> None:
    """Adds the current directory and the sweep file's folder to Python's path.

    The current directory comes last, because it must hide no package. The sweep file's folder comes just before it,
    because a module there is the one that the file means. `python -m` looks in the current directory by itself, but a
    console script does not.
    """
    cwd, sweep_folder = os.getcwd(), get_code_search_folder()
    if cwd not in sys.path:
        sys.path.append(cwd)
    cwd_index = next(index for index, folder in enumerate(sys.path) if folder in ("", cwd))
    if sweep_folder is not None and str(sweep_folder) not in sys.path[: cwd_index + 1]:
        sys.path.insert(cwd_index, str(sweep_folder))


def move_cwd_last_in_sys_path() -> None:
    """Removes the current directory from the start of the path, where Ray puts it for its workers.

    There, a user's `profile.py` would hide Python's own. The directory stays if PYTHONPATH contains it, as for code
    that was sent to a cluster.
    """
    # Needed until tests/upstream/test_ray.py::test_path_of_workers fails.
    if sys.path[0] == os.getcwd():
        del sys.path[0]
    add_code_folders_to_sys_path()


def is_on_pythonpath(module: str) -> bool:
    """Whether a folder in PYTHONPATH has the module. Imports nothing."""
    return any(find_module_file(module, folder) is not None for folder in pythonpath_folders())


def pythonpath_folders() -> list[Path]:
    folders = os.environ.get("PYTHONPATH", "").split(os.pathsep)
    return [Path(folder) for folder in folders if folder not in ("", SITE_FOLDER)]


def find_module_file(module: str, folder: Path) -> Path | None:
    """The file of ``a.b`` in `folder`: a/b/__init__.py or a/b.py. A named file must be inside it. Imports nothing."""
    if is_python_file_name(module):
        path = Path(os.path.abspath(folder / parse_user_path(module, "file")))
        return path if path.is_relative_to(os.path.abspath(folder)) and source_exists(path) else None
    stem = folder.joinpath(*module.split("."))
    return next(
        (file for file in (stem / "__init__.py", stem.with_name(f"{stem.name}.py")) if source_exists(file)), None
    )


def resolve_module_and_file(name: str) -> tuple[str, Path]:
    """The module of ``module:name``, and the file that Python would import for it. Imports nothing.

    Raises `ConfigError` if there is none.
    """
    module = name.partition(":")[0]
    if is_python_file_name(module):
        return module, _resolve_source_file(name, module)
    add_code_folders_to_sys_path()
    package = importlib.util.find_spec(module.partition(".")[0]) if is_module_name(module) else None
    roots = [Path(location).parent for location in (package.submodule_search_locations or ())] if package else []
    origin = [Path(package.origin).parent] if package and package.origin and not roots else []
    source = next((file for root in (*roots, *origin) if (file := find_module_file(module, root)) is not None), None)
    if source is None:
        raise ConfigError(f"{name}: there is no module {module!r} here or on PYTHONPATH")
    return module, source


def import_custom_object(setting: str, name: str, expected: str) -> Any:
    """The object named ``module:name``. Raises `ConfigError` if `setting` names nothing that can be imported."""
    module, _, attribute = name.partition(":")
    if not ((is_module_name(module) or is_python_file_name(module)) and attribute.isidentifier()):
        raise ConfigError(f"{setting}={name!r} names no {expected}")
    add_code_folders_to_sys_path()
    return import_attribute(f"{setting}={name}", module, attribute)


def import_attribute(label: str, module_name: str, attribute: str) -> Any:
    """An attribute of a module. `label` is the setting as the user wrote it, for one-line error messages."""
    file = _resolve_source_file(label, module_name) if is_python_file_name(module_name) else None
    built_in = None if file else own_module(module_name)
    try:
        if built_in:
            module = importlib.import_module(built_in)
        else:
            module = import_recorded(
                lambda: _import_file(module_name, file) if file else importlib.import_module(module_name)
            )
    except ModuleNotFoundError as error:
        raise ConfigError(f"{label}: there is no module {error.name!r} here or on PYTHONPATH") from error
    except (Exception, SystemExit) as error:  # a user's file may raise anything
        message = " ".join(str(error).split())
        raise ConfigError(f"{label}: module {module_name} raised {type(error).__name__}: {message}") from error
    if built_in is None and (source := getattr(module, "__file__", None)):
        _loaded_files.add(source)
    if not hasattr(module, attribute):
        hint = did_you_mean(attribute, dir(module))
        raise ConfigError(f"{label}: module {module_name!r} has no {attribute!r}{hint}")
    return getattr(module, attribute)


# --- files ------------------------------------------------------------------------------------------------------------


def module_import_name(module: str, file: Path) -> str:
    """The name under which `module` is imported. A file counts as part of its package if it has relative imports."""
    if not is_python_file_name(module):
        return module
    is_package = file.name == "__init__.py"
    parts = [] if is_package else [file.stem.replace(".", "_")]
    folder = file.parent
    if is_package or _RELATIVE_IMPORT.search(read_source(file)):
        while source_exists(folder / "__init__.py") and folder.name:
            parts, folder = [folder.name, *parts], folder.parent
    return ".".join(parts)


def module_import_root(module: str, file: Path) -> Path:
    """The folder from which Python imports the module of this name, and the modules next to it."""
    depth = module.count(".")
    if file.name == "__init__.py":
        depth += 1
    return file.resolve().parents[depth]


def list_code_search_folders() -> list[Path]:
    """Where named files are looked for, in this order."""
    return [folder for folder in (get_code_search_folder(), Path.cwd(), *pythonpath_folders()) if folder is not None]


def _resolve_source_file(label: str, path: str) -> Path:
    folders = list_code_search_folders()
    relative = parse_user_path(path, "file")
    file = next((folder / relative for folder in folders if source_exists(folder / relative)), None)
    if file is None:
        raise ConfigError(f"{label}: file {path} not found in {' or '.join(dict.fromkeys(map(str, folders[:2])))}")
    return file.resolve()


def _import_file(path: str, file: Path) -> ModuleType:
    """Imports a file once. It can import the modules next to it, and hides no other module, even as ``math.py``.

    Raises ImportError if it would get a module from another of the user's folders, which the trial would not record.
    """
    name = module_import_name(path, file)
    root = module_import_root(name, file)
    if str(root) not in sys.path:
        sys.path.append(str(root))
    importlib.invalidate_caches()
    for imported in _IMPORT.findall(read_source(file).decode(errors="replace")):
        other = find_shadowing_module(imported, root) if find_module_file(imported, root) else None
        if other is not None and os.path.isabs(other) and not other.startswith((sys.prefix, sys.base_prefix)):
            raise ImportError(f"{imported} next to it is hidden by {other}: give one of them another name")
    hidden_by = find_shadowing_module(name.partition(".")[0], root)
    if hidden_by is None:
        return importlib.import_module(name)
    if "." in name:
        raise ImportError(f"its package is hidden by {hidden_by}")
    return importlib.import_module(share_alias(file))


def find_shadowing_module(package: str, folder: Path) -> str | None:
    """Where Python finds `package`, if not in `folder`. Nothing is imported if the name has no dots."""
    try:
        spec = importlib.util.find_spec(package)
    except ValueError:  # for a module that was created without a file, like __main__
        return "one that is running"
    location = None if spec is None else next(iter(spec.submodule_search_locations or ()), spec.origin)
    return None if location is not None and Path(location).parent.resolve() == folder else str(location)


# --- errors -----------------------------------------------------------------------------------------------------------


def is_custom_code_failure(error: BaseException) -> bool:
    """Whether custom code has failed, which includes ``sys.exit()``.

    It has not if the process was asked to stop, if memory ran out, or if minrl has raised the error for the user.
    """
    if isinstance(error, KeyboardInterrupt | GeneratorExit | ConfigError | MachineError | MemoryError):
        return False
    if type(error).__name__ == "OutOfMemoryError" or "can't allocate memory" in str(error):  # torch's forms
        return False
    handlers = {getattr(signal.getsignal(number), "__code__", None) for number in STOP_SIGNALS}  # Ray's calls sys.exit
    return not any(frame.f_code in handlers for frame, _ in traceback.walk_tb(error.__traceback__))


def is_thread_error(error: BaseException) -> bool:
    """Whether an error, or the one that it reports, comes from running in the wrong thread."""
    causes = [error]
    while (cause := causes[-1].__cause__ or causes[-1].__context__) is not None and cause not in causes:
        causes.append(cause)
    return any(THREAD_ERROR.match(str(cause)) and type(cause).__name__ != "ToolError" for cause in causes)


def format_error_location(error: BaseException) -> str:
    """The last line in the user's files before an error: ``rewards.py line 3``."""
    frames = traceback.extract_tb(error.__traceback__)
    library_prefixes = ("<", str(OWN), sys.prefix, sys.base_prefix)
    user_frames = [
        frame for frame in frames if frame.filename in _loaded_files or not frame.filename.startswith(library_prefixes)
    ]
    last = (user_frames or frames)[-1]
    return f"{Path(last.filename).name} line {last.lineno}"


def make_custom_code_error(function_name: str, error: BaseException, hint: str, at: str = "") -> ConfigError:
    """One line about an error of custom code: what was raised, where, and what to do."""
    message = shorten(str(error), MAX_ERROR_LENGTH, placeholder=" ...")
    if isinstance(error, SystemExit):
        hint = "custom code must not exit; run generated code in another process, or catch SystemExit"
    if is_thread_error(error):
        hint = THREAD_ADVICE
    location = ", ".join(filter(None, [at, format_error_location(error)]))
    return ConfigError(
        f"{function_name} raised {type(error).__name__}{f' ({message})' if message else ''} at {location}: {hint}"
    )


@contextmanager
def add_location_to_errors(label: str, passing: type[Exception] = DivergedError) -> Iterator[None]:
    """Names the user's line in an error of the function `label`, also if minrl raises it for one of its calls.

    Errors of training itself, and those of the type `passing`, stay as they are.
    """
    try:
        yield
    except DivergedError, RankDiedError, passing:
        raise
    except ConfigError as error:
        raise type(error)(f"{label}, at {format_error_location(error)}: {error}") from error
    except BaseException as error:
        if not is_custom_code_failure(error):
            raise
        raise make_custom_code_error(label, error, "correct the code, then run the same command again") from error


@contextmanager
def wrap_custom_code_errors(kind: type[BaseException] = BaseException) -> Iterator[None]:
    """Turns an error or an exit of this `kind` that comes through a custom module into a `ConfigError`."""
    try:
        yield
    except kind as error:
        custom_frames = [
            frame for frame in traceback.extract_tb(error.__traceback__) if frame.filename in _loaded_files
        ]
        if not custom_frames or not is_custom_code_failure(error):
            raise
        function_name = f"{Path(custom_frames[0].filename).stem}:{custom_frames[0].name}"
        raise make_custom_code_error(
            function_name, error, "correct the code, then run the same command again"
        ) from error
