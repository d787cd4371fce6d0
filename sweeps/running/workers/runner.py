"""The runner of `minrl work`: one of several workers, which have only the sweep's folder in common."""

import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial

from minrl.core.nonfatal import open_display
from minrl.records.submissions import SubmissionRecord
from minrl.sweeps.planning.ledger import FINISHED_STATES, select_needed_rows
from minrl.sweeps.progress.logs import SWEEP_LOG, SweepLog, save_output
from minrl.sweeps.running.central_mirror import lock_sqlite_store
from minrl.sweeps.running.ending import finish_sweep
from minrl.sweeps.running.locks import is_sweep_running, lock_submissions, lock_sweep_shared, wait_for_sweep_lock
from minrl.sweeps.running.mlflow_run import finish_mlflow_sweep_run, send_ended_trials
from minrl.sweeps.running.planned_sweep import PlannedSweep
from minrl.sweeps.running.queue import JobQueue
from minrl.sweeps.running.repair.leftovers import clean_up_after_trials, repair_finished_trials
from minrl.sweeps.running.runner import Runner
from minrl.sweeps.running.submission import Submission
from minrl.sweeps.running.submitting import Turn
from minrl.sweeps.running.sweep_checks import check_machine
from minrl.sweeps.running.tracking import check_mlflow_store, open_tracking
from minrl.sweeps.running.workers.worker import SweepWorker
from minrl.sweeps.storage.presence import WorkerPresence, list_live_workers
from minrl.sweeps.storage.slurm_jobs import find_submitting_attempt, read_stop_time
from minrl.sweeps.storage.stopping import StopRequest, add_stop_line


class WorkerRunner(Runner):
    """Trains free trials, one after another, until none is left."""

    _log: SweepLog | None = None

    def accept(self, submission: Submission) -> Submission:
        return super().accept(submission.with_options(is_worker=True))

    def fetch_sweep(self) -> bool:
        return self.shared.fetch_for_worker()

    def check_machines(self, sweep: PlannedSweep) -> None:
        check_machine(sweep, replace(self.options, concurrency=1), self.console)  # one trial at a time

    def start(self, sweep: PlannedSweep, held: ExitStack) -> None:
        shared, console = self.shared, self.console
        held.enter_context(self._allow_late_signal())
        if self.options.follows:
            wait_for_sweep_lock(partial(lock_sweep_shared, shared.path), shared, held, console)
        else:
            held.enter_context(lock_sweep_shared(shared.path))
        held.enter_context(shared.keep_refreshed())
        self._log = held.enter_context(open_display(SWEEP_LOG, partial(save_output, shared, console)))
        check_mlflow_store(self.options, console)

    @contextmanager
    def _allow_late_signal(self) -> Iterator[None]:
        """One that comes after the last trial only ends the block."""
        try:
            yield
        except KeyboardInterrupt:
            if self.stop is None or self.stop.exit_code is None:
                raise

    @contextmanager
    def take_turn(self, sweep: PlannedSweep) -> Iterator[Turn]:
        """A worker copies a trial's folder only once it has leased the trial, because the disk may have no locks."""
        shared, command = self.shared, self.options.job_command
        with lock_submissions(shared.path):
            repair_finished_trials(sweep.trials, sweep.read_rows(), self.console)
            has_others = bool(list_live_workers(shared) or (command and find_submitting_attempt(shared, command)))
            joins = sweep.is_finished or (has_others and read_stop_time(shared) is None)
            yield Turn(has_others, prepares_folders=False, joins=joins)

    def run(self, sweep: PlannedSweep, record: SubmissionRecord) -> int:
        shared, console, spec = self.shared, self.console, sweep.spec
        if not self.options.follows and sweep.is_finished and record in sweep.history.submissions[:1]:
            console.print(f"{spec.name}: all {len(sweep.needed_rows)} trials have ended, so nothing is left to train")
            self._finish_what_is_left(sweep, record)
            return 0
        options, tracking = open_tracking(self.options, shared.path, record.plan, console)
        with WorkerPresence(shared) as presence:
            self.stop = stop = StopRequest(presence.folder, spec.budget_s, spec.grace_s, command_exit_code=0)
            with stop.fresh_stop_file():
                if read_stop_time(shared) is not None:  # it came before this worker had a stop file
                    add_stop_line(stop.file)
                queue = JobQueue(sweep, options, record, shared, tracking, stop, console, presence.name)
                worker = SweepWorker(queue, shared, presence, console)
                stop.install()
                try:
                    worker.run(self._log.console if self._log else None)
                except KeyboardInterrupt:
                    if stop.exit_code is None:
                        raise
                    if stop.grace_over:
                        console.print(f"the step has not ended within the {spec.grace_s:g} s of grace")
        return self._finish_sweep_if_last(queue, worker.failed)

    def _finish_sweep_if_last(self, queue: JobQueue, failed: bool) -> int:
        """Concludes the sweep if this worker is the last. Returns the exit code."""
        self.shared.refresh()
        rows = queue.read_rows()
        if num_others := len(list_live_workers(self.shared)):
            num_left = sum(row.state not in FINISHED_STATES for row in rows)
            others_text = "another" if num_others == 1 else f"{num_others} others"
            left_text = f"{num_left} of {len(rows)} trials are" if num_left else "the summary is"
            self.console.print(f"this worker ends: {left_text} left to {others_text}")
            return queue.stop.exit_code or int(failed)
        with lock_sqlite_store(queue.options.uri):
            queue.send_plan_to_mlflow()  # a retired trial may have got its run only after its retirement
            return finish_sweep(queue, rows, self.console)

    def _finish_what_is_left(self, sweep: PlannedSweep, record: SubmissionRecord) -> None:
        """Does what the last worker has not done if it was killed after the last trial. It notifies nobody again."""
        if is_sweep_running(self.shared):
            return
        rows = select_needed_rows(sweep.read_rows(), sweep.search)
        clean_up_after_trials(sweep.sweep_dir, rows, time.time(), self.console)
        options, tracking = open_tracking(self.options, sweep.sweep_dir, record.plan, self.console)
        with lock_sqlite_store(options.uri):
            send_ended_trials(rows, tracking)
            finish_mlflow_sweep_run(rows, record.plan, tracking, options.write_pages)
