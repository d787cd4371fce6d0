"""The fields of the small files with which the runners of a sweep inform each other. No result depends on them."""

from dataclasses import dataclass
from typing import NotRequired, TypedDict


class WorkerProcess(TypedDict):
    """The content of .workers/<worker>/process.json."""

    host: str
    pid: int
    slurm_job: NotRequired[str]  # absent: it is in no job
    restarts: NotRequired[int]  # how often Slurm has started that job again
    lock: NotRequired[str]  # the file that it holds while it lives. Absent: the one next to this record


@dataclass(frozen=True)
class TrialLease:
    """The content of a lease.json in .leases: a trial that a worker has, or had.

    worker: None after the worker has returned the trial.
    step: the trial's step at that time.
    died: how often in a row a process has died with the trial, without any progress.
    """

    trial: str
    number: int
    worker: str | None
    step: int
    died: int = 0


class StopRecord(TypedDict):
    """The user has stopped a submission, so its Slurm jobs that start later do not train."""

    submission: str | None  # its name; None for a sweep of a release that recorded no submissions
    at: float  # in seconds since the epoch


class StalledAttempts(TypedDict):
    """What the attempts of a Slurm job have achieved, which decides whether it is requeued."""

    steps: dict[str, int]  # the highest step of each trial
    stalled: int  # the number of attempts in a row that have raised none


class ProgressTiming(TypedDict, total=False):
    """The content of .progress.json, from which other processes estimate the remaining time. Absent: unknown."""

    at_a_time: int | None  # how many trials run at once
    since: float  # when the runner began, in seconds since the epoch
    expected: float | None  # the planned duration, in seconds
    done_before: float | None  # the fraction of the sweep that was done by then
