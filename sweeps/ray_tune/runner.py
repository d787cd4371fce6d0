"""The runner of `minrl sweep`: Ray Tune's *driver*, on this machine or on a Ray cluster."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial

from minrl.records.submissions import SubmissionRecord
from minrl.sweeps.planning.ledger import read_ledger
from minrl.sweeps.progress.conclusion import mark_failed_if_error
from minrl.sweeps.progress.logs import SweepLog
from minrl.sweeps.ray_tune.scheduling import JobSchedule
from minrl.sweeps.ray_tune.starting import check_nodes, handle_stop, start_ray_and_check_mlflow, starts_ray_early
from minrl.sweeps.running.activity import leave_to_runners
from minrl.sweeps.running.display import announce_start, open_sweep_log, show_progress
from minrl.sweeps.running.driver_mirror import copy_trials_to_mlflow, update_mlflow_sweep_run
from minrl.sweeps.running.ending import finish_sweep
from minrl.sweeps.running.following import mark_if_slurm_has_jobs
from minrl.sweeps.running.locks import is_sweep_running, lock_sweep, take_turn, wait_for_sweep_lock
from minrl.sweeps.running.planned_sweep import PlannedSweep
from minrl.sweeps.running.queue import JobQueue
from minrl.sweeps.running.repair.leftovers import wait_for_orphaned_trials
from minrl.sweeps.running.runner import Runner
from minrl.sweeps.running.submission import Submission
from minrl.sweeps.running.submitting import Turn
from minrl.sweeps.running.tracking import open_tracking
from minrl.sweeps.storage.bases import BaseModelError, BaseModelTraining
from minrl.sweeps.storage.stopping import StopRequest


class RayTuneRunner(Runner):
    """Drives the sweep. If it has runners already, they follow the submission, and this one starts no Ray."""

    stop: StopRequest
    _held: ExitStack  # Ray and the driver's lock
    _bases: BaseModelTraining
    _is_driver = True

    def accept(self, submission: Submission) -> Submission:
        options = mark_if_slurm_has_jobs(submission.options, submission.sweep_dir, self.console)
        return super().accept(submission.with_options(by_slurm=options.by_slurm))

    def fetch_sweep(self) -> bool:
        with self.console.status("reading the sweep"):
            return self.shared.fetch_for_driver(is_sweep_running)

    def check_machines(self, sweep: PlannedSweep) -> None:
        super().check_machines(sweep)
        check_nodes(sweep, self.options, self.console)

    def start(self, sweep: PlannedSweep, held: ExitStack) -> None:
        options, shared, console = self.options, self.shared, self.console
        self.stop = held.enter_context(handle_stop(sweep, options, console))
        self._held = held.enter_context(ExitStack())
        self._bases = self._held.enter_context(BaseModelTraining(sweep.bases_dir))
        if options.follows:
            wait_for_sweep_lock(partial(lock_sweep, shared.path, is_driver=True), shared, self._held, console)
            self._held.enter_context(self.stop.fresh_stop_file())
            wait_for_orphaned_trials(partial(read_ledger, shared.path), console)
        else:
            if starts_ray_early(sweep, options):
                self._bases.preload(sweep.to_train)
            self._held.enter_context(start_ray_and_check_mlflow(sweep, options, shared, self.stop, console))

    @contextmanager
    def take_turn(self, sweep: PlannedSweep) -> Iterator[Turn]:
        with take_turn(self.shared, self.stop, self._held, self.console, self.options.by_slurm) as self._is_driver:
            if self._is_driver:
                wait_for_orphaned_trials(sweep.read_rows, self.console)
            has_all_files = self._is_driver or self.options.storage.shares_runs_dir
            yield Turn(has_runners=not self._is_driver, prepares_folders=has_all_files)

    def run(self, sweep: PlannedSweep, record: SubmissionRecord) -> int:
        """Runs the trials of this submission and of later ones. Then stores and prints the results."""
        shared, console = self.shared, self.console
        if not self._is_driver:
            self._held.close()
            return leave_to_runners(sweep, self.options, record, shared, console)
        options, tracking = open_tracking(self.options, sweep.sweep_dir, record.plan, console)
        queue = JobQueue(sweep, options, record, shared, tracking, self.stop, console)
        with open_sweep_log(queue, shared, console) as log:
            with update_mlflow_sweep_run(queue), shared.share_as_driver():
                if options.follows:  # its record may not be the newest
                    queue.follow()
                errors = self._run_with_tune(queue, log)
            rows = [mark_failed_if_error(row, errors.get(row.path.name)) for row in queue.read_rows()]
            return finish_sweep(queue, rows, console)

    def _run_with_tune(self, queue: JobQueue, log: SweepLog | None) -> dict[str, str]:
        """Runs each job as a trial of Ray Tune. Returns Tune's errors by trial folder.

        A *base model*, from which trials start, is trained first if the sweep asks for one. The schedule chooses which
        job starts next, and on which GPUs. Tune starts its process, and restarts it if it dies.
        """
        if not (to_run := queue.list_trials_or_close()):
            return {}
        progress = announce_start(queue, to_run, self.console, log)
        from minrl.sweeps.ray_tune.tuner import run_jobs  # only here, because a finished sweep needs no Ray

        with (
            self._bases as bases,  # their processes end with the trials, and not with the summary
            show_progress(queue, progress, bases, self.console, log) as refresh_progress,
            copy_trials_to_mlflow(queue) as refresh_mlflow,
        ):
            schedule = JobSchedule(queue, bases, self.shared, self.console)

            def on_tick() -> None:
                schedule.follow()  # takes a newer submission, and stops the trials that it has removed
                refresh_mlflow()
                try:
                    refresh_progress()  # it polls the training of base models
                except BaseModelError as error:
                    schedule.restart_after_base_error(error)

            run_jobs(schedule, on_tick)
        queue.follow()  # for the summary, if a submission came just before a stop
        return schedule.errors
