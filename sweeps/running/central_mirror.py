"""Sends trials to MLflow from the sweep's driver or a worker.

MLflow's default store is an SQLite file, which would be corrupted if several machines wrote to it on a network file
system. So trials on a cluster write only to their folders, and the driver writes to the file. Workers take turns.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from pathlib import Path

from minrl.core.addresses import sqlite_file
from minrl.core.errors import ConfigError, DamagedError
from minrl.core.locks import local_lock_option, lock
from minrl.core.repeater import Repeater
from minrl.trainer.records.directory import MIRROR, TrialRecord
from minrl.trainer.records.tracking.mirror import Mirror
from minrl.trainer.records.tracking.store import Tracking

EVERY_S = 5.0


@contextmanager
def turn(uri: str | None) -> Iterator[None]:
    """Waits until no other worker writes to MLflow's SQLite file, and keeps others waiting. Servers need no turns."""
    file = sqlite_file(uri) if uri else None
    if file is None:
        yield
        return
    file.parent.mkdir(parents=True, exist_ok=True)
    option = local_lock_option(file.parent)
    with open(file.with_name(f".{file.name}.turn"), "a") as waiting:
        if option or not lock(waiting, wait=True):
            lacking = f"file locks between machines (it is mounted with {option})" if option else "file locks"
            raise ConfigError(
                f"{file.parent} has no {lacking}, which workers need to share {file.name}: set --tracking-uri to an "
                "MLflow server, or add --offline"
            )
        yield


@contextmanager
def sent_from_here(
    trials: Sequence[Path],
    tracking: Tracking | None,
    in_turn: Callable[[], AbstractContextManager[None]] = nullcontext,
) -> Iterator[None]:
    """Sends new metrics and files of the trials while the block runs, each time within `in_turn`.

    The end of the sweep sends the rest, including the trials' final states.
    """
    if tracking is None:
        yield
        return
    copies = [_Copy(path, tracking) for path in trials]

    def send() -> None:
        for copy in copies:
            if not sending.is_stopped:
                with in_turn():
                    copy.update()

    sending = Repeater(send, EVERY_S, "sends trials to MLflow")
    with sending:
        yield


class _Copy:
    """A trial's run in MLflow, with what was already sent."""

    def __init__(self, path: Path, tracking: Tracking) -> None:
        self._record, self._tracking = TrialRecord(path), tracking
        self._mirror: Mirror | None = None
        self._place = 0  # position in the file of metrics
        self._files: set[Path] = set()

    def update(self) -> None:
        """Sends new metrics and files, except before the first step, or while files arrive from object storage."""
        with suppress(DamagedError, FileNotFoundError):
            lines, place = self._record.metrics_since(self._place)
            if place == self._place or not self._record.exists or self._record.status() is None:
                return
            files = set(self._record.artifacts())
            if self._mirror is None or place < self._place or not (self._record.path / MIRROR).exists():
                self._mirror = Mirror(self._tracking, TrialRecord(self._record.path))  # sends everything written so far
            else:
                for line in lines:
                    self._mirror.log(line)
                self._mirror.log_artifacts(files - self._files)
                self._mirror.flush()
            self._place, self._files = place, files
