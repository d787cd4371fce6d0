"""Finds and imports custom code that a setting names as ``module:name``.

The module may be next to the sweep file that names it, in the current directory, or anywhere on Python's path.
"""

from __future__ import annotations

import importlib
import importlib.util
import os
import sys
from importlib.machinery import ModuleSpec
from pathlib import Path
from typing import Any

from minrl.core.errors import ConfigError, nearest
from minrl.core.files import is_module_name
from minrl.core.moved import PACKAGES, own_module, users_spec

BESIDE = "MINRL_BESIDE"  # an environment variable, so that child processes inherit it


def look_beside(folder: Path) -> None:
    """Lets this process, and all processes that it starts, also find modules in `folder`."""
    os.environ[BESIDE] = str(folder.resolve())
    make_importable()


def looked_beside() -> Path | None:
    """The folder last given to `look_beside`; None if there was none."""
    folder = os.environ.get(BESIDE)
    return Path(folder) if folder else None


def make_importable() -> None:
    """Adds the current directory and the sweep file's folder to Python's path.

    The current directory comes last, because it must hide no package. The sweep file's folder comes just before it,
    because a module there is the one that the file means. `python -m` looks in the current directory by itself, but a
    console script does not.
    """
    here, beside = os.getcwd(), looked_beside()
    if here not in sys.path:
        sys.path.append(here)
    first = next(place for place, folder in enumerate(sys.path) if folder in ("", here))
    if beside is not None and str(beside) not in sys.path[: first + 1]:
        sys.path.insert(first, str(beside))


def hide_no_package() -> None:
    """Removes the current directory from the start of the path, where Ray puts it for its workers.

    There, a user's `profile.py` would hide Python's own. The directory stays if PYTHONPATH contains it, as for code
    that was sent to a cluster.
    """
    # Needed until tests/upstream/test_ray.py::test_path_of_workers fails.
    if sys.path[0] == os.getcwd():
        del sys.path[0]
    make_importable()


def on_pythonpath(module: str) -> bool:
    """Whether a folder in PYTHONPATH has the module. Imports nothing."""
    folders = os.environ.get("PYTHONPATH", "").split(os.pathsep)
    return any(module_file(module, Path(folder)) is not None for folder in folders if folder)


def module_file(module: str, folder: Path) -> Path | None:
    """The file of ``a.b`` in `folder`: a/b/__init__.py or a/b.py. Imports nothing."""
    place = folder.joinpath(*module.split("."))
    return next((file for file in (place / "__init__.py", place.with_name(f"{place.name}.py")) if file.is_file()), None)


def package_spec(package: str) -> ModuleSpec | None:
    """Where Python finds a package or a module without dots in its name. Imports nothing."""
    return users_spec(package) if package in PACKAGES else importlib.util.find_spec(package)


def custom_file(name: str) -> tuple[str, Path]:
    """The module of ``module:name``, and the file that Python would import for it. Imports nothing.

    Raises `ConfigError` if there is none.
    """
    module = name.partition(":")[0]
    make_importable()
    package = package_spec(module.partition(".")[0]) if is_module_name(module) else None
    places = [Path(each).parent for each in (package.submodule_search_locations or ())] if package else []
    origin = [Path(package.origin).parent] if package and package.origin and not places else []
    found = next((file for place in (*places, *origin) if (file := module_file(module, place)) is not None), None)
    if found is None:
        raise ConfigError(f"{name}: there is no module {module!r} here or on PYTHONPATH")
    return module, found


def load_custom(setting: str, name: str, wanted: str) -> Any:
    """The object named ``module:name``. Raises `ConfigError` if `setting` names nothing that can be imported."""
    module, _, attribute = name.partition(":")
    if not (is_module_name(module) and attribute.isidentifier()):
        raise ConfigError(f"{setting}={name!r} names no {wanted}")
    make_importable()
    return attribute_of(f"{setting}={name}", module, attribute)


def attribute_of(given: str, module_name: str, attribute: str) -> Any:
    """An attribute of a module. `given` is the setting as the user wrote it, for one-line error messages."""
    try:
        module = importlib.import_module(own_module(module_name) or module_name)
    except ModuleNotFoundError as error:
        raise ConfigError(f"{given}: there is no module {error.name!r} here or on PYTHONPATH") from error
    except (Exception, SystemExit) as error:  # a user's file may raise anything
        said = " ".join(str(error).split())
        raise ConfigError(f"{given}: module {module_name} raised {type(error).__name__}: {said}") from error
    if not hasattr(module, attribute):
        hint = nearest(attribute, dir(module))
        raise ConfigError(f"{given}: module {module_name!r} has no {attribute!r}{hint}")
    return getattr(module, attribute)
