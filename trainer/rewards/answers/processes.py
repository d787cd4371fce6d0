"""Handles untrusted text in processes that can be killed, so that no text, not even a malicious one, can block a trial.

Each request has a limit of processor time and of memory. If a process dies, because of a limit or otherwise, it is
replaced, and its request gets no reply. The other processes continue. Equal requests are sent only once.
"""

import contextlib
import os
import selectors
import subprocess
import sys
import time
from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from types import TracebackType
from typing import Self

from minrl.core.errors import ConfigError
from minrl.core.signals import STOP_SIGNALS, block_signals

WAIT_FACTOR = 20  # wall-clock time over processor time after which a process counts as stuck
START_LIMIT_S = 120.0  # seconds; a process imports SymPy, which takes long on a busy machine with a cold disk


class WorkerError(ConfigError):
    """The processes cannot start, because of a problem with the installation. No answer was checked."""


@dataclass(frozen=True)
class WorkerScript:
    """The program of a process: a script that calls `trainer.rewards.answers.guard.serve_requests`.

    `needs` names what does not work if the script reports an error at its start. `environment` is added to this
    process's environment.
    """

    script: Path
    needs: str
    environment: Mapping[str, str] = field(default_factory=dict)


class GraderProcessPool:
    """Up to `processes` processes, which start when needed. Use `close` or a `with` block to end them.

    `time_limit_s` is processor time, so replies do not depend on how busy the machine is. After `close` the pool can be
    used again. Raises `WorkerError` if a process does not start.
    """

    def __init__(self, worker: WorkerScript, processes: int, time_limit_s: float, memory_limit_gib: float) -> None:
        self._worker = worker
        self._processes = processes
        self._limits = (time_limit_s, int(memory_limit_gib * 2**30))
        self._running: list[_GraderProcess] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, tb: TracebackType | None) -> None:
        self.close()

    def run_requests(self, requests: Sequence[str]) -> list[str | None]:
        """The reply to each request, each a single line; None if the process died."""
        replies: dict[str, str | None] = {}
        try:
            self._process_requests(deque(dict.fromkeys(requests)), replies)
        except BaseException:  # a reply that nobody reads would be taken for that of the next request
            self.close()
            raise
        return [replies[request] for request in requests]

    def close(self) -> None:
        for process in self._running:
            process.kill()
        self._running.clear()

    def _process_requests(self, waiting: deque[str], replies: dict[str, str | None]) -> None:
        """Sends all waiting requests to the processes, and stores the results in `replies`."""
        self._running = [process for process in self._running if not process.ended]  # killed for memory while idle
        while len(self._running) < min(self._processes, len(waiting)):
            self._running.append(_GraderProcess(self._worker, *self._limits))
        while waiting or any(process.request is not None for process in self._running):
            for index, process in enumerate(self._running):
                if waiting and process.idle:
                    # From both ends: requests for the same reference are next to each other, and each process caches
                    # references.
                    process.send_request(waiting.pop() if index % 2 else waiting.popleft())
            for process in _wait_for_output_or_deadline(self._running):
                request, started = process.request, process.started
                reply = process.read_reply()
                if request is not None and started:
                    replies[request] = reply
                if process.dead:
                    self._running.remove(process)
                    self._running.append(_GraderProcess(self._worker, *self._limits))


class _GraderProcess:
    """One process. It starts, and then it is idle, or busy with `request` until `deadline`."""

    def __init__(self, worker: WorkerScript, time_limit_s: float, memory_limit: int) -> None:
        self._worker = worker
        self.request: str | None = None
        self.dead = False
        self.started = False
        self._time_limit_s = time_limit_s
        self.deadline = time.monotonic() + START_LIMIT_S
        # -P keeps the script's folder out of the search path, where its modules would hide other packages. The process
        # gets its own session, because Ctrl-C asks the trial to end after the current step, which still needs answers
        # checked.
        with block_signals(STOP_SIGNALS):  # also a scheduler's signal to all processes must not lose an answer
            self._process = subprocess.Popen(
                [sys.executable, "-P", str(worker.script), str(time_limit_s), str(memory_limit)],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.DEVNULL,
                start_new_session=True,
                env={**os.environ, **worker.environment},
            )

    @property
    def idle(self) -> bool:
        return self.started and self.request is None

    @property
    def ended(self) -> bool:
        return self._process.poll() is not None

    def fileno(self) -> int:
        assert self._process.stdout is not None
        return self._process.stdout.fileno()

    def send_request(self, request: str) -> None:
        assert self._process.stdin is not None
        self.request = request
        self.deadline = time.monotonic() + WAIT_FACTOR * self._time_limit_s
        with contextlib.suppress(BrokenPipeError):  # it died while idle, and the end of its output shows that
            self._process.stdin.write(request.encode() + b"\n")
            self._process.stdin.flush()

    def read_reply(self) -> str | None:
        """The reply to `request`; None if the process died or is starting. Call it after output or the deadline."""
        line = self._read_line() if self._has_output() else b""
        if not self.started:
            self._handle_greeting(line.decode().strip())
            return None
        if not line:
            self.kill()
            return None
        self.request = None
        return line.decode().strip()

    def kill(self) -> None:
        self.dead = True
        self.request = None
        self._process.kill()
        self._process.communicate()

    def _read_line(self) -> bytes:
        """The line that the process has begun to write. Empty if it ends before the line does."""
        parts = [os.read(self.fileno(), 65536)]
        while parts[-1] and not parts[-1].endswith(b"\n"):
            parts.append(os.read(self.fileno(), 65536))
        return b"".join(parts) if parts[-1] else b""

    def _has_output(self) -> bool:
        with selectors.DefaultSelector() as selector:
            selector.register(self, selectors.EVENT_READ)
            return bool(selector.select(0))

    def _handle_greeting(self, greeting: str) -> None:
        if greeting == "ready":
            self.started = True
            return
        self.kill()
        if greeting.startswith("error: "):
            raise WorkerError(f"{self._worker.needs} does not work here: {greeting.removeprefix('error: ')}")
        reason = f"exit code {self._process.returncode}" if self._process.returncode != -9 else "no answer in time"
        raise WorkerError(
            f"a checking process did not start ({reason}); run it by hand to see more: python {self._worker.script} 3 0"
        )


def _wait_for_output_or_deadline(processes: Iterable[_GraderProcess]) -> list[_GraderProcess]:
    """Waits for output or a deadline of the processes that are starting or busy, and returns all that have either."""
    busy = [process for process in processes if not process.idle]
    with selectors.DefaultSelector() as selector:
        for process in busy:
            selector.register(process, selectors.EVENT_READ, process)
        next_deadline = min(process.deadline for process in busy)
        with_output = [key.data for key, _ in selector.select(max(0.0, next_deadline - time.monotonic()))]
    now = time.monotonic()
    return [process for process in busy if process in with_output or process.deadline <= now]
