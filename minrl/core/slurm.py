"""Calls Slurm's commands, and reads which job this process belongs to."""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from minrl.core.errors import MachineError

COMMAND_TIMEOUT_S = 120.0
# The command comes last, because it may contain the separator.
_QUEUE_FIELDS = (
    "JobArrayID",
    "JobID",
    "ArrayJobID",
    "RestartCnt",
    "UserID",
    "UserName",
    "State",
    "NodeList",
    "Reason",
    "SubmitTime",
    "StartTime",
    "TimeLeft",
    "PreemptTime",
    "Command",
)
_DURATION_PATTERN = re.compile(r"(?:(\d+)-)?(\d+)(?::(\d+))?(?::(\d+))?")


class SlurmError(MachineError):
    """A command of Slurm is missing, has failed, or does not answer."""


@dataclass(frozen=True)
class JobAttempt:
    """One start of a job.

    array_id: the same for all jobs of one `sbatch`. restarts: how often the job was requeued before.
    """

    job_id: str
    array_id: str
    restarts: int

    @property
    def name(self) -> str:
        return f"{self.job_id}.{self.restarts}"


@dataclass(frozen=True)
class QueuedJob:
    """A job that waits or runs. Times are in seconds since the epoch.

    label: as `squeue` shows it, such as ``4711_3``. seconds_left: None without a time limit.
    """

    label: str
    attempt: JobAttempt
    user_id: int
    user_name: str
    state: str
    nodes: str
    reason: str
    queued_at: float | None
    started_at: float | None
    seconds_left: float | None
    is_preempted: bool
    script: str

    @property
    def is_waiting(self) -> bool:
        return self.state in ("PENDING", "REQUEUED", "REQUEUE_HOLD")


def read_current_attempt() -> JobAttempt | None:
    """None outside a Slurm job."""
    job_id = os.environ.get("SLURM_JOB_ID", "")
    if not job_id.isdigit():
        return None
    array_id = os.environ.get("SLURM_ARRAY_JOB_ID") or job_id
    return JobAttempt(job_id, array_id, int(os.environ.get("SLURM_RESTART_COUNT") or 0))


def run_slurm_command(arguments: Sequence[str], environment: Mapping[str, str] | None = None) -> str:
    """Returns the command's output. Raises `SlurmError` with its message."""
    try:
        result = subprocess.run(
            arguments,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="surrogateescape",
            env=environment,
            timeout=COMMAND_TIMEOUT_S,
        )
    except FileNotFoundError:
        raise SlurmError(f"{arguments[0]} not found: run this on a login node of a Slurm cluster") from None
    except subprocess.TimeoutExpired:
        raise SlurmError(f"{arguments[0]} did not answer within {COMMAND_TIMEOUT_S:g} s: try again later") from None
    if result.returncode:
        message = "; ".join(filter(None, map(str.strip, result.stderr.splitlines())))
        raise SlurmError(message or f"{arguments[0]} exited with {result.returncode}")
    return result.stdout


def list_queued_jobs(selection: str) -> list[QueuedJob]:
    """The jobs that an option of `squeue` selects, such as ``--user=1000``. Raises `SlurmError`."""
    # A user's variables for `squeue` could hide jobs.
    environment = {name: value for name, value in os.environ.items() if not name.startswith("SQUEUE_")}
    fields = ",".join(f"{field}:|" for field in _QUEUE_FIELDS)
    command = ["squeue", "--noheader", "--all", "--array", selection, f"--Format={fields}"]
    output = run_slurm_command(command, {**environment, "SLURM_TIME_FORMAT": "%s"})
    rows = (line.removesuffix("|").split("|", len(_QUEUE_FIELDS) - 1) for line in output.splitlines())
    return [_parse_job(dict(zip(_QUEUE_FIELDS, row, strict=True))) for row in rows if len(row) == len(_QUEUE_FIELDS)]


def find_queued_job(attempt: JobAttempt) -> QueuedJob | None:
    """None if Slurm cannot be asked, as in a container, or if the job has been requeued since."""
    try:
        return next((job for job in list_queued_jobs(f"--jobs={attempt.job_id}") if job.attempt == attempt), None)
    except SlurmError:
        return None


def _parse_job(values: Mapping[str, str]) -> QueuedJob:
    queued_at, started_at = (
        float(values[name]) if values[name].isdigit() else None for name in ("SubmitTime", "StartTime")
    )
    return QueuedJob(
        label=values["JobArrayID"],
        attempt=JobAttempt(values["JobID"], values["ArrayJobID"], int(values["RestartCnt"])),
        user_id=int(values["UserID"]),
        user_name=values["UserName"],
        state=values["State"],
        nodes=values["NodeList"],
        reason=values["Reason"],
        queued_at=queued_at,
        started_at=started_at,
        seconds_left=0.0 if values["TimeLeft"] == "INVALID" else parse_slurm_duration(values["TimeLeft"]),
        is_preempted=values["PreemptTime"].isdigit(),
        script=values["Command"],
    )


def parse_slurm_duration(text: str) -> float | None:
    """Seconds of ``MIN``, ``MIN:SEC``, ``H:MIN:SEC`` or ``DAYS-H[:MIN[:SEC]]``. None for other text, as UNLIMITED."""
    match = _DURATION_PATTERN.fullmatch(text)
    if match is None:
        return None
    days, first, second, third = (float(part or 0) for part in match.groups())
    if match[1] is None and match[4] is None:
        return 60 * first + second
    return 86400 * days + 3600 * first + 60 * second + third
