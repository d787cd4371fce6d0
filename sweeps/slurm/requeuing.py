"""Decides at the end of a Slurm job whether the sweep needs it again, and whether it needs the waiting ones."""

import os
from contextlib import suppress
from pathlib import Path
from typing import cast

from minrl.core.files import read_json, write_json
from minrl.core.slurm import JobAttempt
from minrl.records.directory import TrialRecord
from minrl.records.runners import StalledAttempts
from minrl.sweeps.planning.ledger import read_ledger
from minrl.sweeps.running.locks import lock_submissions
from minrl.sweeps.slurm.roles import find_job_sweep
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.sweeps.storage.slurm_jobs import (
    SLURM_DIR,
    cancel_waiting_jobs,
    count_filled_attempts,
    has_work_for_jobs,
    list_sweep_jobs,
    read_stop_time,
)

PROGRESS_DIR = f"{SLURM_DIR}/progress"  # in the sweep's folder, with a file for each job
MAX_STALLED_ATTEMPTS = 3  # time limits in a row
MAX_FILLED_ATTEMPTS = 3  # starts in a row on GPUs that other programs fill


class JobProgress:
    """Compares a sweep with the furthest that it had come before this attempt of a job."""

    def __init__(self, sweep: str, runs_dir: Path, attempt: JobAttempt) -> None:
        """sweep: its file or its folder."""
        self._sweep, self._runs_dir, self._attempt = sweep, runs_dir, attempt
        shared = self._find_sweep()
        self._steps_at_start = {} if shared is None else _read_steps(shared)

    def is_stopped(self) -> bool:
        """Whether `minrl stop` is in force for the submission that this job was told to follow."""
        return Path(self._sweep).is_dir() and read_stop_time(SharedFolder(Path(self._sweep))) is not None

    def has_filled_gpus(self) -> bool:
        """Whether this attempt has given up, because other programs fill its GPUs."""
        return (shared := self._find_sweep()) is not None and count_filled_attempts(shared, self._attempt) > 0

    def should_requeue(self, is_time_limit: bool) -> bool:
        """Counts a time limit without progress. Prints the decision."""
        shared = self._find_sweep()
        if shared is None:
            print("this job is not requeued: it has ended before its sweep was submitted", flush=True)
            return False
        if read_stop_time(shared) is not None:
            return False
        if count_filled_attempts(shared, self._attempt) >= MAX_FILLED_ATTEMPTS:
            print(
                f"this job is not requeued: other programs have filled its GPUs at its last {MAX_FILLED_ATTEMPTS} "
                f"starts. Submit the sweep again with --exclude={os.environ.get('SLURM_JOB_NODELIST', 'NODE')}",
                flush=True,
            )
            return False
        if is_time_limit and self._count_stalled_attempts(shared) >= MAX_STALLED_ATTEMPTS:
            print(
                f"this job is not requeued: no trial has come further within its last {MAX_STALLED_ATTEMPTS} time "
                "limits. Submit the sweep again with a higher --time",
                flush=True,
            )
            return False
        print("this job goes back into the queue", flush=True)
        return True

    def cancel_needless_jobs(self) -> None:
        """Takes the sweep's waiting jobs out of the queue if nothing is left to train. Raises `SlurmError`."""
        if (shared := self._find_sweep()) is not None:
            with lock_submissions(shared.path):
                if not has_work_for_jobs(shared):  # a requeued job may still have to send the results
                    jobs = [job for job in list_sweep_jobs(shared, patience_s=0) if not job.attempt.restarts]
                    cancel_waiting_jobs(jobs, shared.path)

    def _find_sweep(self) -> SharedFolder | None:
        folder = Path(self._sweep)
        return SharedFolder(folder) if folder.is_dir() else find_job_sweep(self._sweep, self._runs_dir)

    def _count_stalled_attempts(self, shared: SharedFolder) -> int:
        """Only a new highest step counts, because a trainer without checkpoints repeats its first steps."""
        file = shared.path / PROGRESS_DIR / f"{self._attempt.job_id}.json"
        furthest, num_stalled = {}, 0
        with suppress(FileNotFoundError, ValueError):
            earlier = cast(StalledAttempts, read_json(file))
            furthest, num_stalled = earlier["steps"], earlier["stalled"]
        furthest = _keep_highest(furthest, self._steps_at_start)
        steps = _keep_highest(furthest, _read_steps(shared))
        num_stalled = num_stalled + 1 if steps == furthest else 0
        write_json(file, StalledAttempts(steps=steps, stalled=num_stalled))
        return num_stalled


def _read_steps(shared: SharedFolder) -> dict[str, int]:
    """By trial, without those that have taken none. The end of a trial counts as a step."""
    steps = {
        row.path.name: row.step + row.is_trained + len(TrialRecord(row.path).list_evaluation_records())
        for row in read_ledger(shared.path)
    }
    return {name: step for name, step in steps.items() if step}


def _keep_highest(steps: dict[str, int], other: dict[str, int]) -> dict[str, int]:
    return {name: max(steps.get(name, 0), other.get(name, 0)) for name in steps | other}
