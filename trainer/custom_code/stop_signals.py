"""Keeps a stop signal from becoming a reward or a score.

A terminal or a scheduler may send its signal to all processes. It then kills the subprocesses and servers of custom
code, which may count correct answers as wrong. A pool or a server stays dead, so grading again would not help.

The rule: once this process has received a stop signal, it uses no new result of custom code. Run such code within
`track_custom_results`. Call `confirm_custom_results` before a result changes the weights or is written to a file.

A signal handler that lets a trial continue must call `record_stop_signal`.
"""

import os
import signal
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cache

from minrl.config import TaskConfig
from minrl.core.errors import ConfigError, ServiceError
from minrl.core.package import own_module
from minrl.core.signals import STOP_SIGNALS
from minrl.trainer.custom_code.loading import list_reward_and_tool_names

SIGNAL_DELAY_S = 0.25  # a scheduler signals one process after another, so a child may die before this one is signalled


class StopSignalInterrupt(KeyboardInterrupt):
    """A stop signal may have changed the results of custom code. It passes the `except Exception` of that code."""


@dataclass
class _SignalState:
    has_signal: bool = False
    unconfirmed_at: float | None = None  # when the newest result that is not confirmed was returned
    ended_children_faults: int = 0  # page faults of ended child processes, which rise whenever one ends


_state = _SignalState()


def record_stop_signal(*_: object) -> None:
    """Call it from each handler of a stop signal that lets a trial continue. It is such a handler, too."""
    _state.has_signal = True


def forget_stop_signal() -> None:
    """Call it when the trial has ended, if this process may run another one."""
    _state.has_signal, _state.unconfirmed_at = False, None


def let_children_be_terminated() -> None:
    """Lets SIGTERM end the processes that custom code starts. `terminate` and `multiprocessing.Pool` rely on that.

    Otherwise they inherit the blocked signal of a Ray worker, and a fork inherits the trial's handler.
    """
    is_blocked = signal.SIGTERM in signal.pthread_sigmask(signal.SIG_BLOCK, ())
    if is_blocked and threading.current_thread() is threading.main_thread():
        signal.signal(signal.SIGTERM, record_stop_signal)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
    _reset_handler_in_forks()


@cache
def _reset_handler_in_forks() -> None:
    """The signal is blocked meanwhile, because a new fork would lose it."""
    masks = threading.local()

    def block() -> None:
        masks.previous = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])

    def restore() -> None:
        signal.pthread_sigmask(signal.SIG_SETMASK, masks.previous)

    def reset_and_restore() -> None:
        if own_module(getattr(signal.getsignal(signal.SIGTERM), "__module__", None) or ""):
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
        restore()

    os.register_at_fork(before=block, after_in_parent=restore, after_in_child=reset_and_restore)


def has_custom_grading(task: object, config: TaskConfig) -> bool:
    """Whether episodes or grading run code that is not minrl's. minrl's own checking processes block stop signals."""
    is_built_in = own_module(type(task).__module__) and not getattr(task, "PACKAGES", ())
    return not is_built_in or bool(list_reward_and_tool_names(config))


@contextmanager
def track_custom_results(is_custom: bool = True) -> Iterator[None]:
    """Marks the block's results as not confirmed. After a stop signal, its errors become `StopSignalInterrupt`."""
    if not is_custom:
        yield
        return
    try:
        yield
    except ConfigError, ServiceError:
        _state.unconfirmed_at = time.monotonic()
        confirm_custom_results()
        raise
    _state.unconfirmed_at = time.monotonic()


def confirm_custom_results() -> None:
    """Raises `StopSignalInterrupt` if a stop signal may have changed a result since the last call.

    If this process has child processes, it first waits until the newest result is `SIGNAL_DELAY_S` old.
    """
    if _state.unconfirmed_at is None:
        return
    confirmed_at = _state.unconfirmed_at + SIGNAL_DELAY_S
    if time.monotonic() < confirmed_at and _uses_child_processes():
        time.sleep(max(0.0, confirmed_at - time.monotonic()))
    raise_after_stop_signal()
    _state.unconfirmed_at = None


def raise_after_stop_signal() -> None:
    """Raises `StopSignalInterrupt` if this process has received a stop signal.

    Ray's workers block these signals, so there they may stay pending. That does not protect the workers' children:
    dash, which runs ``shell=True`` on Debian and Ubuntu, unblocks all signals.
    """
    if _state.has_signal or not signal.sigpending().isdisjoint(STOP_SIGNALS):
        raise StopSignalInterrupt("a stop signal may have ended processes of custom code, so its results are dropped")


def _uses_child_processes() -> bool:
    """Whether a child process runs, or one has ended since the last call."""
    import resource  # only here, because commands on results also run on Windows, and without psutil

    import psutil

    has_children = bool(psutil.Process().children())
    previous_faults = _state.ended_children_faults
    _state.ended_children_faults = resource.getrusage(resource.RUSAGE_CHILDREN).ru_minflt
    return has_children or _state.ended_children_faults != previous_faults
