"""Calls Slurm's commands, and reads which job this process belongs to."""

import os
import re
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from minrl.core.errors import MachineError

COMMAND_TIMEOUT_S = 120.0
RETRY_INTERVAL_S = 2.0
JOB_PATIENCE_S = 3600.0  # with a controller that does not answer. Slurm can start no other job meanwhile
USER_PATIENCE_S = 30.0
# Slurm's errors if its controller is busy, restarts, or hands over to its backup.
_BUSY_PATTERN = re.compile(
    r"timed out|unable to contact|connection (refused|reset|failure)|communication|zero bytes|temporarily|try again"
    r"|standby mode|transport endpoint|message (send|receive) failure|unexpected (missing socket|message)",
    re.IGNORECASE,
)
# These variables override a script's lines, and would end a sweep at its first time limit, or change its jobs.
IGNORED_SBATCH_VARIABLES = ("SBATCH_NO_REQUEUE", "SBATCH_SIGNAL", "SBATCH_OPEN_MODE", "SBATCH_ARRAY_INX", "SBATCH_WAIT")
# The first two hide jobs. A job that is submitted from another one would inherit the others, and take its identity.
_HIDDEN_PREFIXES = ("SQUEUE_", "SCANCEL_", "SLURM_ARRAY_", "SLURM_RESTART_COUNT")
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


class SlurmBusyError(SlurmError):
    """The controller has not answered. That is no rejection, and the request may still take effect."""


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


def read_current_label() -> str:
    """How this job must name itself to Slurm. One job of an array has the array's id, which means all of its jobs."""
    array_id, task = os.environ.get("SLURM_ARRAY_JOB_ID"), os.environ.get("SLURM_ARRAY_TASK_ID")
    return f"{array_id}_{task}" if array_id and task else os.environ["SLURM_JOB_ID"]


def run_slurm_command(arguments: Sequence[str], variables: Mapping[str, str] | None = None) -> str:
    """Returns the command's output. Raises `SlurmError` with its message. variables: further ones."""
    inherited = {
        name: value
        for name, value in os.environ.items()
        if name not in IGNORED_SBATCH_VARIABLES and not name.startswith(_HIDDEN_PREFIXES)
    }
    try:
        result = subprocess.run(
            arguments,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="surrogateescape",
            env={**inherited, **(variables or {})},
            timeout=COMMAND_TIMEOUT_S,
        )
    except FileNotFoundError:
        raise SlurmError(f"{arguments[0]} not found: run this on a login node of a Slurm cluster") from None
    except subprocess.TimeoutExpired:
        message = f"{arguments[0]} did not answer within {COMMAND_TIMEOUT_S:g} s: try again later"
        raise SlurmBusyError(message) from None
    if result.returncode:
        message = "; ".join(filter(None, map(str.strip, result.stderr.splitlines())))
        is_busy = result.returncode < 0 or _BUSY_PATTERN.search(message)  # a signal to the job may end the command
        message = message or f"{arguments[0]} exited with {result.returncode}"
        if is_busy:
            raise SlurmBusyError(message)
        raise SlurmError(message)
    return result.stdout


def repeat_while_busy[T](call: Callable[[], T], patience_s: float = USER_PATIENCE_S) -> T:
    """Repeats a call after a `SlurmBusyError`, for so long. It must do no harm if it takes effect twice."""
    deadline = time.monotonic() + patience_s
    while True:
        try:
            return call()
        except SlurmBusyError:
            if time.monotonic() >= deadline:
                raise
        time.sleep(RETRY_INTERVAL_S)


def list_queued_jobs(selection: str) -> list[QueuedJob]:
    """The jobs that an option of `squeue` selects, such as ``--user=1000``. Raises `SlurmError`."""
    fields = ",".join(f"{field}:|" for field in _QUEUE_FIELDS)
    command = ["squeue", "--noheader", "--all", "--array", selection, f"--Format={fields}"]
    output = run_slurm_command(command, {"SLURM_TIME_FORMAT": "%s"})
    rows = (line.removesuffix("|").split("|", len(_QUEUE_FIELDS) - 1) for line in output.splitlines())
    return [_parse_job(dict(zip(_QUEUE_FIELDS, row, strict=True))) for row in rows if len(row) == len(_QUEUE_FIELDS)]


def find_current_job() -> QueuedJob | None:
    """This process's job. None if it has been requeued since, or if there is no `squeue`, as in a container.

    Raises `SlurmBusyError`.
    """
    attempt = read_current_attempt()
    try:
        return next((job for job in list_queued_jobs(f"--jobs={read_current_label()}") if job.attempt == attempt), None)
    except SlurmBusyError:
        raise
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
