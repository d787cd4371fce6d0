"""Interrupts grading code that does not return.

It uses SIGVTALRM, because reward functions such as Math-Verify use SIGALRM themselves. The signal has two sources.
A thread sends it to code that waits. The kernel sends it to code that computes, since 9**9**9**9 blocks all threads.
Compiled code that never checks for signals cannot be interrupted: `sweeps.progress.stalls` reports that.

Grading that hangs is an error, and never a wrong answer.
"""

import signal
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from minrl.core.errors import ServiceError
from minrl.core.repeater import PeriodicThread
from minrl.trainer.custom_code.loading import format_error_location

CHECKS_PER_LIMIT = 10  # within the time limit


class _Interruption(KeyboardInterrupt):
    """Like Ctrl-C, it passes through ``except Exception`` and ends an event loop."""


@contextmanager
def interrupt_hangs(limit_s: float) -> Iterator[Callable[[], None]]:
    """Raises `ServiceError` if the block takes longer than `limit_s`. The function that it yields restarts the time.

    There is no limit outside the main thread, which alone gets signals.
    """
    thread = threading.get_ident()
    if thread != threading.main_thread().ident or not hasattr(signal, "SIGVTALRM"):
        yield lambda: None
        return
    deadline = time.monotonic() + limit_s
    raised: list[_Interruption] = []

    def restart() -> None:
        nonlocal deadline
        if raised:  # the code has caught it, and its score must not count
            raise raised[0]
        deadline = time.monotonic() + limit_s

    def interrupt_if_late(*_: object) -> None:
        nonlocal deadline
        if time.monotonic() > deadline:
            deadline = time.monotonic() + max(1.0, limit_s / CHECKS_PER_LIMIT)  # time to clean up
            raised.append(_Interruption())
            raise raised[-1]

    def signal_if_late() -> None:
        if time.monotonic() > deadline:
            signal.pthread_kill(thread, signal.SIGVTALRM)

    previous = signal.signal(signal.SIGVTALRM, interrupt_if_late)
    every_s = min(limit_s / CHECKS_PER_LIMIT, 60.0)
    try:
        signal.setitimer(signal.ITIMER_VIRTUAL, every_s, every_s)
        with PeriodicThread(signal_if_late, every_s, "time limit of grading"):
            yield restart
            restart()
    except _Interruption as interruption:
        raise ServiceError(
            f"grading has not returned within {limit_s:g} s, at {format_error_location(interruption)}: give that code "
            "a time limit, or raise task.hang_timeout_s"
        ) from interruption
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
        signal.signal(signal.SIGVTALRM, previous or signal.SIG_DFL)
