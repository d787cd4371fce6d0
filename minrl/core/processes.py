"""Runs a child process for the length of a ``with`` block."""

from __future__ import annotations

import os
import signal
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any


@contextmanager
def child_process(command: str | Sequence[str], **options: Any) -> Iterator[subprocess.Popen[Any]]:
    """Starts a process with the options of `subprocess.Popen`, and kills it if it still runs at the end of the block.

    With ``start_new_session=True``, this also kills the processes that it has started.
    """
    with subprocess.Popen(command, **options) as process:
        try:
            yield process
        finally:
            if options.get("start_new_session"):
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
            process.kill()
            process.wait()
