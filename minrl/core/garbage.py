"""Keeps Python's garbage collector from scanning the million objects of PyTorch, transformers and vLLM."""

from __future__ import annotations

import gc
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from gc import freeze  # imported by name, because gc.freeze does nothing while vLLM runs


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
        gc.enable()
