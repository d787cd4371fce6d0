"""The `Runner`: all that differs between the ways to start.

`sweeps.run.submit` calls its methods from top to bottom.

| Command                       | Runner                                 | Who runs the jobs                   |
|-------------------------------|----------------------------------------|-------------------------------------|
| `sweep`, `reevaluate`, `tune` | `ray_tune.runner.RayTuneRunner`        | Ray Tune, here or on a Ray cluster  |
| `work`                        | `running.workers.runner.WorkerRunner`  | this process, next to other workers |
| `submit --slurm`              | `slurm.runner.SlurmRunner`             | Slurm's jobs, with one of the above |
| `train`                       | `running.own_process.OwnProcessRunner` | this process                        |
| `sweep --dry-run`             | `minrl.api.dry_run.DryRunner`          | nobody                              |
"""

from abc import ABC, abstractmethod
from contextlib import AbstractContextManager, ExitStack

from rich.console import Console

from minrl.records.submissions import SubmissionRecord
from minrl.sweeps.running.options import RunOptions
from minrl.sweeps.running.plan_report import PlanReport, print_plan
from minrl.sweeps.running.planned_sweep import PlannedSweep
from minrl.sweeps.running.submission import Submission
from minrl.sweeps.running.submitting import Turn
from minrl.sweeps.running.sweep_checks import check_machine
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.sweeps.storage.stopping import StopRequest


class Runner(ABC):
    """Runs the jobs of one submission. It decides neither which trials there are, nor which of them are kept.

    Attributes:
        is_dry_run: Whether `submit` ends before the record, with `print_forecast`.
        options: Those of the submission, from `accept` on.
        shared: The sweep's folder, from `accept` on.
        stop: Set by `start` if the runner handles signals.
    """

    is_dry_run = False
    options: RunOptions
    shared: SharedFolder
    stop: StopRequest | None = None

    def __init__(self, console: Console) -> None:
        self.console = console

    def accept(self, submission: Submission) -> Submission:
        """Returns the submission with the options that say where this runner's trials will run."""
        self.options = submission.options
        self.shared = self.options.storage.open_folder(submission.sweep_dir)
        return submission

    def fetch_sweep(self) -> bool:
        """Gets what other machines have stored of the sweep. Returns whether its folder may have changed."""
        return False

    def check_machines(self, sweep: PlannedSweep) -> None:
        """Raises `ConfigError` if the machines that will train could not. Otherwise prints warnings."""
        check_machine(sweep, self.options, self.console)

    def print_plan(self, sweep: PlannedSweep, report: PlanReport) -> None:
        print_plan(sweep, report, self.console)

    def print_forecast(self, sweep: PlannedSweep) -> None:  # noqa: B027
        """In a dry run: prints what running the trials would take."""

    def start(self, sweep: PlannedSweep, held: ExitStack) -> None:  # noqa: B027
        """Adds to `held` what the jobs need, such as Ray and locks. If that fails, nothing is recorded."""

    @abstractmethod
    def take_turn(self, sweep: PlannedSweep) -> AbstractContextManager[Turn]:
        """Keeps other submissions waiting within the block, in which this one is recorded."""

    @abstractmethod
    def run(self, sweep: PlannedSweep, record: SubmissionRecord) -> int:
        """Runs the jobs, or leaves them to others. Returns the command's exit code."""

    @property
    def stop_exit_code(self) -> int:
        """The command's exit code if a signal has ended `submit` early."""
        return (self.stop and self.stop.exit_code) or 0
