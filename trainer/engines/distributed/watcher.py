"""A thread of rank 0 that notices when another rank fails, and ends whatever rank 0 is waiting for.

NCCL does not wake a rank whose peer is gone, and rank 0 may sample for minutes. So after a failure, the watcher:

1. kills the other ranks and aborts the collectives, which ends the waits in gloo and NCCL;
2. raises an exception in the thread that runs the command, which ends Python code;
3. ends the process if the command still runs after `FORCED_EXIT_S`. This frees the GPU of a stuck native call.
"""

import ctypes
import logging
import sys
import threading
import time
from collections.abc import Callable

from minrl.core.errors import MachineError, RankDiedError
from minrl.trainer.engines.distributed.error_reports import ErrorReport, is_connection_error
from minrl.trainer.engines.distributed.forced_exit import force_exit
from minrl.trainer.engines.distributed.launch import RankLauncher
from minrl.trainer.engines.distributed.process_group import TrialProcessGroup

log = logging.getLogger(__name__)

WATCH_INTERVAL_S = 0.25
DEATH_NOTICE_S = 2.0  # a connection closes a moment before its process is seen dead
RECOVERY_TIMEOUT_S = 20.0  # after a recoverable error, for the other ranks to finish the command
INTERRUPT_INTERVAL_S = 3.0
FORCED_EXIT_S = 20.0


class _CommandInterrupted(BaseException):
    """Like KeyboardInterrupt, it passes the `except Exception` of libraries."""


class RankWatcher:
    """Watches the ranks that `launcher` has started. `failure` is the first error of any of them."""

    def __init__(self, world: TrialProcessGroup, launcher: RankLauncher) -> None:
        self.failure: Exception | None = None
        self._world = world
        self._launcher = launcher
        self._recoverable_since: tuple[str, float] | None = None
        self._failure_lock = threading.Lock()
        self._launcher_lock = threading.Lock()
        self._interrupt_lock = threading.Lock()
        self._command_thread: int | None = None
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._watch, name="rank watcher", daemon=True)

    def start(self) -> None:
        if self._world.ranks > 1:
            self._thread.start()

    def stop(self) -> None:
        self._stopping.set()
        if self._thread.is_alive():
            self._thread.join()

    def run[T](self, action: Callable[[], T]) -> T:
        """Calls `action`, which waits for other ranks. If one of them fails, raises that rank's error."""
        try:
            try:
                self._command_thread = threading.get_ident()
                return self.run_in_background(action)
            finally:
                with self._interrupt_lock:
                    self._command_thread = None
        except _CommandInterrupted:
            self._command_thread = None
        assert self.failure is not None
        raise self.failure

    def run_in_background[T](self, action: Callable[[], T]) -> T:
        """Like `run`, for a second thread. It is not interrupted, so it may wait only for gloo."""
        self.raise_failure()
        try:
            result = action()
        except Exception as error:
            if self.failure is None and self._world.ranks > 1 and is_connection_error(error):
                self._find_cause_of(error)
            if self.failure is None:
                raise
        self.raise_failure()  # also without an error, because an aborted collective may return wrong values
        return result

    def raise_failure(self) -> None:
        if self.failure is not None:
            raise self.failure

    def _find_cause_of(self, error: Exception) -> None:
        """Sets `failure` after a connection error of rank 0."""
        self._wait_for_death()
        self._check_ranks()
        self._set_failure(*_explain_report(ErrorReport.from_error(error, 0, self._world.ranks)))

    def _wait_for_death(self) -> None:
        deadline = time.monotonic() + DEATH_NOTICE_S
        while self.failure is None and not self._list_dead_ranks() and time.monotonic() < deadline:
            time.sleep(0.05)

    def _list_dead_ranks(self) -> list[int]:
        with self._launcher_lock:
            return self._launcher.list_dead_ranks()

    def _check_ranks(self) -> None:
        """Sets `failure` if a rank has failed. A death comes first, because it causes errors on the other ranks."""
        if any(report.is_connection_error for report in self._world.read_errors()):
            self._wait_for_death()
        dead, reports = self._list_dead_ranks(), self._world.read_errors()
        if silent := [rank for rank in dead if all(rank != report.rank for report in reports)]:
            when = "" if self._world.has_joined else " at its start"
            message = f"rank {silent[0]} of {self._world.ranks} died{when}: see what it printed"
            self._set_failure(RankDiedError(message), message)
        elif reports:
            self._set_failure(*_explain_report(min(reports, key=lambda report: report.is_connection_error)))
        elif (report := self._find_overdue_report()) is not None:
            self._set_failure(*_explain_report(report))
        elif (error := self._world.check_connect_deadline()) is not None:
            self._set_failure(error, str(error))

    def _find_overdue_report(self) -> ErrorReport | None:
        """A recoverable error whose command has not ended. Other ranks then wait in a collective that its rank left."""
        command, reports = self._world.read_recoverable_errors()
        if not reports:
            return None
        if self._recoverable_since is None or self._recoverable_since[0] != command:
            self._recoverable_since = command, time.monotonic()
        return reports[0] if time.monotonic() - self._recoverable_since[1] > RECOVERY_TIMEOUT_S else None

    def _set_failure(self, error: Exception, summary: str) -> None:
        with self._failure_lock:
            if self.failure is None:
                self.failure = error
                log.error("%s", summary)

    def _watch(self) -> None:
        while self.failure is None:
            if self._stopping.wait(WATCH_INTERVAL_S):
                return
            self._check_ranks()
        deadline = time.monotonic() + FORCED_EXIT_S
        # In its own thread, because NCCL's abort can block, too.
        aborting = threading.Thread(target=self._world.abort_collectives, name="abort", daemon=True)
        aborting.start()
        with self._launcher_lock:
            self._launcher.end(0.0)
        while not self._stopping.wait(INTERRUPT_INTERVAL_S) and self._interrupt_command():
            if time.monotonic() > deadline and not self._stopping.wait(INTERRUPT_INTERVAL_S):
                self._exit_if_stuck()
        aborting.join(max(0.0, deadline - time.monotonic()))

    def _interrupt_command(self) -> bool:
        """Returns whether a command was running. Signals cannot do this: they reach only the main thread."""
        with self._interrupt_lock:
            if self._command_thread is None:
                return False
            if not _is_importing(self._command_thread):  # a half-imported library would fail in the next trial
                thread = ctypes.c_ulong(self._command_thread)
                ctypes.pythonapi.PyThreadState_SetAsyncExc(thread, ctypes.py_object(_CommandInterrupted))
            return True

    def _exit_if_stuck(self) -> None:
        if self._command_thread is not None:
            log.error("rank 0 does not respond after this error, so its process exits", exc_info=self.failure)
            force_exit(self.failure)


def _is_importing(thread: int) -> bool:
    """Whether the command of this thread is in the middle of an import."""
    frame = sys._current_frames().get(thread)
    while frame is not None and frame.f_code is not RankWatcher.run.__code__:
        if frame.f_code.co_filename.startswith("<frozen importlib"):
            return True
        frame = frame.f_back
    return False


def _explain_report(report: ErrorReport) -> tuple[Exception, str]:
    """The error to raise, and one line for the log. A lost connection counts as a death, so a sweep tries again."""
    error = report.rebuild_error()
    if report.is_connection_error and not isinstance(error, MachineError):
        cause, error = error.__cause__, RankDiedError(f"a connection between ranks failed: {report.message}")
        error.__cause__ = cause
    return error, report.summary
