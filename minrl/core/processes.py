"""Runs child processes, and finds out whether a process has ended."""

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


def is_process_alive(pid: int) -> bool:
    """Whether a process with this id runs. Ids are reused, so the owner of a folder is found by `locks.is_locked`.

    A dead process keeps its id until its parent has read its exit status, which in a container may never happen.
    """
    import psutil  # reading results does not need it

    try:
        return psutil.Process(pid).status() not in (psutil.STATUS_ZOMBIE, psutil.STATUS_DEAD)
    except psutil.NoSuchProcess:
        return False
    except psutil.AccessDenied:
        return True
