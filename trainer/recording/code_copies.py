"""Switches a process to the copy of the code that a submission has made."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from minrl.core.code_copy import (
    CodeCopy,
    import_from_copy,
    read_from_copy,
)
from minrl.trainer.custom_code.dependencies import modules_loaded_from
from minrl.trainer.recording.input_hashes import clear_code_caches


@contextmanager
def hash_from_copy(code: CodeCopy) -> Iterator[None]:
    """Computes ids and hashes from `code` within the block, and runs none of it."""
    clear_code_caches()
    try:
        with read_from_copy(code):
            yield
    finally:
        clear_code_caches()


@contextmanager
def run_from_copy(code: CodeCopy) -> Iterator[None]:
    """Hashes and runs `code` within the block. Modules that were imported from its files return afterwards."""
    if not code:
        yield
        return
    earlier_modules = modules_loaded_from(map(Path, code))
    _forget_modules(code)
    try:
        with hash_from_copy(code), import_from_copy(code):
            yield
    finally:
        _forget_modules(code)
        sys.modules.update(earlier_modules)


def _forget_modules(code: CodeCopy) -> None:
    for name in modules_loaded_from(map(Path, code)):
        del sys.modules[name]
