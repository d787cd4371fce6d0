"""The request loop of a worker process. It replies line by line, under limits that the kernel enforces.

The script's arguments are the limits of one request, in seconds and in bytes of memory. It first writes ``ready`` or
``error: <why>``, and then one line for each line of input.

The limit is processor time, so that a busy machine grades like an idle one. The kernel ends a process that exceeds it
(SIGPROF without a handler). The libraries' own limits use wall-clock time and SIGALRM. They do not interrupt arithmetic
on large integers, and their result looks like a wrong answer.
"""

import logging
import os
import re
import resource
import signal
import sys
import warnings
from collections.abc import Callable
from typing import Any

_WRITE_FLAGS = os.O_WRONLY | os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_APPEND
_FORBIDDEN_EVENTS = re.compile(
    r"os\.(system|exec|fork|forkpty|posix_spawn|spawn|kill|killpg|remove|rename|rmdir|mkdir|link|symlink|truncate|ch\w+"
    r"|setxattr|putenv)|(subprocess|socket|shutil|ctypes|pty|urllib|tempfile|webbrowser)\..*"
)


def serve_requests(
    handle_request: Callable[[str], str], find_startup_error: Callable[[], str | None], over_limit_reply: str
) -> None:
    """Reads requests from stdin, and writes a reply to each.

    Args:
        handle_request: Returns the reply to one line.
        find_startup_error: Is called first. Returns why the worker cannot run, or None. May raise `ImportError`.
        over_limit_reply: The reply to a request that needs too much memory or recursion.
    """
    seconds, memory = float(sys.argv[1]), int(sys.argv[2])
    replies = os.fdopen(os.dup(1), "w", buffering=1)
    os.dup2(2, 1)  # so that what a library prints is not taken for a reply
    logging.disable(logging.CRITICAL)
    warnings.simplefilter("ignore")
    try:
        startup_error = find_startup_error()
    except ImportError as error:
        startup_error = str(error)
    if startup_error is not None:
        print(f"error: {startup_error}", file=replies)
        return
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    resource.setrlimit(resource.RLIMIT_AS, (memory, memory))
    print("ready", file=replies)
    for line in sys.stdin:
        signal.setitimer(signal.ITIMER_PROF, seconds)
        try:
            reply = handle_request(line)
        except MemoryError, RecursionError:
            reply = over_limit_reply
        signal.setitimer(signal.ITIMER_PROF, 0)
        print(reply, file=replies)


def forbid_side_effects() -> None:
    """Makes this process raise if it writes a file, starts another process or opens a connection.

    This protects against texts that are executed as code, for as long as the process runs. It uses Python's own audit
    hooks.
    """
    sys.addaudithook(_reject_forbidden_event)


def _reject_forbidden_event(event: str, arguments: tuple[Any, ...]) -> None:
    if (event == "open" and arguments[2] & _WRITE_FLAGS) or _FORBIDDEN_EVENTS.fullmatch(event):
        raise PermissionError(f"{event} is refused here")
