"""Keeps the folders of minrl's repository, such as `tools` and `benchmarks`, from hiding a user's modules.

An editable installation puts the whole repository on Python's path, before the user's folders. None of these folders
may have an ``__init__.py``: it would hide the user's folder even from scripts that never import minrl.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType

from minrl.core.moved import OWN, PACKAGES

ROOT = os.path.realpath(OWN.parent)


def search_checkout_last() -> None:
    """If the user and the repository have a folder of the same name, Python then looks into the user's first."""
    if _CheckoutLastFinder not in sys.meta_path and os.path.isfile(os.path.join(ROOT, "pyproject.toml")):
        sys.meta_path.insert(sys.meta_path.index(PathFinder), _CheckoutLastFinder)


class _CheckoutLastFinder:
    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        checkout_folder = os.path.join(ROOT, name)
        if path is not None or name in ("minrl", *PACKAGES) or not os.path.isdir(checkout_folder):
            return None
        spec = PathFinder.find_spec(name)
        if spec is not None and spec.origin is None:  # folders without __init__.py, which Python merges
            folders = spec.submodule_search_locations or ()
            spec.submodule_search_locations = sorted(
                folders, key=lambda folder: os.path.realpath(folder) == checkout_folder
            )
        return spec
