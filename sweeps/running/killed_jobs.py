"""Asks Slurm whether the jobs that seem to run a sweep are still there. A killed job leaves recent heartbeats.

This only corrects what `minrl status` shows. Another process takes a trial only after its heartbeats have ended,
because Slurm also gives up a node that is merely cut off.
"""

import os
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from typing import cast

from minrl.core.files import read_json
from minrl.core.slurm import JobAttempt, SlurmError, list_queued_jobs
from minrl.records.place import PLACE_FILE
from minrl.records.runners import WorkerProcess
from minrl.sweeps.planning.ledger import TrialRow, TrialState
from minrl.sweeps.running.locks import JOB_MARK, SWEEP_LOCK_FILE, list_runner_folders, read_lock_holder
from minrl.sweeps.storage.presence import PROCESS_FILE
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.sweeps.storage.slurm_jobs import has_used_slurm


def correct_killed_trials(rows: Sequence[TrialRow]) -> list[TrialRow]:
    """The rows of a sweep, with `interrupted` for running trials whose jobs have ended."""
    jobs = _RunningJobs()

    def is_killed(row: TrialRow) -> bool:
        job_id = row.place.slurm_job if row.state is TrialState.running and row.place else None
        return job_id is not None and jobs.has_ended(job_id, row.path / PLACE_FILE, row.path.parent)

    return [
        replace(row, state=TrialState.interrupted, phase=None, place=None) if is_killed(row) else row for row in rows
    ]


def list_surviving_runners(shared: SharedFolder) -> list[Path]:
    """`list_runner_folders`, without the runners of jobs that have ended."""
    jobs, surviving = _RunningJobs(), []
    for folder in list_runner_folders(shared):
        attempt, file = _read_runner_attempt(folder, is_driver=folder == shared.path)
        if attempt is None or not jobs.has_ended(attempt, file, shared.path):
            surviving.append(folder)
    return surviving


def _read_runner_attempt(folder: Path, is_driver: bool) -> tuple[str | None, Path]:
    """The `JobAttempt.name` of a runner in a job, and the file that has it."""
    if is_driver:
        marks = (mark.removeprefix(JOB_MARK) for mark in read_lock_holder(folder)[2:] if mark.startswith(JOB_MARK))
        return next(marks, None), folder / SWEEP_LOCK_FILE
    with suppress(OSError, ValueError, KeyError):
        process = cast(WorkerProcess, read_json(folder / PROCESS_FILE))
        return JobAttempt(process["slurm_job"], "", process["restarts"]).name, folder / PROCESS_FILE
    return None, folder / PROCESS_FILE


class _RunningJobs:
    """This user's jobs. A site may hide those of others."""

    def has_ended(self, job: str, file: Path, sweep_dir: Path) -> bool:
        """job: an id, or the name of an attempt, which it has written to `file`. False if that is unknown."""
        try:
            is_own = (
                has_used_slurm(SharedFolder(sweep_dir)) and os.name == "posix" and file.stat().st_uid == os.getuid()
            )
        except OSError:
            return False
        return is_own and self._names is not None and job not in self._names

    @cached_property
    def _names(self) -> set[str] | None:
        try:
            attempts = [job.attempt for job in list_queued_jobs(f"--user={os.getuid()}") if not job.is_waiting]
        except SlurmError:
            return None
        return {name for attempt in attempts for name in (attempt.job_id, attempt.name)}
