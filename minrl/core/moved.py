"""Keeps the imports of earlier releases working, which had four packages at the top, such as `trainer`.

A former name gives the same module object as today's. moved.json lists the modules that have moved within minrl, and
the types and functions that were renamed. If a user has a module with one of the four names, that module comes first.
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
PUBLIC_IN_ANALYSIS = ("open_study", "Study", "PairedDifference")


def current_name(former: str) -> str:
    """Today's name of a module: ``minrl.core.errors`` for ``trainer.errors``."""
    if former in _table()["modules"]:
        return f"minrl.{_table()['modules'][former]}"
    package, _, last = former.rpartition(".")
    return f"{current_name(package)}.{last}" if package else f"minrl.{last}"


def own_module(name: str) -> str | None:
    """Today's name of a module that a setting names, if it is part of minrl. Imports nothing."""
    if name.partition(".")[0] == "minrl":
        return name
    return current_name(name) if name.startswith("trainer.") and _exists(current_name(name)) else None


def stored_name(name: str) -> str:
    """A module of the trainer, or ``module:name``, as ids and stored settings write it: without ``minrl.``."""
    return name.removeprefix("minrl.") if name.startswith("minrl.trainer.") else name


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
    package = name.removeprefix("minrl.")
    if name != package:
        vars(sys.modules[name])["__getattr__"] = partial(_former_attribute, package)
    elif (theirs := users_spec(package)) is not None:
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


class _FormerNames:
    """Finds and loads modules by their former names."""

    @classmethod
    def find_spec(cls, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        former = name.removeprefix("minrl.")
        if path is None or name.partition(".")[0] not in ("minrl", *PACKAGES):
            return None
        parent = sys.modules.get(name.rpartition(".")[0])
        if name != former:  # ``from sweeps.progress import ledger`` asks by the package's current name
            is_former = former in _table()["modules"] and not _exists(name)
        elif isinstance(parent, _Shared):
            is_former = PathFinder.find_spec(name, path) is None
            if not is_former:
                parent._run_theirs()
        else:
            is_former = parent is not None and parent.__name__.startswith("minrl.")
        return ModuleSpec(name, cls) if is_former and _exists(current_name(former)) else None  # type: ignore[arg-type]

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
        for former, now in _table()["names"].get(module.__name__.removeprefix("minrl."), {}).items():
            vars(module).setdefault(former, getattr(module, now))
        sys.modules[empty.__name__] = module
        if not hasattr(module, "__path__"):  # one release may have had a package of this name, and another a module
            for former in _table()["modules"]:
                package, _, child = former.rpartition(".")
                if package == empty.__name__.removeprefix("minrl."):
                    module.__path__ = []
                    vars(module).setdefault(child, importlib.import_module(current_name(former)))


def _former_attribute(package: str, name: str) -> Any:
    if package == "analysis" and name == "__all__":
        return list(PUBLIC_IN_ANALYSIS)
    if package == "analysis" and name in PUBLIC_IN_ANALYSIS:
        return getattr(sys.modules["minrl"], name)
    if f"{package}.{name}" in _table()["modules"] and not _exists(f"minrl.{package}.{name}"):
        return importlib.import_module(f"minrl.{package}.{name}")
    raise AttributeError(f"module {package!r} has no attribute {name!r}")


def _exists(module: str) -> bool:
    places = (Path(folder, *module.split(".")[1:]) for folder in sys.modules["minrl"].__path__)
    return any((place / "__init__.py").is_file() or Path(f"{place}.py").is_file() for place in places)


def _has_modules(folder: Path) -> bool:
    return any(folder.glob("*.py")) or any(folder.glob("*/*.py"))


@cache
def _table() -> dict[str, dict[str, Any]]:
    return dict(json.loads(Path(__file__).with_suffix(".json").read_text("utf-8")))
