"""Decides whether a command in a user's own job script submits its sweep file, or only follows the sweep.

A job may start hours after `sbatch`, and again after each requeue. So one `sbatch` submits at most once, and only what
the user had written by then. The scripts of `minrl submit` need no such rule: they have ``--follow``.
"""

import os
from contextlib import suppress
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

from minrl.core.errors import ConfigError
from minrl.core.slurm import JOB_PATIENCE_S, QueuedJob, find_current_job, repeat_while_busy
from minrl.records.submissions import SubmissionRecord, read_submissions
from minrl.sweeps.file.spec import LABEL_PATTERN, find_sweep_file, load_spec
from minrl.sweeps.planning.ledger import list_sweep_names
from minrl.sweeps.planning.submitted_sweep import is_submission_of_file
from minrl.sweeps.storage.interface import SHARED_DISK, Storage
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.sweeps.storage.slurm_jobs import JobCommand, find_submitting_attempt, list_submitting_arrays, read_stop_time


class JobRole(StrEnum):
    """resumes: it submits the last submission again, which ends a stop."""

    submits = "submits"
    resumes = "resumes"
    follows = "follows"


@dataclass(frozen=True)
class RoleChoice:
    """sweep: the one that it resumes or follows. reason: for the job's log."""

    role: JobRole
    sweep: str = ""
    reason: str = ""


def choose_job_role(command: JobCommand, file: str, runs_dir: Path, storage: Storage, changes_plan: bool) -> RoleChoice:
    """changes_plan: whether the command has options such as ``--add-seeds``, which only a submission can apply."""
    shared = find_job_sweep(file, runs_dir, storage, command)
    record = None if shared is None else next(iter(read_submissions(shared.path, limit=1)), None)
    if shared is None or record is None:
        return RoleChoice(JobRole.submits)
    attempt, name = command.attempt, shared.path.name
    submitter = find_submitting_attempt(shared, command)
    if submitter == attempt:  # the script repeats its command, or a notebook runs in the job
        return RoleChoice(JobRole.submits)
    if submitter is not None:
        return RoleChoice(JobRole.follows, name, f"job {submitter.job_id} has already submitted {file}")
    # A requeue resets the job's times.
    job = None if attempt.restarts else repeat_while_busy(find_current_job, JOB_PATIENCE_S)

    def was_queued_before(moment: float) -> bool:
        if job is None or job.queued_at is None:
            return bool(attempt.restarts) or attempt.array_id in list_submitting_arrays(shared)
        return job.queued_at < int(moment)  # Slurm counts whole seconds

    if (stopped_at := read_stop_time(shared)) is not None and was_queued_before(stopped_at):
        return RoleChoice(JobRole.follows, name, "this job was queued before the sweep was stopped")
    if changes_plan:
        return RoleChoice(JobRole.submits)
    if was_queued_before(record.plan["submitted_at"]):
        return RoleChoice(JobRole.follows, name, f"this job was queued before submission {record.number}")
    if job is not None and (edited := _find_edit_while_waiting(record, job)):
        return RoleChoice(JobRole.resumes, name, f"{edited} was edited while this job waited, and is not submitted")
    return RoleChoice(JobRole.submits)


def find_job_sweep(
    file: str, runs_dir: Path, storage: Storage = SHARED_DISK, command: JobCommand | None = None
) -> SharedFolder | None:
    """The existing sweep that a job's FILE means, even if the file is half edited by now."""
    sweeps = [SharedFolder(runs_dir / name) for name in list_sweep_names(runs_dir)]
    names = [shared.path.name for shared in sweeps if command and find_submitting_attempt(shared, command)]
    try:
        names.append(load_spec(find_sweep_file(file)).name)
    except ConfigError:
        records = (record for shared in sweeps for record in read_submissions(shared.path, limit=1))
        names += [record.plan["name"] for record in records if is_submission_of_file(record, file)]
        names += [file] if LABEL_PATTERN.fullmatch(file) else []
    for name in names[:1]:
        with suppress(ConfigError):  # there is no such sweep yet
            return storage.open_existing_sweep(name, runs_dir)
    return None


def _find_edit_while_waiting(record: SubmissionRecord, job: QueuedJob) -> str | None:
    """A file of the sweep that has changed between `sbatch` and the job's start. Later changes are the job's own."""
    if job.queued_at is None or job.started_at is None:
        return None
    names = {Path(record.plan["file"]).name, *(name for trial in record.trials.values() for name in trial.code)}
    for name in sorted(names):
        with suppress(OSError):
            if job.queued_at < int(os.stat(Path(record.folder, name)).st_mtime) < job.started_at:
                return name
    return None
