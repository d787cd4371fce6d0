"""Runs a trial that a custom command trains: starts the command, records its metrics, and stops it on request."""

from __future__ import annotations

import logging
import os
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Generator, Mapping
from dataclasses import replace
from pathlib import Path

from sweeps.external.logs import Logs
from sweeps.external.plan import OUTPUT, command_of
from trainer.config import TrialConfig
from trainer.errors import ConfigError, RankDiedError
from trainer.record.directory import MIRROR, PROGRAM, MetricLine, State, Status, TrialIdentity, TrialRecord
from trainer.record.environment import environment
from trainer.record.identity import program_code
from trainer.record.owner import heartbeat, owned
from trainer.record.stop_request import requested_stop
from trainer.record.sums import write_sums
from trainer.tracking.background import BackgroundMirror
from trainer.tracking.store import Tracking

GUARD = Path(__file__).with_name("guard.py")
POLL_S = 0.5
READ_EVERY_S = 2.0  # if reading the logs is slow, wait twenty times as long as it takes
KILLED = 128 + signal.SIGKILL

log = logging.getLogger(__name__)


def run_external(
    config: TrialConfig, identity: TrialIdentity, path: Path, printed: Path, tracking: Tracking | None
) -> Generator[Status, None, None]:
    """Runs a trial's command until it ends, and yields the trial's status repeatedly.

    All output goes to `printed`. An interrupted trial continues with the command `resume`, or starts again if there is
    none. Closing the generator sends SIGTERM, and waits until the command has ended.
    """
    with owned(path):
        record = TrialRecord(path)
        status = record.status()
        if status is not None and status.state.final:
            yield status
            return
        resumes = config.program.resume is not None and status is not None and any((path / OUTPUT).glob("*"))
        if not resumes:
            for name in (OUTPUT, "metrics.jsonl", MIRROR, "status.json"):
                _remove(path / name)
        if not record.exists:
            record.create(config, identity, {**environment(), PROGRAM: program_code(config.program)})
        run = _Run(config, record, printed, tracking, resumes)
        with heartbeat(path) as note:
            yield from run.steps(note)


class _Run:
    def __init__(
        self, config: TrialConfig, record: TrialRecord, printed: Path, tracking: Tracking | None, resumes: bool
    ) -> None:
        self._program, self._record, self._printed = config.program, record, printed
        self._output = record.path / OUTPUT
        self._output.mkdir(exist_ok=True)
        self._command = command_of(config, record.identity().variant, record.path, resumes)
        self._logs = Logs(config.program.metrics, self._output, printed)
        self._lines = {line.step: line for line in record.repair_metrics()}
        self._mirror = BackgroundMirror(tracking, record) if tracking else None
        self._started_at = time.time()
        self._newest = {key: value for line in self._lines.values() for key, value in line.metrics.items()}

    def steps(self, note: Callable[[str], None]) -> Generator[Status, None, None]:
        """Yields until the command has ended. Raises an error if it failed."""
        log.info("runs in %s: %s", self._program.folder, self._command)
        note("running its command")
        yield self._status(State.running)
        process = self._start()
        try:
            read_at = 0.0
            while process.poll() is None:
                if (reason := requested_stop(self._record.path)) is not None:
                    self._stop(process)
                    self._take(finished=False)
                    yield self._end(State.stopped, reason)
                    return
                if time.monotonic() >= read_at:
                    begun = time.monotonic()
                    if self._take(finished=False):
                        yield self._status(State.running)
                    read_at = time.monotonic() + max(READ_EVERY_S, 20 * (time.monotonic() - begun))
                time.sleep(POLL_S)
                yield self._status(State.running, kept=False)
            yield self._finish(process.returncode)
        except GeneratorExit:
            self._stop(process)
            self._take(finished=False)
            self._end(State.interrupted, None)
            raise
        except Exception as error:
            self._end(State.failed, str(error).splitlines()[0])
            raise
        finally:
            assert process.stdin is not None
            process.stdin.close()  # the guard ends remaining processes

    def _start(self) -> subprocess.Popen[bytes]:
        """Starts the command. If no other environment is active, `python` is that of minrl's environment.

        A trainer that uses Ray starts its own: on the sweep's Ray it would wait for the GPUs that its trial has
        reserved.
        """
        logs = {"VERL_FILE_LOGGER_ROOT": str(self._output), "TENSORBOARD_DIR": str(self._output / "tensorboard")}
        variables = {**os.environ, **logs, "RAY_ADDRESS": "local"}
        if not variables.keys() & {"VIRTUAL_ENV", "CONDA_PREFIX"}:
            variables["PATH"] = os.pathsep.join([str(Path(sys.executable).parent), variables.get("PATH", "")])
        command = [sys.executable, str(GUARD), self._command]
        return subprocess.Popen(command, cwd=self._program.folder, env=variables, stdin=subprocess.PIPE)

    def _stop(self, process: subprocess.Popen[bytes]) -> None:
        if process.poll() is None:
            assert process.stdin is not None
            process.stdin.write(b"stop\n")
            process.stdin.flush()
            process.wait()

    def _finish(self, code: int) -> Status:
        if code == KILLED:  # for example because of too little memory; another attempt may have more
            raise RankDiedError("the command was killed")
        if code:
            raise RuntimeError(f"the command ended with exit code {code}: {self._last_line()}")
        self._take(finished=True)
        write_sums(self._record.path, self._record.kept_files())
        return self._end(State.done, None)

    def _last_line(self) -> str:
        with open(self._printed, "rb") as file:
            file.seek(max(0, self._printed.stat().st_size - 4096))
            lines = [line for line in file.read().decode(errors="replace").splitlines() if line.strip()]
        return lines[-1].strip() if lines else "it printed nothing"

    # --- metrics ------------------------------------------------------------------------------------------------------

    def _take(self, finished: bool) -> bool:
        """Records new metrics, and returns whether there were any.

        While the command runs, the last step is left out, because more of its metrics may follow.
        """
        try:
            logged = self._logs.read()
        except ConfigError as error:
            if finished:
                raise ConfigError(f"the command ended, and minrl found no metrics of it: {error}") from error
            return False
        steps = range(max(logged, default=0) + finished)
        new = [line for step in steps if (line := self._line(step, logged.get(step, {}))) is not None]
        for line in new:
            self._lines[line.step] = line
            self._newest |= line.metrics
            if self._mirror is not None:
                self._mirror.log(line)
        if finished:
            self._record.replace_metrics(self._lines[step] for step in sorted(self._lines))
        return bool(new)

    def _line(self, step: int, metrics: Mapping[str, float]) -> MetricLine | None:
        """The step's line if it has anything new. Steps without metrics need a line too: gaps would count as
        corruption.
        """
        before = self._lines.get(step)
        if before is None:
            return self._record.append_metrics(step, metrics)
        if metrics.keys() <= before.metrics.keys():
            return None
        return replace(before, metrics={**before.metrics, **metrics})

    # --- the record ---------------------------------------------------------------------------------------------------

    def _end(self, state: State, reason: str | None) -> Status:
        if self._mirror is not None:
            self._mirror.finish(state, reason)
        return self._status(state, reason)

    def _status(self, state: State, reason: str | None = None, kept: bool = True) -> Status:
        step = max(self._lines, default=0)
        steps = step if state is State.done else self._logs.steps
        now = time.time()
        status = Status(
            state, step, steps, self._started_at, now, os.getpid(), socket.gethostname(), reason, metrics=self._newest
        )
        if kept:
            self._record.write_status(status)
        return status


def _remove(path: Path) -> None:
    if path.is_dir():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)
