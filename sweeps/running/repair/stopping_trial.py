"""Stops one trial of a sweep for good, or lets it run again. The other trials continue."""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from minrl.core.errors import ConfigError, DamagedError, did_you_mean
from minrl.sweeps.planning.ledger import FINISHED_STATES, TrialRow, TrialState
from minrl.trainer.records.checksums import CHECKSUMS_FILE
from minrl.trainer.records.directory import LifecycleState, TrialRecord, TrialStatus
from minrl.trainer.records.owner import lock_trial_dir
from minrl.trainer.records.reevaluation import delete_final_evaluation
from minrl.trainer.records.stop_request import STOP_FILE, read_stop_request, request_stop


def find_trial(rows: Sequence[TrialRow], name: str) -> TrialRow:
    """Finds a trial by its short name (``grpo-seed0``), its folder, or ``grpo, seed 0``. Raises `ConfigError`."""
    names = {get_short_trial_name(row): row for row in rows}
    known = {**names, **{row.path.name: row for row in rows}, **{row.name: row for row in rows}}
    if name not in known:
        raise ConfigError(
            f"no trial {name!r}{did_you_mean(name, list(names))}: `minrl status SWEEP --trials` lists them"
        )
    return known[name]


def get_short_trial_name(row: TrialRow) -> str:
    """The name of the trial's folder without the id at the end."""
    return row.path.name.rpartition("-")[0]


def stop_trial(row: TrialRow, reason: str) -> str:
    """Stops the trial, and returns a message about what happens now. Raises `ConfigError` if it has already ended."""
    if row.standing in FINISHED_STATES:
        raise ConfigError(f"{row.name} has ended already: it is {row.standing}")
    request_stop(row.path, reason)
    if row.standing is TrialState.running:
        return f"{row.name} stops after its current step"
    _write_state(TrialRecord(row.path), LifecycleState.stopped, reason)
    return f"{row.name} is stopped: it will not start again"


def undo_trial_stop(row: TrialRow) -> str:
    """Undoes `stop_trial`, and returns a message. Raises `ConfigError` if the trial was not stopped that way."""
    if read_stop_request(row.path) is None:
        raise ConfigError(f"{row.name} was not stopped by `minrl stop`: it is {row.standing}")
    (row.path / STOP_FILE).unlink()
    if row.standing is TrialState.running:
        return f"{row.name} continues"
    record = TrialRecord(row.path)
    if _write_state(record, LifecycleState.interrupted, None):
        (row.path / CHECKSUMS_FILE).unlink(missing_ok=True)
        delete_final_evaluation(record)
    else:
        with suppress(OSError):  # not empty, because the trial has started
            os.rmdir(row.path)
    return f"{row.name} is planned again: run the sweep again to train it"


def _write_state(record: TrialRecord, state: LifecycleState, reason: str | None) -> bool:
    """Writes the state of a trial that is not running. Returns False if the trial has no status yet."""
    status: TrialStatus | None = None
    with suppress(DamagedError):  # the next run of the sweep repairs the status
        status = record.status()
    if status is None:
        return False
    with lock_trial_dir(record.path):
        record.write_status(replace(status, state=state, reason=reason))
    return True
