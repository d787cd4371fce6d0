"""Notices custom code that does not work in a thread, also if it catches its own errors."""

import signal
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import ModuleType
from typing import Any

from minrl.core.errors import ConfigError
from minrl.core.notes import print_note_once
from minrl.trainer.custom_code.loading import THREAD_ADVICE, is_thread_error

_attempt = threading.local()


class MainThreadNeeded(BaseException):
    """Ends `try_outside_main_thread`. It passes through ``except Exception`` in custom code."""


def try_outside_main_thread(call: Callable[[], Any]) -> Any:
    """The result of `call`. Raises `MainThreadNeeded` if it sets an alarm, or fails because of its thread."""
    _attempt.alarms = []
    try:
        result = call()
        if _attempt.alarms:
            raise MainThreadNeeded
        return result
    except Exception as error:
        if is_thread_error(error):
            raise MainThreadNeeded from error
        raise
    finally:
        del _attempt.alarms


@contextmanager
def report_alarms_in_threads() -> Iterator[None]:
    """Reports time limits that were set with a signal outside the main thread.

    Reward functions often return 0 after any error, so all responses would seem wrong. Math-Verify cannot work there,
    so this raises `ConfigError`. Other code may have a way without signals, and gets a warning.
    """
    set_handler = signal.signal
    packages: set[str] = set()

    def set_watched_handler(number: int, handler: Any) -> Any:
        if number == signal.SIGALRM and threading.current_thread() is not threading.main_thread():
            if hasattr(_attempt, "alarms"):
                _attempt.alarms.append(handler)
                raise MainThreadNeeded
            packages.add(sys._getframe(1).f_globals.get("__name__", "").partition(".")[0])
        return set_handler(number, handler)

    signal.signal = set_watched_handler  # type: ignore[assignment]  # the parameters have other names
    try:
        yield
    finally:
        signal.signal = set_handler
    if "math_verify" in packages:
        raise ConfigError(
            "custom code calls Math-Verify in a thread, where its time limit fails: set `threaded = False` and start "
            "no thread, or pass parsing_timeout=None and timeout_seconds=None"
        )
    for name in sorted(packages):
        print_note_once(
            f"{name} sets a time limit with a signal, which fails in a thread: check its results, or set "
            "`threaded = False` and start no thread"
        )


@contextmanager
def watch_output_capture() -> Iterator[None]:
    """Raises `ConfigError` if two threads replace `sys.stdout` or `sys.stderr` at the same time.

    All threads share these streams, so each would capture the other's output, without an error.
    """
    streams = {"stdout": sys.stdout, "stderr": sys.stderr}
    owners: dict[str, threading.Thread] = {}
    mixed: set[str] = set()

    class WatchedModule(ModuleType):
        def __setattr__(self, name: str, value: Any) -> None:
            if name in streams:
                thread = threading.current_thread()
                if owners.setdefault(name, thread) is not thread:
                    mixed.add(name)
                if value is streams[name] or value is getattr(sys, f"__{name}__"):
                    owners.pop(name, None)
            super().__setattr__(name, value)

    module_class = type(sys)
    sys.__class__ = WatchedModule
    try:
        yield
    finally:
        sys.__class__ = module_class
        for name in mixed:
            setattr(sys, name, streams[name])
    if mixed:
        raise ConfigError(
            f"several calls of a tool or reply have captured sys.{max(mixed)} at the same time, which mixes their "
            f"output: {THREAD_ADVICE}"
        )
