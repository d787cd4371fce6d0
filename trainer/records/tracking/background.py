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

from minrl.trainer.records.directory import MetricLine, State, TrialRecord
from minrl.trainer.records.reevaluation import all_lines
from minrl.trainer.records.tracking.mirror import Mirror
from minrl.trainer.records.tracking.store import Tracking
from minrl.trainer.records.tracking.wandb_run import WandbRun

log = logging.getLogger(__name__)

FIRST_STEP_S = 10.0  # if the first step takes longer, the run appears in MLflow before it ends


class Copy(Protocol):
    """Where a trial is copied to. No method raises if the store or service fails."""

    def log(self, line: MetricLine) -> None: ...

    def log_artifacts(self, paths: Iterable[Path]) -> None: ...

    def log_names(self) -> None: ...

    def finish(self, state: State, reason: str | None = None) -> None: ...


def background_mirror(tracking: Tracking | None, record: TrialRecord) -> BackgroundMirror | None:
    """The copies of a trial that its settings and `tracking` ask for; None if there are none."""
    asked = record.config().tracking
    return BackgroundMirror(tracking, record) if tracking or asked.wandb or asked.tensorboard else None


class BackgroundMirror:
    """Does what each `Copy` does, in the same order, while the trial continues. Only `finish` waits for them.

    No error of a copy reaches the trial. The first one of each copy is logged.
    """

    def __init__(self, tracking: Tracking | None, record: TrialRecord) -> None:
        self._stepped = Event()
        asked = record.config().tracking
        self._threads: list[_Thread] = []
        if tracking is not None:
            self._threads.append(_Thread("mlflow", lambda: Mirror(tracking, record), self._stepped))
        if asked.wandb:
            self._threads.append(_Thread("wandb", lambda: WandbRun(record), self._stepped))
        if asked.tensorboard:
            self._threads.append(_Thread("tensorboardX", lambda: TensorboardLog(record), self._stepped))

    def log(self, line: MetricLine) -> None:
        self._ask(lambda copy: copy.log(line))
        if line.step:
            self._stepped.set()

    def log_artifacts(self, paths: Iterable[Path]) -> None:
        files = list(paths)
        self._ask(lambda copy: copy.log_artifacts(files))

    def log_names(self) -> None:
        self._ask(lambda copy: copy.log_names())

    def finish(self, state: State, reason: str | None = None) -> None:
        """Returns when the runs have ended and everything that could be sent has been sent."""
        self._stepped.set()
        self._ask(lambda copy: copy.finish(state, reason))
        for thread in self._threads:
            thread.wait()

    def _ask(self, act: Callable[[Copy], None]) -> None:
        for thread in self._threads:
            thread.ask(act)


class _Thread:
    """Calls one copy's methods, one after another. `package` is what the copy imports."""

    def __init__(self, package: str, start: Callable[[], Copy], stepped: Event) -> None:
        self._package = package
        self._copy: Copy | None = None
        self._warned = False
        self._thread = ThreadPoolExecutor(1, package)  # it ends with this object

        def open_copy() -> None:
            if package not in sys.modules:
                stepped.wait(FIRST_STEP_S)
            self._copy = start()

        self._last = self._thread.submit(self._guarded, open_copy)

    def ask(self, act: Callable[[Copy], None]) -> None:
        def act_on_copy() -> None:
            if self._copy is not None:
                act(self._copy)

        self._last = self._thread.submit(self._guarded, act_on_copy)

    def wait(self) -> None:
        self._last.result()

    def _guarded(self, call: Callable[[], None]) -> None:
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


FOLDER = "tensorboard"  # in the trial's folder


class TensorboardLog:
    """The trial's event file."""

    def __init__(self, record: TrialRecord) -> None:
        from tensorboardX import SummaryWriter  # here, because few trials need it; Ray Tune brings it

        folder = record.path / FOLDER
        shutil.rmtree(folder, ignore_errors=True)
        self._writer = SummaryWriter(str(folder))
        self._logged: set[tuple[int, int]] = set()
        for line in all_lines(record):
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

    def finish(self, state: State, reason: str | None = None) -> None:
        self._writer.close()
