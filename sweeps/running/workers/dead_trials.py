"""Writes the states of trials that their own processes could not write, because they died."""

import os
import socket
import time
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from minrl.core.errors import DamagedError
from minrl.records.directory import EVALUATING_DIR, LifecycleState, TrialRecord, TrialStatus
from minrl.records.repair import read_status_despite_loss


def record_process_death(trial: Path) -> None:
    """Turns a trial whose process died while it ran into an interrupted one, which this process may resume.

    Otherwise a trial from another machine would count as running for some minutes more, or for hours if the clocks of
    the two machines differ.
    """
    record = TrialRecord(trial)
    with suppress(DamagedError, FileNotFoundError):  # the trial repairs its files when it starts
        job = record.job_record()
        status = job.status()
        if status is not None and status.state is LifecycleState.running:
            environment = record.environment()
            record.write_environment({**environment, "died": environment.get("died", 0) + 1})
            job.write_status(replace(status, state=LifecycleState.interrupted))


def record_trial_failure(trial: Path, steps: int, reason: str) -> None:
    """Writes that a trial has failed, unless its process has already done so with a reason."""
    record = TrialRecord(trial)
    status = read_status_despite_loss(record)
    if status is not None and status.state.final:
        record = TrialRecord(trial / EVALUATING_DIR)
        status = read_status_despite_loss(record)
    if status is not None and status.state is LifecycleState.failed:
        return
    now = time.time()
    blank = TrialStatus(LifecycleState.failed, 0, steps, now, now, os.getpid(), socket.gethostname())
    record.write_status(replace(status or blank, state=LifecycleState.failed, updated_at=now, reason=reason))
