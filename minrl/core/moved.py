"""Keeps the imports of earlier releases working, which had four packages at the top, such as `trainer`.

A former name gives the same module object as today's. moved.json lists the modules that have moved within minrl, and
the names that have changed in each. If a user has a module with one of the four names, that module comes first.
"""

from __future__ import annotations

import importlib
import importlib.util
import json
import os
import sys
from collections.abc import Sequence
from functools import cache, partial
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from pathlib import Path
from types import CodeType, ModuleType
from typing import Any

PACKAGES = ("trainer", "sweeps", "analysis", "dashboards")
OWN = Path(__file__).parents[1]
# These never had a name without ``minrl.``. So a setting with ``trainer.rewards`` still means the user's own module.
NEWER_PACKAGES = ("trainer.data.", "trainer.models.", "trainer.records.", "trainer.rewards.", "trainer.sampling.")
PUBLIC_IN_ANALYSIS = ("open_study", "Study", "PairedDifference")


def current_name(former: str) -> str:
    """Today's name of a module: ``minrl.core.errors`` for ``trainer.errors``."""
    if former in _load_table()["modules"]:
        return f"minrl.{_load_table()['modules'][former]}"
    package, _, last = former.rpartition(".")
    return f"{current_name(package)}.{last}" if package else f"minrl.{last}"


def own_module(name: str) -> str | None:
    """Today's name of a module that a setting names, if it is part of minrl. Imports nothing."""
    if name.partition(".")[0] == "minrl":
        return name
    return current_name(name) if _is_short_name(name) and _module_exists(current_name(name)) else None


def stored_name(name: str) -> str:
    """A module of the trainer, or ``module:name``, as ids and stored settings write it: without ``minrl.``."""
    short = name.removeprefix("minrl.")
    return short if _is_short_name(short) else name


def _is_short_name(name: str) -> bool:
    """Whether settings can mean a module of minrl's trainer by this name."""
    module = name.partition(":")[0]
    return module.startswith("trainer.") and not f"{module}.".startswith(NEWER_PACKAGES)


def users_spec(package: str) -> ModuleSpec | None:
    """A user's module or folder of modules with one of the four names, even if minrl's comes first on the path."""
    others = [folder for folder in sys.path if os.path.realpath(folder) != os.path.realpath(OWN.parent)]
    found = PathFinder.find_spec(package, others)
    if found is None or found.origin is not None:
        return found
    folders = [os.path.join(os.path.abspath(folder), package) for folder in others]  # without __init__.py
    found.submodule_search_locations = [each for each in folders if _has_modules(Path(each))]
    return found if found.submodule_search_locations else None


def keep_former_names(name: str) -> None:
    """Each package with former names calls this with the name under which it is being imported."""
    if _FormerNames not in sys.meta_path:
        sys.meta_path.insert(0, _FormerNames)  # first, or Python would load a second copy of a package's modules
        for loaded, module in list(sys.modules.items()):
            if loaded.startswith("minrl."):
                _add_former_attributes(module)
    package = name.removeprefix("minrl.")
    if name != package:
        _add_former_attributes(sys.modules[name])
        return
    theirs = users_spec(package)
    if theirs is not None:
        sys.modules[name] = _Shared(theirs)
    else:
        sys.modules[name] = importlib.import_module(f"minrl.{package}")


class _Shared(ModuleType):
    """Stands for a user's module, and for minrl's former package of that name. Their code runs only if it is used."""

    def __init__(self, theirs: ModuleSpec) -> None:
        super().__init__(theirs.name)
        self.__spec__ = theirs
        self.__file__ = theirs.origin
        self.__package__ = theirs.name
        self.__path__ = list(theirs.submodule_search_locations or ())
        self._waiting = theirs.loader if theirs.origin else None

    def _run_theirs(self) -> None:
        loader, self._waiting = self._waiting, None
        if loader is not None:
            loader.exec_module(self)

    def __getattr__(self, name: str) -> Any:
        if self.__name__ == "analysis" and name in PUBLIC_IN_ANALYSIS:
            return _former_attribute(self.__name__, name)
        if not name.startswith("__") or name == "__all__":
            self._run_theirs()
        if name in vars(self):
            return vars(self)[name]
        if PathFinder.find_spec(f"{self.__name__}.{name}", self.__path__):
            return importlib.import_module(f"{self.__name__}.{name}")
        return _former_attribute(self.__name__, name)


