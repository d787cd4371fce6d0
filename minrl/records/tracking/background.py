"""Copies a trial's folder to MLflow, and to W&B and TensorBoard on request, while training continues.

Each tracker reads the folder in its own thread, so that a slow or distant one delays neither training nor the others.
A package that is not loaded yet is imported after the first step, because that blocks the interpreter for two seconds.
"""

import logging
import shutil
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from threading import Event, Thread
from typing import Protocol

from minrl.records.directory import LifecycleState, TrialRecord
from minrl.records.tracking.changes import FolderChanges
from minrl.records.tracking.mirror import MlflowMirror
from minrl.records.tracking.store import MlflowTarget
from minrl.records.tracking.wandb_run import WandbRun

log = logging.getLogger(__name__)

FIRST_STEP_WAIT_S = 10.0  # if the first step takes longer, the run appears in MLflow before it ends
UPDATE_INTERVAL_S = 2.0


class TrackerBackend(Protocol):
    """Follows a trial's folder in MLflow, W&B or TensorBoard. No method raises if the store or service fails."""

    def update(self) -> None:
        """Sends what is new in the folder."""

    def finish(self, state: LifecycleState, reason: str | None = None) -> None:
        """Sends the rest, and ends the run."""


def start_background_mirror(tracking: MlflowTarget | None, record: TrialRecord) -> BackgroundMirror | None:
    """Starts to log the trial to the trackers that its settings and `tracking` enable; None if there are none."""
    settings = record.config().tracking
    return BackgroundMirror(tracking, record) if tracking or settings.wandb or settings.tensorboard else None


class BackgroundMirror:
    """Updates all trackers in background threads, until `finish` or `close`.

    No error of a tracker reaches the trial. The first error of each tracker is logged.
    """

    def __init__(self, tracking: MlflowTarget | None, record: TrialRecord) -> None:
        self._record = record
        self._closed = Event()
        self._end: tuple[LifecycleState, str | None] | None = None
        self._failed_packages: set[str] = set()
        settings = record.config().tracking
        openers: dict[str, Callable[[], TrackerBackend]] = {}  # by the package that each imports
        if tracking is not None:
            openers["mlflow"] = lambda: MlflowMirror(tracking, record)
        if settings.wandb:
            openers["wandb"] = lambda: WandbRun(record)
        if settings.tensorboard:
            openers["tensorboardX"] = lambda: TensorboardLog(record)
        self._threads = [
            Thread(target=self._follow_folder, args=(package, opener), name=package, daemon=True)
            for package, opener in openers.items()
        ]
        for thread in self._threads:
            thread.start()

    def finish(self, state: LifecycleState, reason: str | None = None) -> None:
        """Returns when the runs have ended and everything that could be sent has been sent."""
        self._end = state, reason
        self.close()
        for thread in self._threads:
            thread.join()

    def close(self) -> None:
        """Starts no further update. Without `finish`, the runs stay open, as those of a killed trial do."""
        self._closed.set()

    def _follow_folder(self, package: str, open_tracker: Callable[[], TrackerBackend]) -> None:
        with self._warn_on_error(package):
            if package not in sys.modules:
                self._wait_for_first_step()
            is_abandoned = self._closed.is_set() and self._end is None
            if is_abandoned or not self._record.exists:  # a folder that was removed must not be created again
                return
            tracker = open_tracker()
            while not self._closed.wait(UPDATE_INTERVAL_S):
                with self._warn_on_error(package):
                    if self._record.exists:
                        tracker.update()
            if self._end is not None:
                tracker.finish(*self._end)

    def _wait_for_first_step(self) -> None:
        deadline = time.monotonic() + FIRST_STEP_WAIT_S
        changes = FolderChanges(self._record)
        changes.read_training_lines()  # those of an earlier attempt
        while not self._closed.wait(UPDATE_INTERVAL_S) and time.monotonic() < deadline:
            if any(line.step for line in changes.read_training_lines()):
                return

    @contextmanager
    def _warn_on_error(self, package: str) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            if package not in self._failed_packages:
                log.warning("logging to %s failed, and training continues: %r", package, error)
            self._failed_packages.add(package)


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
        self._changes = FolderChanges(record)
        self.update()

    def update(self) -> None:
        for line in self._changes.read_new_lines():
            for name, value in line.metrics.items():
                self._writer.add_scalar(name, value, line.step, walltime=line.timestamp_ms / 1000)

    def finish(self, state: LifecycleState, reason: str | None = None) -> None:
        with closing(self._writer):
            self.update()
