"""Copies a trial to MLflow, and to W&B and TensorBoard on request, while training continues.

Each of them has its own thread, so that a slow or distant one delays neither training nor the others. Their packages
are imported after the first step, because each import blocks the interpreter for two seconds.
"""

from __future__ import annotations

import logging
import shutil
import sys
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event
from typing import Protocol

from minrl.trainer.records.directory import LifecycleState, MetricLine, TrialRecord
from minrl.trainer.records.reevaluation import read_all_metric_lines
from minrl.trainer.records.tracking.mirror import MlflowMirror
from minrl.trainer.records.tracking.store import MlflowTarget
from minrl.trainer.records.tracking.wandb_run import WandbRun

log = logging.getLogger(__name__)

FIRST_STEP_WAIT_S = 10.0  # if the first step takes longer, the run appears in MLflow before it ends


class TrackerBackend(Protocol):
    """Logs a trial to MLflow, W&B or TensorBoard. No method raises if the store or service fails."""

    def log(self, line: MetricLine) -> None: ...

    def log_artifacts(self, paths: Iterable[Path]) -> None: ...

    def log_names(self) -> None: ...

    def finish(self, state: LifecycleState, reason: str | None = None) -> None: ...


def start_background_mirror(tracking: MlflowTarget | None, record: TrialRecord) -> BackgroundMirror | None:
    """Starts to log the trial to the trackers that its settings and `tracking` enable; None if there are none."""
    settings = record.config().tracking
    return BackgroundMirror(tracking, record) if tracking or settings.wandb or settings.tensorboard else None


class BackgroundMirror:
    """Forwards each call to all trackers, in order and in background threads. Only `finish` waits for them.

    No error of a tracker reaches the trial. The first error of each tracker is logged.
    """

    def __init__(self, tracking: MlflowTarget | None, record: TrialRecord) -> None:
        self._first_step_done = Event()
        settings = record.config().tracking
        self._threads: list[_BackendThread] = []
        if tracking is not None:
            self._threads.append(
                _BackendThread("mlflow", lambda: MlflowMirror(tracking, record), self._first_step_done)
            )
        if settings.wandb:
            self._threads.append(_BackendThread("wandb", lambda: WandbRun(record), self._first_step_done))
        if settings.tensorboard:
            self._threads.append(_BackendThread("tensorboardX", lambda: TensorboardLog(record), self._first_step_done))

    def log(self, line: MetricLine) -> None:
        self._submit_to_all(lambda backend: backend.log(line))
        if line.step:
            self._first_step_done.set()

    def log_artifacts(self, paths: Iterable[Path]) -> None:
        files = list(paths)
        self._submit_to_all(lambda backend: backend.log_artifacts(files))

    def log_names(self) -> None:
        self._submit_to_all(lambda backend: backend.log_names())

    def finish(self, state: LifecycleState, reason: str | None = None) -> None:
        """Returns when the runs have ended and everything that could be sent has been sent."""
        self._first_step_done.set()
        self._submit_to_all(lambda backend: backend.finish(state, reason))
        for thread in self._threads:
            thread.wait()

    def _submit_to_all(self, action: Callable[[TrackerBackend], None]) -> None:
        for thread in self._threads:
            thread.submit(action)


class _BackendThread:
    """Calls one tracker's methods, one after another. `package` is what the tracker imports."""

    def __init__(self, package: str, start: Callable[[], TrackerBackend], first_step_done: Event) -> None:
        self._package = package
        self._backend: TrackerBackend | None = None
        self._warned = False
        self._thread = ThreadPoolExecutor(1, package)  # it ends with this object

        def open_backend() -> None:
            if package not in sys.modules:
                first_step_done.wait(FIRST_STEP_WAIT_S)
            self._backend = start()

        self._last_future = self._thread.submit(self._call_or_warn, open_backend)

    def submit(self, action: Callable[[TrackerBackend], None]) -> None:
        def call_backend() -> None:
            if self._backend is not None:
                action(self._backend)

        self._last_future = self._thread.submit(self._call_or_warn, call_backend)

    def wait(self) -> None:
        self._last_future.result()

    def _call_or_warn(self, call: Callable[[], None]) -> None:
        try:
            call()
        except Exception as error:
            if not self._warned:
                log.warning("logging to %s failed, and training continues: %r", self._package, error)
            self._warned = True


# --- tensorboard log --------------------------------------------------------------------------------------------------
# Writes a trial's metrics to an event file for TensorBoard.
#
# When a trial resumes, a new file with all steps replaces the old one. So no step is missing or duplicated.


TENSORBOARD_DIR = "tensorboard"  # in the trial's folder


class TensorboardLog:
    """The trial's event file."""

    def __init__(self, record: TrialRecord) -> None:
        from tensorboardX import SummaryWriter  # here, because few trials need it; Ray Tune brings it

        folder = record.path / TENSORBOARD_DIR
        shutil.rmtree(folder, ignore_errors=True)
        self._writer = SummaryWriter(str(folder))
        self._logged: set[tuple[int, int]] = set()
        for line in read_all_metric_lines(record):
            self.log(line)

    def log(self, line: MetricLine) -> None:
        """Writes a line, unless it was there when the file was created."""
        if (line.step, line.timestamp_ms) in self._logged:
            return
        self._logged.add((line.step, line.timestamp_ms))
        for name, value in line.metrics.items():
            self._writer.add_scalar(name, value, line.step, walltime=line.timestamp_ms / 1000)

    def log_artifacts(self, paths: Iterable[Path]) -> None:
        """The event file has only metrics."""

    def log_names(self) -> None:
        """The event file has only metrics."""

    def finish(self, state: LifecycleState, reason: str | None = None) -> None:
        self._writer.close()
