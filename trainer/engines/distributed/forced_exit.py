"""Ends a process at once. Python's normal exit would run NCCL's cleanup, which waits for all ranks."""

import os
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import NoReturn

CALLBACK_TIMEOUT_S = 15.0

_callbacks: list[Callable[[Exception], object]] = []


@contextmanager
def call_before_forced_exit(callback: Callable[[Exception], object]) -> Iterator[None]:
    """Within the block, `force_exit` first calls `callback` with its error, in another thread."""
    _callbacks.append(callback)
    try:
        yield
    finally:
        _callbacks.remove(callback)


def force_exit(error: Exception | None = None) -> NoReturn:
    """Exits with code 1, from any thread. The callbacks get the `error`, if there is one."""
    if error is not None:
        thread = threading.Thread(target=_run_callbacks, args=(error,), daemon=True)
        thread.start()
        thread.join(CALLBACK_TIMEOUT_S)
    for stream in (sys.stdout, sys.stderr):
        with suppress(Exception):
            stream.flush()
    os._exit(1)


def _run_callbacks(error: Exception) -> None:
    for callback in reversed(_callbacks):
        callback(error)
