"""Where and how a sweep's trials run. None of this changes which trials it has."""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from minrl.sweeps.running.mlflow_run import PageWriter
from minrl.sweeps.storage.interface import SHARED_DISK, Storage
from minrl.sweeps.storage.slurm_jobs import JobCommand


@dataclass(frozen=True, kw_only=True)
class RunOptions:
    """The options of a runner, and of the command that submits to it.

    Attributes:
        uri: That of the MLflow store; None for a sweep without MLflow.
        address: That of a Ray cluster.
        concurrency: The user's limit on concurrent trials, in place of the sweep file's.
        notify: A web address or a command (`sweeps.progress.notifications`).
        storage: Where the runs folder is kept.
        is_worker: This process is `minrl work`.
        follows: This process submits nothing, and runs the newest submission.
        by_slurm: Slurm's jobs run the trials.
        job_command: Set if a user's own job script runs this command.
        waits: Whether to wait for the end of the sweep if another process runs it.
        on_start: Gets the sweep's log once the checks have passed, and this process runs the trials.
        write_pages: For the sweep's run in MLflow.
    """

    uri: str | None = None
    address: str | None = None
    concurrency: int | None = None
    notify: str | None = None
    storage: Storage = SHARED_DISK
    is_worker: bool = False
    follows: bool = False
    by_slurm: bool = False
    job_command: JobCommand | None = None
    waits: bool = True
    on_start: Callable[[Path], None] | None = None
    write_pages: PageWriter | None = None

    @property
    def is_job(self) -> bool:
        """Whether a scheduler has started this process, so that no user is there to repeat the command."""
        return self.follows or self.job_command is not None

    @property
    def trains_elsewhere(self) -> bool:
        """Whether the trials run on a cluster's nodes, so that this machine's GPUs and memory do not count."""
        return self.address is not None or self.by_slurm
