"""Finds corrupted files in a trial's directory, and repairs them before the trial resumes.

Intact lines of metrics stay, and steps with corrupted lines are repeated, bit for bit. Corrupted files are kept under a
name that ends in `ASIDE`.
"""

from __future__ import annotations

import logging
import os
import shutil
from collections.abc import Callable, Iterable, Iterator
from dataclasses import asdict
from pathlib import Path

from minrl.core.errors import DamagedError, damaged
from minrl.core.files import write_sealed
from minrl.trainer.config import TrialConfig
from minrl.trainer.records.checksums import SUMS
from minrl.trainer.records.directory import MIRROR, State, TrialIdentity, TrialRecord
from minrl.trainer.records.reevaluation import asked, drop

ASIDE = ".damaged"

log = logging.getLogger(__name__)


def faults(record: TrialRecord) -> Iterator[DamagedError]:
    """Finds small files of a trial that cannot be read, and steps that a finished trial lacks. Reads no weights."""
    readers: list[Callable[[], object]] = [
        record.environment,
        record.identity,
        record.config_text,
        lambda: asked(record),
    ]
    if record.exists:
        for read in readers:
            try:
                read()
            except DamagedError as error:
                yield error
            except FileNotFoundError as error:
                yield damaged(Path(error.filename), "it is gone")
    try:
        status = record.status()
    except DamagedError as error:
        yield error
        return
    if status is not None and status.state is State.done and not record.has_steps(status.step):
        yield damaged(record.path / "metrics.jsonl", "steps are missing")


def repair(record: TrialRecord, config: TrialConfig, identity: TrialIdentity) -> None:
    """Rewrites a corrupted trial.json or config.yaml, and reopens a trial that looks finished but lacks files.

    Raises `DamagedError` if the record no longer shows which code ran the trial.
    """
    if not record.exists:
        return
    record.environment()
    for fault in faults(record):
        log.warning("%s", fault)
    if _unreadable(record.identity):
        _set_aside(record.path / "trial.json")
        write_sealed(record.path / "trial.json", asdict(identity))
    if _unreadable(record.config_text):
        _set_aside(record.path / "config.yaml")
        record.write_config(config)
    _part_from_lost_points(record)
    if list(faults(record)):  # in its status or its steps
        reopen(record)


def reopen(record: TrialRecord, corrupted: Iterable[Path] = ()) -> None:
    """Makes a finished trial run again with the same command, which then rewrites the files that are set aside here.

    Metrics stay: each line has a checksum, and intact lines keep the timestamps that MLflow has.
    """
    _part_from_lost_points(record)
    for file in (*corrupted, record.path / "status.json"):
        if file.name != "metrics.jsonl":
            _set_aside(file)
    if (record.path / SUMS).exists():  # the trial was finished: resuming from its last state would rewrite nothing
        shutil.rmtree(record.path / "checkpoints", ignore_errors=True)
    (record.path / SUMS).unlink(missing_ok=True)
    drop(record)


def _part_from_lost_points(record: TrialRecord) -> None:
    """Detaches the trial from its MLflow run if lines of metrics are lost.

    The trial repeats these steps with new timestamps, which would not match the points in MLflow. So a new run replaces
    the old one.
    """
    try:
        status = record.status()
    except DamagedError:
        return
    if status is not None and status.state is not State.diverged and not record.has_steps(status.step):
        (record.path / MIRROR).unlink(missing_ok=True)


def _unreadable(read: Callable[[], object]) -> bool:
    try:
        read()
    except (DamagedError, FileNotFoundError):
        return True
    return False


def _set_aside(file: Path) -> None:
    if file.exists():
        os.replace(file, file.with_name(file.name + ASIDE))