class _LoaderWithAliases(SourceFileLoader):
    """Loads a module of minrl, in which the former names of its functions, classes and modules work, too."""

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        module = ModuleType(spec.name)
        _add_former_attributes(module)
        return module


def _add_former_attributes(module: ModuleType) -> None:
    vars(module).setdefault("__getattr__", partial(_former_attribute, module.__name__.removeprefix("minrl.")))


class _FormerNames:
    """Finds and loads modules by their former names."""

    @classmethod
    def find_spec(cls, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        former = name.removeprefix("minrl.")
        if path is None or name.partition(".")[0] not in ("minrl", *PACKAGES):
            return None
        parent = sys.modules.get(name.rpartition(".")[0])
        if name != former and getattr(parent, "__name__", None) == name.rpartition(".")[0]:
            spec = PathFinder.find_spec(name, path)
            if spec is not None and isinstance(spec.loader, SourceFileLoader):
                spec.loader = _LoaderWithAliases(name, spec.loader.path)
                return spec
        if name != former:  # ``from sweeps.progress import ledger`` asks by the package's current name
            is_former = current_name(former) != name
        elif isinstance(parent, _Shared):
            is_former = PathFinder.find_spec(name, path) is None
            if not is_former:
                parent._run_theirs()
        else:
            is_former = parent is not None and parent.__name__.startswith("minrl.")
        return ModuleSpec(name, cls) if is_former and _module_exists(current_name(former)) else None  # type: ignore[arg-type]

    @staticmethod
    def get_code(name: str) -> CodeType | None:
        """For ``python -m``, as in job scripts that users have copied."""
        current = current_name(name.removeprefix("minrl."))
        spec = importlib.util.find_spec(current)
        if spec is None or spec.origin is None:
            return None
        return SourceFileLoader(current, spec.origin).get_code(current)

    @staticmethod
    def create_module(spec: ModuleSpec) -> None:
        """Python makes an empty one, which `exec_module` replaces."""

    @staticmethod
    def exec_module(empty: ModuleType) -> None:
        module = importlib.import_module(current_name(empty.__name__.removeprefix("minrl.")))
        sys.modules[empty.__name__] = module
        was_package = any(
            former.startswith(f"{empty.__name__.removeprefix('minrl.')}.") for former in _load_table()["modules"]
        )
        if was_package and not hasattr(module, "__path__"):
            module.__path__ = []


def _former_attribute(module: str, name: str) -> Any:
    """What `name` meant in `module`, which is today's name without ``minrl.``."""
    if module == "analysis" and name == "__all__":
        return list(PUBLIC_IN_ANALYSIS)
    if module == "analysis" and name in PUBLIC_IN_ANALYSIS:
        return getattr(sys.modules["minrl"], name)
    missing = f"module 'minrl.{module}' has no attribute {name!r}"
    if name.startswith("__") or _module_exists(f"minrl.{module}.{name}"):  # ordinary imports ask for these
        raise AttributeError(missing)
    target = _load_table()["names"].get(module, {}).get(name)
    if target is not None:
        home, _, current = target.rpartition(":")
        return getattr(importlib.import_module(f"minrl.{home or module}"), current)
    for package in _former_packages().get(name, ()):
        if current_name(package) == f"minrl.{module}":
            return importlib.import_module(f"minrl.{package}.{name}")
    raise AttributeError(missing)


@cache
def _former_packages() -> dict[str, list[str]]:
    """For the last part of each former module's name, the packages that had such a module."""
    packages: dict[str, list[str]] = {}
    for former in _load_table()["modules"]:
        package, _, child = former.rpartition(".")
        packages.setdefault(child, []).append(package)
    return packages


def _module_exists(module: str) -> bool:
    places = (Path(folder, *module.split(".")[1:]) for folder in sys.modules["minrl"].__path__)
    return any((place / "__init__.py").is_file() or Path(f"{place}.py").is_file() for place in places)


def _has_modules(folder: Path) -> bool:
    return any(folder.glob("*.py")) or any(folder.glob("*/*.py"))


@cache
def _load_table() -> dict[str, dict[str, Any]]:
    return dict(json.loads(Path(__file__).with_suffix(".json").read_text("utf-8")))
