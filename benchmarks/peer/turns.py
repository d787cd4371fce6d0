"""Lets several processes take turns: while one works, the others wait for input and need no processor time.

A process starts a round when it reads a line, and answers with one line of JSON. The order changes from round to round,
so that a machine that slows down affects all of them.
"""

import contextlib
import json
import os
import selectors
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parent.parent.parent
WorkerMessage = dict[str, Any]


class SideError(RuntimeError):
    """A process has ended or not answered in time. The message contains its last output."""


class BenchmarkWorker:
    """A process that runs one round on request. `ready` is its first message, after loading."""

    def __init__(self, name: str, command: Sequence[str], limit_s: float) -> None:
        self.name = name
        self._stderr = tempfile.TemporaryFile("w+")  # noqa: SIM115  # closed by `close`
        self._process = subprocess.Popen(
            command,
            cwd=ROOT,
            env=build_subprocess_env(),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self._stderr,
        )
        self.ready = self._read_message(limit_s)

    def turn(self, limit_s: float) -> WorkerMessage:
        """Runs one round. Raises `SideError` if there is no answer within `limit_s` seconds."""
        assert self._process.stdin is not None
        try:
            self._process.stdin.write(b"go\n")
            self._process.stdin.flush()
        except BrokenPipeError as error:
            raise SideError(self._describe_exit()) from error
        return self._read_message(limit_s)

    def close(self) -> None:
        """Ends the process if it still runs."""
        self._process.kill()
        self._process.wait()
        for stream in (self._process.stdin, self._process.stdout):
            if stream is not None:
                stream.close()
        self._stderr.close()

    def _read_message(self, limit_s: float) -> WorkerMessage:
        assert self._process.stdout is not None
        with selectors.DefaultSelector() as selector:
            selector.register(self._process.stdout, selectors.EVENT_READ)
            if not selector.select(limit_s):
                raise SideError(f"{self.name} said nothing in {limit_s:.0f} s")
        line = self._process.stdout.readline()
        if not line:
            raise SideError(self._describe_exit())
        return dict(json.loads(line))

    def _describe_exit(self) -> str:
        with contextlib.suppress(subprocess.TimeoutExpired):
            self._process.wait(5)  # its output has ended, so the process will end too
        self._stderr.seek(0)
        return f"{self.name} ended: " + " | ".join(self._stderr.read().strip().splitlines()[-3:])


def build_subprocess_env() -> dict[str, str]:
    """The environment of all processes: one thread by default, this checkout's packages, no network, no bars."""
    python_path = {"PYTHONPATH": os.pathsep.join(filter(None, [str(ROOT), os.environ.get("PYTHONPATH", "")]))}
    quiet = {"HF_HUB_OFFLINE": "1", "TOKENIZERS_PARALLELISM": "false", "TQDM_DISABLE": "1", "NO_COLOR": "1"}
    return {"OMP_NUM_THREADS": "1", "OMP_WAIT_POLICY": "PASSIVE", **os.environ, **python_path, **quiet}


@contextmanager
def start_workers(commands: Mapping[str, Sequence[str]], limit_s: float) -> Iterator[list[BenchmarkWorker]]:
    """Starts the processes of `commands` one by one, and ends them after the block."""
    workers: list[BenchmarkWorker] = []
    try:
        for name, command in commands.items():
            workers.append(BenchmarkWorker(name, command, limit_s))
        yield workers
    finally:
        for worker in workers:
            worker.close()


def run_alternating_rounds(
    workers: Sequence[BenchmarkWorker], seconds: float, most: int, warm_up: int = 1, least: int = 1
) -> Iterator[tuple[int, str, WorkerMessage]]:
    """Yields (round, process, answer) for rounds 1, 2, ..., as long as another round fits into `seconds`.

    The first `warm_up` rounds are not returned. The `least` next ones are, even if time is up.
    """
    deadline, max_round_s = time.monotonic() + seconds, 0.0
    for number in range(1 - warm_up, most + 1):
        start = time.monotonic()
        if number > least and start + max_round_s > deadline:
            return
        for worker in workers if number % 2 else reversed(workers):
            answer = worker.turn(limit_s=max(300.0, 2 * seconds))
            if number > 0:
                yield number, worker.name, answer
        max_round_s = max(max_round_s, time.monotonic() - start) if number > 0 else 0.0


def serve(ready: WorkerMessage, run_round: Callable[[], WorkerMessage]) -> None:
    """The other end of a `BenchmarkWorker`: sends `ready`, then runs a round for each line of input."""
    send, wait_for_round = open_parent_channel()
    send(ready)
    while wait_for_round():
        send(run_round())


def open_parent_channel() -> tuple[Callable[[WorkerMessage], None], Callable[[], bool]]:
    """Functions for sending an answer and for waiting for input. Other output is redirected to standard error."""
    answers = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)

    def send(answer: WorkerMessage) -> None:
        print(json.dumps(answer), file=answers, flush=True)

    return send, lambda: bool(sys.stdin.readline())
