"""The process that trains a worker's trials. If it crashes or runs out of memory, the worker still runs."""

import multiprocessing
import os
import signal
import threading
from dataclasses import dataclass
from multiprocessing import connection, resource_tracker
from multiprocessing.connection import Connection
from multiprocessing.process import BaseProcess
from types import TracebackType
from typing import Self

from minrl.core.signals import STOP_SIGNALS
from minrl.sweeps.running.job import ERROR_KEY, TrialJob, TrialRunner
from minrl.trainer.custom_code.stop_signals import record_stop_signal

PROCESS_DIED_MESSAGE = "its process died: it crashed or was killed, perhaps out of memory"
STEPPED_MESSAGE = "stepped"


@dataclass(frozen=True)
class TrialProcessResult:
    """The end of a trial's process. error: in one line. again: whether another attempt may succeed."""

    error: str | None = None
    again: bool = False


class TrialProcess:
    """Trains one trial after another. The process is kept for the next trial, unless `TrialJob.needs_new_process`.

    Leaving the block kills it.

    Attributes:
        has_stepped: Whether its newest job has taken a step, as of the last `wait`.
    """

    def __init__(self) -> None:
        self._running: tuple[BaseProcess, Connection] | None = None
        self.has_stepped = False

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, tb: TracebackType | None) -> None:
        self.kill()

    def start_job(self, job: TrialJob) -> None:
        """Sends the job to the process. If a new process dies before it has the job, `wait` reports that."""
        self._is_reusable, self.has_stepped = not job.needs_new_process, False
        if job.devices:  # a process can choose its GPUs only once
            self.kill()
        if self._running is not None and not self._send_job(job):
            # It died while it was idle, which is no trial's fault.
            self.kill()
        if self._running is None:
            parent_pipe, child_pipe = multiprocessing.Pipe()
            process = multiprocessing.get_context("spawn").Process(target=_serve_jobs, args=(child_pipe,))
            resource_tracker.ensure_running()  # its start would unblock signals
            previous_mask = signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)  # until the process has its handlers
            try:
                process.start()
            finally:
                signal.pthread_sigmask(signal.SIG_SETMASK, previous_mask)
            child_pipe.close()
            self._running = process, parent_pipe
            self._send_job(job)

    def _send_job(self, job: TrialJob) -> bool:
        """Returns False if the process is dead."""
        assert self._running is not None
        try:
            self._running[1].send(job)
        except ConnectionError:
            return False
        return True

    def wait(self, seconds: float) -> TrialProcessResult | None:
        """The trial's end; None if it still runs after so many `seconds`."""
        assert self._running is not None
        _, pipe = self._running
        if not pipe.poll(seconds):
            return None
        try:
            result: TrialProcessResult | str = pipe.recv()
        except EOFError, OSError:  # OSError if it died before it had read the job, or within its answer
            result = TrialProcessResult(PROCESS_DIED_MESSAGE, again=True)
        if isinstance(result, str):
            self.has_stepped = True
            return self.wait(seconds)
        if result.again or not self._is_reusable:
            self.kill()
        return result

    def kill(self) -> None:
        """Ends the process. Its trial can resume from the last checkpoint."""
        if self._running is not None:
            process, pipe = self._running
            process.kill()
            process.join()
            pipe.close()
            self._running = None


def _serve_jobs(pipe: Connection) -> None:
    """Trains what the worker sends. Signals to stop are for the worker, which then writes to its stop file."""
    os.setsid()  # away from the terminal's Ctrl-C, which would also end the processes that are started here
    for signal_number in STOP_SIGNALS:
        signal.signal(signal_number, record_stop_signal)  # not SIG_IGN, which a custom trainer would inherit
    signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)
    threading.Thread(target=_exit_when_worker_dies, daemon=True).start()
    while True:
        pipe.send(_run_job(pipe.recv(), pipe))


def _exit_when_worker_dies() -> None:
    worker = multiprocessing.parent_process()
    assert worker is not None
    connection.wait([worker.sentinel])
    os._exit(1)


def _run_job(job: TrialJob, pipe: Connection) -> TrialProcessResult:
    runner = TrialRunner(job)
    while True:
        had_stepped = runner.has_stepped
        try:
            result = runner.step()
        except Exception as error:
            return TrialProcessResult(f"{type(error).__name__}: {error}".splitlines()[0], again=True)
        finally:
            if runner.has_stepped and not had_stepped:
                pipe.send(STEPPED_MESSAGE)
        if result:
            return TrialProcessResult(result.get(ERROR_KEY))
