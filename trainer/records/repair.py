"""Finds corrupted files in a trial's directory, and repairs them before the trial resumes.

Intact lines of metrics stay, and steps with corrupted lines are repeated, bit for bit. Corrupted files are kept under a
name that ends in `DAMAGED_SUFFIX`.
"""

from __future__ import annotations

import logging
import os
import shutil
from collections.abc import Callable, Iterable, Iterator
from dataclasses import asdict
from pathlib import Path

from minrl.core.errors import DamagedError, make_damaged_error
from minrl.core.files import write_checksummed_json
from minrl.trainer.config import TrialConfig
from minrl.trainer.records.checksums import CHECKSUMS_FILE
from minrl.trainer.records.directory import MIRROR_FILE, LifecycleState, TrialIdentity, TrialRecord
from minrl.trainer.records.reevaluation import delete_final_evaluation, read_final_eval_settings

DAMAGED_SUFFIX = ".damaged"

log = logging.getLogger(__name__)


def find_record_damage(record: TrialRecord) -> Iterator[DamagedError]:
    """Finds small files of a trial that cannot be read, and steps that a finished trial lacks. Reads no weights."""
    readers: list[Callable[[], object]] = [
        record.environment,
        record.identity,
        record.config_text,
        lambda: read_final_eval_settings(record),
    ]
    if record.exists:
        for read in readers:
            try:
                read()
            except DamagedError as error:
                yield error
            except FileNotFoundError as error:
                yield make_damaged_error(Path(error.filename), "it is gone")
    try:
        status = record.status()
    except DamagedError as error:
        yield error
        return
    if status is not None and status.state is LifecycleState.done and not record.has_steps(status.step):
        yield make_damaged_error(record.path / "metrics.jsonl", "steps are missing")


def repair_trial_record(record: TrialRecord, config: TrialConfig, identity: TrialIdentity) -> None:
    """Rewrites a corrupted trial.json or config.yaml, and reopens a trial that looks finished but lacks files.

    Raises `DamagedError` if the record no longer shows which code ran the trial.
    """
    if not record.exists:
        return
    record.environment()
    for fault in find_record_damage(record):
        log.warning("%s", fault)
    if _is_unreadable(record.identity):
        _rename_as_damaged(record.path / "trial.json")
        write_checksummed_json(record.path / "trial.json", asdict(identity))
    if _is_unreadable(record.config_text):
        _rename_as_damaged(record.path / "config.yaml")
        record.write_config(config)
    _detach_mlflow_if_steps_lost(record)
    if list(find_record_damage(record)):  # in its status or its steps
        reopen_trial(record)


def reopen_trial(record: TrialRecord, corrupted: Iterable[Path] = ()) -> None:
    """Makes a finished trial run again with the same command, which then rewrites the files that are set aside here.

    Metrics stay: each line has a checksum, and intact lines keep the timestamps that MLflow has.
    """
    _detach_mlflow_if_steps_lost(record)
    for file in (*corrupted, record.path / "status.json"):
        if file.name != "metrics.jsonl":
            _rename_as_damaged(file)
    if (
        record.path / CHECKSUMS_FILE
    ).exists():  # the trial was finished: resuming from its last state would rewrite nothing
        shutil.rmtree(record.path / "checkpoints", ignore_errors=True)
    (record.path / CHECKSUMS_FILE).unlink(missing_ok=True)
    delete_final_evaluation(record)


def _detach_mlflow_if_steps_lost(record: TrialRecord) -> None:
    """Detaches the trial from its MLflow run if lines of metrics are lost.

    The trial repeats these steps with new timestamps, which would not match the points in MLflow. So a new run replaces
    the old one.
    """
    try:
        status = record.status()
    except DamagedError:
        return
    if status is None or status.state is LifecycleState.diverged:
        return
    has_logged = status.step > 0 or bool(status.metrics)  # it may have stopped during its first evaluation
    if has_logged and not record.has_steps(status.step):
        (record.path / MIRROR_FILE).unlink(missing_ok=True)


def _is_unreadable(read: Callable[[], object]) -> bool:
    try:
        read()
    except (DamagedError, FileNotFoundError):
        return True
    return False


def _rename_as_damaged(file: Path) -> None:
    if file.exists():
        os.replace(file, file.with_name(file.name + DAMAGED_SUFFIX))
