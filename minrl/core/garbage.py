"""Keeps Python's garbage collector from scanning the million objects of PyTorch, transformers and vLLM."""

import atexit
import gc
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from gc import freeze, unfreeze  # imported by name, because gc.freeze does nothing while vLLM runs


@contextmanager
def freeze_imports() -> Iterator[None]:
    """Pauses garbage collection during the imports of the block, and exempts their objects from later collections.

    Scanning them would take a seventh of the imports' time, and seconds more when the process ends. All other objects
    that exist by then are exempt, too. So use it before any model is loaded.
    """
    num_modules = len(sys.modules)
    gc.disable()
    try:
        yield
    finally:
        if len(sys.modules) > num_modules:
            freeze()
            _unfreeze_at_exit_for_nanobind()
        gc.enable()


def freeze_at_exit() -> None:
    """Exempts all objects from the last collection, which would take longer than a short command."""
    _unfreeze_at_exit_for_nanobind()
    atexit.register(freeze)  # runs first, because it is registered last


@cache
def _unfreeze_at_exit_for_nanobind() -> None:
    """Extensions that use nanobind, such as Triton 3.9, print a page about leaks if their objects are not collected."""

    def unfreeze_if_loaded() -> None:
        if any(metaclass.__name__ == "nb_meta" for metaclass in type.__subclasses__(type)):
            unfreeze()

    atexit.register(unfreeze_if_loaded)
