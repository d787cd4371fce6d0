"""Handles signals with which a user or a scheduler stops a run, and protects processes that must not receive them.

Ctrl-C sends SIGINT. systemd, Slurm and `timeout` send SIGTERM, and a closed terminal sends SIGHUP. Slurm can send
SIGUSR1 some time before the limit (``#SBATCH --signal``). Schedulers send signals to the process, to its group, or to
all processes that it has started. So processes that a step needs until its end are started within
`block_scheduler_signals`.
"""

import os
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from types import FrameType

# Windows has only the first. Commands on results import this module there, but do not handle these signals.
SCHEDULER_SIGNALS = tuple(getattr(signal, name) for name in ("SIGTERM", "SIGHUP", "SIGUSR1") if hasattr(signal, name))
STOP_SIGNALS = (signal.SIGINT, *SCHEDULER_SIGNALS)
DEBOUNCE_S = 1.0  # `timeout` signals the process and its group, so two signals within a second count as one


class StopSignalHandler:
    """Stores the first stop signal in `number` and calls `first`. A later one raises `KeyboardInterrupt`."""

    def __init__(self, first: Callable[[], None] = lambda: None) -> None:
        self.number: int | None = None
        self._on_first_signal = first
        self._received_at = 0.0
        self._previous_handlers: dict[int, signal._HANDLER] = {}
        self._terminals = [output for output in (1, 2) if os.isatty(output)]

    @property
    def exit_code(self) -> int | None:
        """The exit code by the shell's convention: 130 after SIGINT, 143 after SIGTERM. None without a request."""
        return None if self.number is None else 128 + self.number

    def install(self) -> None:
        """Handles the signals. Call it again after code that may have replaced a handler."""
        for number in STOP_SIGNALS:
            previous = signal.getsignal(number)
            if number == signal.SIGHUP and previous == signal.SIG_IGN:  # by nohup, to outlive the terminal
                continue
            if previous != self._on_signal:
                signal.signal(number, self._on_signal)
                self._previous_handlers.setdefault(number, previous)

    def restore(self) -> None:
        """Restores the handlers from before the first `install`."""
        for number, handler in self._previous_handlers.items():
            signal.signal(number, handler)
        self._previous_handlers.clear()

    def _on_signal(self, number: int, frame: FrameType | None) -> None:
        now = time.monotonic()
        if self.number is None:
            self.number, self._received_at = number, now
            if number == signal.SIGHUP:
                self._redirect_to_devnull()
            self._on_first_signal()
        elif now - self._received_at > DEBOUNCE_S:
            raise KeyboardInterrupt

    def _redirect_to_devnull(self) -> None:
        """Redirects output to /dev/null.

        The terminal is gone, and the next printed line would raise and prevent a clean stop.
        """
        devnull = os.open(os.devnull, os.O_WRONLY)
        for output in self._terminals:
            os.dup2(devnull, output)
        os.close(devnull)


def resend_lost_interrupts() -> None:
    """Sends a Ctrl-C again that arrived during a finalizer, because Python drops exceptions there."""
    previous_hook = sys.unraisablehook

    def hook(lost: sys.UnraisableHookArgs) -> None:
        if lost.exc_type is not KeyboardInterrupt:
            previous_hook(lost)
            return
        with suppress(RuntimeError):  # Python is ending and starts no thread, which is what the user wanted
            threading.Timer(0.01, _send_sigint).start()

    sys.unraisablehook = hook


def _send_sigint() -> None:
    if sys.platform == "win32":  # where `os.kill` ends the process at once
        signal.raise_signal(signal.SIGINT)
    else:
        os.kill(os.getpid(), signal.SIGINT)


def block_scheduler_signals() -> AbstractContextManager[None]:
    """Processes that are started in the block, and their children, never receive a scheduler's stop signals.

    This process receives them only after the block, so keep it short. The protected processes end by themselves or by
    SIGKILL.
    """
    return block_signals(SCHEDULER_SIGNALS)


@contextmanager
def block_signals(numbers: Iterable[int]) -> Iterator[None]:
    """`block_scheduler_signals` for any signals."""
    previous_mask = signal.pthread_sigmask(signal.SIG_BLOCK, numbers)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, previous_mask)
