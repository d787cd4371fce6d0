"""Finds, describes and stops the Slurm jobs of a sweep. Slurm knows their states, and the sweep keeps only these files:

.slurm/scripts/NAME.sh       the scripts of `minrl submit --slurm`. Its jobs are those that run one of them
.slurm/commands/NAME/        each command in a user's own job script that has submitted the sweep
.slurm/ending/JOB.RESTARTS   jobs that will take no further submission
.slurm/filled/JOB.RESTARTS   jobs that have given up, because other programs filled their GPUs
.slurm/stop/                 the last `minrl stop`
"""

import os
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any, cast

from minrl.core.full_disk import is_lack_of_space
from minrl.core.slurm import (
    USER_PATIENCE_S,
    JobAttempt,
    QueuedJob,
    SlurmBusyError,
    SlurmError,
    list_queued_jobs,
    repeat_while_busy,
    run_slurm_command,
)
from minrl.core.terminal import escape_unprintable
from minrl.core.values import join_truncated
from minrl.records.plan import EMPTY_PLAN, parse_submission_number, read_plan
from minrl.records.runners import StopRecord
from minrl.records.submissions import read_submissions
from minrl.sweeps.planning.ledger import FINISHED_STATES, read_ledger
from minrl.sweeps.storage.shared_folder import SUBMIT_LOCK_FILE, SharedFolder

SLURM_DIR = ".slurm"  # in the sweep's folder
SCRIPTS_DIR = f"{SLURM_DIR}/scripts"
COMMANDS_DIR = f"{SLURM_DIR}/commands"
ENDING_DIR = f"{SLURM_DIR}/ending"
FILLED_DIR = f"{SLURM_DIR}/filled"
STOP_RECORD = f"{SLURM_DIR}/stop/stop.json"
MAX_LISTED_JOBS = 8  # in one line


@dataclass(frozen=True)
class JobCommand:
    """A command of minrl in a Slurm job. arguments: a hash of those that decide what it submits."""

    attempt: JobAttempt
    arguments: str

    @property
    def record_name(self) -> str:
        return f"{COMMANDS_DIR}/{self.attempt.array_id}-{self.arguments}/job.json"


def record_job_command(shared: SharedFolder, command: JobCommand) -> None:
    """Records that this command has submitted the sweep, unless another job of its `sbatch` has done so."""
    shared.create(command.record_name, asdict(command.attempt))


def find_submitting_attempt(shared: SharedFolder, command: JobCommand) -> JobAttempt | None:
    """The job of the same `sbatch` in which this command has submitted the sweep."""
    record = _read_record(shared, command.record_name)
    return None if record is None else JobAttempt(**record)


def list_submitting_arrays(shared: SharedFolder) -> set[str]:
    """The ids of the users' own jobs that have submitted the sweep."""
    return {name.partition("-")[0] for name in shared.list_subfolders(COMMANDS_DIR)}


def has_used_slurm(shared: SharedFolder) -> bool:
    return bool(list_job_scripts(shared.path) or list_submitting_arrays(shared))


# --- the queue --------------------------------------------------------------------------------------------------------


def list_sweep_jobs(
    shared: SharedFolder, with_ending: bool = False, patience_s: float = USER_PATIENCE_S
) -> list[QueuedJob]:
    """The jobs that wait or run. Raises `SlurmError`.

    with_ending: also those that will not follow the next submission. patience_s: with a busy controller.
    """
    scripts, arrays = list_job_scripts(shared.path), list_submitting_arrays(shared)
    if not scripts and not arrays:
        return []
    files = [*scripts, *(shared.path / COMMANDS_DIR).glob("[!.]*")]
    users = {str(os.getuid()), *(str(file.stat().st_uid) for file in files)}
    ending = set(shared.list_subfolders(ENDING_DIR))
    return [
        job
        for job in repeat_while_busy(lambda: list_queued_jobs(f"--user={','.join(sorted(users))}"), patience_s)
        if (is_queued_by_minrl(job, shared.path) or job.attempt.array_id in arrays)
        and (with_ending or job.is_waiting or (job.state != "COMPLETING" and job.attempt.name not in ending))
    ]


def has_work_for_jobs(shared: SharedFolder) -> bool:
    """False if the sweep is stopped, or if the trials that the newest submission has selected are finished."""
    states = {row.path.name: row.state for row in read_ledger(shared.path)}
    return read_stop_time(shared) is None and any(
        states[name] not in FINISHED_STATES
        for record in read_submissions(shared.path, limit=1)
        for name, trial in record.trials.items()
        if trial.is_selected and name in states
    )


