"""Sends trials to MLflow from the sweep's driver or a worker.

MLflow's default store is an SQLite file, which would be corrupted if several machines wrote to it on a network file
system. So trials on a cluster write only to their folders, and the driver writes to the file. Workers take turns.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from pathlib import Path

from minrl.core.addresses import parse_sqlite_path
from minrl.core.errors import ConfigError, DamagedError
from minrl.core.locks import acquire_file_lock, find_local_lock_option
from minrl.core.repeater import PeriodicThread
from minrl.trainer.records.directory import MIRROR_FILE, TrialRecord
from minrl.trainer.records.tracking.mirror import MlflowMirror
from minrl.trainer.records.tracking.store import MlflowTarget

MIRROR_INTERVAL_S = 5.0


@contextmanager
def lock_sqlite_store(uri: str | None) -> Iterator[None]:
    """Holds a lock, so that only one worker writes to MLflow's SQLite file. A server needs no lock."""
    file = parse_sqlite_path(uri) if uri else None
    if file is None:
        yield
        return
    file.parent.mkdir(parents=True, exist_ok=True)
    option = find_local_lock_option(file.parent)
    with open(file.with_name(f".{file.name}.turn"), "a") as lock_handle:
        if option or not acquire_file_lock(lock_handle, wait=True):
            lacking = f"file locks between machines (it is mounted with {option})" if option else "file locks"
            raise ConfigError(
                f"{file.parent} has no {lacking}, which workers need to share {file.name}: set --tracking-uri to an "
                "MLflow server, or add --offline"
            )
        yield


@contextmanager
def mirror_trials_to_mlflow(
    list_trials: Callable[[], Iterable[Path]],
    tracking: MlflowTarget | None,
    store_lock: Callable[[], AbstractContextManager[None]] = nullcontext,
) -> Iterator[None]:
    """Sends new metrics and files of the trials while the block runs, each time within `store_lock`.

    The end of the sweep sends the rest, including the trials' final states.
    """
    if tracking is None:
        yield
        return
    mirrors: dict[Path, _IncrementalMirror] = {}

    def send_all_trials() -> None:
        for path in list_trials():
            mirror = mirrors.setdefault(path, _IncrementalMirror(path, tracking))
            if not repeater.is_stopped:
                with store_lock():
                    mirror.send_new_records()

    repeater = PeriodicThread(send_all_trials, MIRROR_INTERVAL_S, "sends trials to MLflow")
    with repeater:
        yield


class _IncrementalMirror:
    """A trial's run in MLflow, with what was already sent."""

    def __init__(self, path: Path, tracking: MlflowTarget) -> None:
        self._record, self._tracking = TrialRecord(path), tracking
        self._mirror: MlflowMirror | None = None
        self._metrics_offset = 0  # position in the file of metrics
        self._sent_files: set[Path] = set()

    def send_new_records(self) -> None:
        """Sends new metrics and files, except before the first step, or while files arrive from object storage."""
        with suppress(DamagedError, FileNotFoundError):
            lines, offset = self._record.metrics_since(self._metrics_offset)
            if offset == self._metrics_offset or not self._record.exists or self._record.status() is None:
                return
            files = set(self._record.artifacts())
            if self._mirror is None or offset < self._metrics_offset or not (self._record.path / MIRROR_FILE).exists():
                # Sends everything written so far.
                self._mirror = MlflowMirror(self._tracking, TrialRecord(self._record.path))
            else:
                for line in lines:
                    self._mirror.log(line)
                self._mirror.log_artifacts(files - self._sent_files)
                self._mirror.flush()
            self._metrics_offset, self._sent_files = offset, files