def has_queued_jobs(shared: SharedFolder) -> bool:
    """Whether a job will follow the next submission. False without Slurm, as in a copy of the runs folder.

    A user's own script counts only while it waits. If it runs, it may be past minrl's command. Raises `SlurmBusyError`.
    """
    try:
        return any(job.is_waiting or is_queued_by_minrl(job, shared.path) for job in list_sweep_jobs(shared))
    except SlurmBusyError:
        raise
    except SlurmError:
        return False


def is_queued_by_minrl(job: QueuedJob, sweep_dir: Path) -> bool:
    """Only such jobs are cancelled. A user's own script may do other work, too."""
    return Path(job.script).parent == sweep_dir.resolve() / SCRIPTS_DIR


def describe_slurm_jobs(jobs: Sequence[QueuedJob]) -> Iterator[str]:
    """A line for the jobs on each node, and for those that wait for the same reason."""
    labels: dict[str, list[str]] = {}
    for job in sorted(jobs, key=lambda job: (job.is_waiting, len(job.label), job.label)):
        state = f"waiting ({job.reason})" if job.is_waiting else f"{job.state.lower()} on {job.nodes}"
        if job.user_id != os.getuid():
            state += f", submitted by {job.user_name}"
        labels.setdefault(state, []).append(job.label)
    for state, names in labels.items():
        noun = "job" if len(names) == 1 else "jobs"
        yield escape_unprintable(f"Slurm {noun} {join_truncated(names, MAX_LISTED_JOBS, ', ')}: {state}")


def mark_job_ending(shared: SharedFolder, attempt: JobAttempt) -> None:
    """Shows the next submission that it needs another job in place of this one."""
    with suppress(OSError):  # that submission then queues one job too few, and `status` shows it
        shared.create(f"{ENDING_DIR}/{attempt.name}/job.json", asdict(attempt))


def mark_gpus_filled(shared: SharedFolder, attempt: JobAttempt) -> None:
    """Shows the job's main process that another start may get other GPUs."""
    shared.create(f"{FILLED_DIR}/{attempt.name}/job.json", asdict(attempt))


def count_filled_attempts(shared: SharedFolder, attempt: JobAttempt) -> int:
    """How many attempts of the job in a row, up to this one, had filled GPUs."""
    marked, count = shared.list_subfolders(FILLED_DIR), 0
    while replace(attempt, restarts=attempt.restarts - count).name in marked:
        count += 1
    return count


def cancel_waiting_jobs(jobs: Sequence[QueuedJob], sweep_dir: Path) -> int:
    """Cancels those that minrl has queued for this user, and returns their number. Raises `SlurmError`."""
    own = [job for job in jobs if job.user_id == os.getuid() and is_queued_by_minrl(job, sweep_dir)]
    labels = [job.label for job in own if job.is_waiting]
    if labels:
        repeat_while_busy(lambda: run_slurm_command(["scancel", *labels]))
    return len(labels)


def list_job_scripts(sweep_dir: Path) -> list[Path]:
    return list((sweep_dir / SCRIPTS_DIR).glob("[!.]*.sh"))


# --- a stop that lasts ------------------------------------------------------------------------------------------------


def record_stop(shared: SharedFolder) -> None:
    """Keeps jobs that start later from training, until the sweep has a newer submission.

    On a full disk, the size of `SUBMIT_LOCK_FILE` names the submission instead, and its time is that of the stop.
    """
    try:
        (shared.path / STOP_RECORD).parent.mkdir(parents=True, exist_ok=True)
        shared.write(STOP_RECORD, StopRecord(submission=read_submission_name(shared), at=time.time()))
    except OSError as error:
        if not is_lack_of_space(error):
            raise
        with suppress(FileNotFoundError):  # it was submitted through object storage, from another machine
            os.truncate(shared.path / SUBMIT_LOCK_FILE, parse_submission_number(read_submission_name(shared)))
            os.utime(shared.path / SUBMIT_LOCK_FILE)


def read_stop_time(shared: SharedFolder) -> float | None:
    """When the user stopped the newest submission; None if no stop is in force."""
    with suppress(FileNotFoundError):
        status = (shared.path / SUBMIT_LOCK_FILE).stat()
        if status.st_size and status.st_size == parse_submission_number(read_submission_name(shared)):
            return status.st_mtime
    record = cast(StopRecord | None, _read_record(shared, STOP_RECORD))
    return float(record["at"]) if record and record["submission"] == read_submission_name(shared) else None


def read_submission_name(shared: SharedFolder) -> str | None:
    """The name of the newest submission."""
    return (read_plan(shared.path) or EMPTY_PLAN).get("submission")


def _read_record(shared: SharedFolder, name: str) -> dict[str, Any] | None:
    try:
        return shared.read(name)
    except FileNotFoundError:
        return None
