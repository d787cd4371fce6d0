"""Trains one trial of a sweep after another, as one of several workers.

They have only the sweep's folder in common.
"""

import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial

from rich.console import Console

from minrl.core.errors import MachineError
from minrl.core.nonfatal import warn_on_error
from minrl.records.runners import TrialLease
from minrl.sweeps.planning.ledger import FINISHED_STATES, TrialRow, TrialState
from minrl.sweeps.planning.trials import (
    PlannedTrial,
    collect_base_model_configs,
)
from minrl.sweeps.progress.notifications import notify_of_failure
from minrl.sweeps.progress.views import NonfatalView, SweepProgress, open_nonfatal_view
from minrl.sweeps.running.central_mirror import lock_sqlite_store, mirror_trials_to_mlflow
from minrl.sweeps.running.mlflow_run import send_ended_trials
from minrl.sweeps.running.queue import JobQueue
from minrl.sweeps.running.workers.dead_trials import record_process_death, record_trial_failure
from minrl.sweeps.running.workers.leases import LeaseManager, TrialAvailability
from minrl.sweeps.running.workers.process import TrialProcess, TrialProcessResult
from minrl.sweeps.storage.bases import BaseModelError, BaseModelTraining
from minrl.sweeps.storage.presence import WorkerPresence, list_live_workers
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.sweeps.storage.trial_reuse import copy_reusable_trials
from minrl.trainer.trial.display.progress import PROGRESS_DISPLAY

POLL_S = 0.5
RETRY_INTERVAL_S = 3.0  # between looks at trials whose workers may be gone
STOPPING_MESSAGE = "stopping: the trial finishes its step and writes a checkpoint"
DISCONNECTED_MESSAGE = "stopped, because the storage does not answer: other workers may take the trial soon"
SET_ASIDE_MESSAGE = "this worker is set aside, so it takes no further trial"
EVICTED_MESSAGE = "other workers have taken this worker's trial, because it was silent for minutes: start it again"


class SweepWorker:
    """Leases the free trials of a sweep, and trains one after another."""

    def __init__(self, queue: JobQueue, shared: SharedFolder, presence: WorkerPresence, console: Console) -> None:
        self._failed: set[str] = set()  # the trials that have failed here for good
        self._is_set_aside = False
        self._queue, self._sweep, self._options = queue, queue.sweep, queue.options
        self._presence = presence
        self._warnings: set[str] = set()
        self._shared = shared
        self._stop, self._console = queue.stop, console
        self._leases = LeaseManager(shared, presence.name, queue.read_rows())
        self._progress = SweepProgress(
            queue.glance_at_rows, shared.path.name, queue.record.plan["of"], since=time.time()
        )
        if list_live_workers(shared) == [presence.name]:
            with warn_on_error(PROGRESS_DISPLAY):
                self._progress.save_timing(shared.path)

    @property
    def failed(self) -> bool:
        """Whether this worker is set aside, or a trial that the sweep still needs has failed here."""
        return self._is_set_aside or not self._failed.isdisjoint(self._queue.jobs)

    def run(self, log: Console | None) -> None:
        """Trains trials until others train all that are left, or until this worker is to stop."""
        with TrialProcess() as process, open_nonfatal_view(self._console, self._progress, log=log) as view:
            while not self._should_stop():
                outcome = self._train_next(process, view)
                if outcome is TrialAvailability.over:
                    if self._queue.close_unless_resubmitted():
                        return
                    self._on_submission()
                if outcome is TrialAvailability.unclear:
                    view.refresh(self._queue.waiting_for or "waiting for trials whose workers may be gone or broken")
                    time.sleep(RETRY_INTERVAL_S)

    def _should_stop(self) -> bool:
        """Takes a newer submission. Returns whether a signal, the budget or `minrl stop` ends this worker."""
        if self._queue.follow():
            self._on_submission()
        return self._stop.is_requested()

    def _on_submission(self) -> None:
        self._leases.allow_retries(self._queue.read_rows())
        self._queue.reset_failures()
        with lock_sqlite_store(self._options.uri):
            self._queue.send_plan_to_mlflow()

    def _train_next(self, process: TrialProcess, view: NonfatalView) -> TrialAvailability:
        """Trains the first free trial. Otherwise returns `unclear` if one may become free soon, or else `over`."""
        # Leases come first: if a trial can then be taken, nobody has trained it since, and its row is up to date.
        newest = self._leases.read_newest()
        queue = self._queue
        self._shared.refresh()
        rows = {row.path.name: row for row in queue.read_rows(list(queue.jobs))}
        queue.starts.refresh()
        queue.report_set_aside()
        availabilities, is_set_aside = self._check_availabilities(rows.values(), newest)
        free = [name for name, availability in availabilities.items() if availability is TrialAvailability.free]
        for job in queue.start_jobs(free):
            if self._lease_and_train(rows[job.path.name], newest.get(job.path.name), process, view):
                return TrialAvailability.free
        if free or TrialAvailability.unclear in availabilities.values():
            return TrialAvailability.unclear
        if is_set_aside:
            self._console.print(SET_ASIDE_MESSAGE)
            self._is_set_aside = True
        return TrialAvailability.over

    def _check_availabilities(
        self, rows: Iterable[TrialRow], leases: Mapping[str, TrialLease]
    ) -> tuple[dict[str, TrialAvailability], bool]:
        """For each trial that this worker could run. Also whether it leaves one, because it is set aside for good."""
        queue = self._queue
        set_aside = queue.starts.history.find_set_aside()
        availabilities, is_set_aside = {}, False
        for row in rows:
            name = row.path.name
            if row.state not in FINISHED_STATES and not self._check_gpu_count(name):
                continue
            availability = self._check_availability(row, leases.get(name))
            slots = queue.list_job_slots(name) if set_aside and availability is not TrialAvailability.over else []
            if slots and all(slot in set_aside for slot in slots):
                if all(set_aside[slot].is_confirmed for slot in slots):
                    is_set_aside = True
                    continue
                if availability is TrialAvailability.free:  # until the failed trials have been tried elsewhere
                    availability = TrialAvailability.unclear
            availabilities[name] = availability
        return availabilities, is_set_aside

    def _check_gpu_count(self, name: str) -> bool:
        """Whether this worker has enough GPUs for a trial. Warns once if it has too few, or if its job wastes some."""
        spare = self._queue.count_spare_gpus(name)
        if spare < 0:
            warning = "trials that need more GPUs than this worker has are left to other workers"
        elif self._options.is_job and (unused := min(map(self._queue.count_spare_gpus, self._queue.jobs))) > 0:
            warning = f"a worker trains one trial at a time, so it does not need {unused} of this job's GPUs"
        else:
            return True
        if warning not in self._warnings:
            self._warnings.add(warning)
            self._console.print(f"warning: {warning}", soft_wrap=True)
        return spare >= 0

    def _check_availability(self, row: TrialRow, lease: TrialLease | None) -> TrialAvailability:
        """That of the leases, changed by the rule for trials that fail before their first step."""
        queue, name = self._queue, row.path.name
        availability = self._leases.check_availability(row, lease)
        if lease is None or row.state in FINISHED_STATES:
            return availability
        if lease.worker is None and row.state is not TrialState.running:
            if queue.can_retry(name):
                return TrialAvailability.free
            if row.state is not TrialState.failed and self._is_left_to_others(name):
                return TrialAvailability.over
        elif availability is TrialAvailability.taken and lease.worker in queue.starts.workers:
            is_suspect = queue.starts.history.is_suspect
            if all(map(is_suspect, queue.list_job_slots(name, lease.worker))):
                # It may fail there, too. Only a worker that works is worth keeping for that.
                return availability if all(map(is_suspect, queue.list_job_slots(name))) else TrialAvailability.unclear
        return availability

    def _is_left_to_others(self, name: str) -> bool:
        return any(self._queue.can_retry(name, worker) for worker in self._queue.starts.workers)

    def _record_failure(self, name: str, error: str) -> bool:
        """Returns whether this worker or another one will try the trial again."""
        self._queue.record_failure(name, error)
        return self._queue.can_retry(name) or self._is_left_to_others(name)

    def _lease_and_train(
        self, row: TrialRow, previous: TrialLease | None, process: TrialProcess, view: NonfatalView
    ) -> bool:
        """Trains a job that the queue has started. Returns False if another worker was faster."""
        queue, name = self._queue, row.path.name
        try:
            lease = self._leases.acquire(row, previous)
            if lease is None:
                return False
            if row.state is TrialState.failed and not (previous and previous.worker) and not queue.can_retry(name):
                queue.forget_failures(name)  # a new worker, or a new submission, gives it a new chance
            queue.copy_origin(name)
            [row] = queue.read_rows([name])  # it may show more now (`LeaseManager.acquire`)
            if row.state in FINISHED_STATES:
                self._send_untrained_trial(row)
                self._leases.release(lease)
            else:
                self._train_leased_trial(queue.trials[name], row, lease, process, view)
            return True
        finally:
            queue.finish(name)

    def _train_leased_trial(
        self, trial: PlannedTrial, row: TrialRow, lease: TrialLease, process: TrialProcess, view: NonfatalView
    ) -> None:
        """Trains a trial to its end. If its process dies, the trial stays leased, and the next look counts this."""
        with self._shared.edit_trial_folder(row.path):
            should_train = self._prepare_trial(trial, row, lease, view)
        if should_train:
            try:
                result = self._run_in_process(trial, process, view)
            except BaseModelError as error:
                if not error.trial or not self._record_failure(error.trial, str(error)):
                    raise
                view.print_line(f"{row.name} is tried elsewhere: {error}")
                self._leases.release(lease)
                return
            if result.again:
                view.print_line(f"{row.name}: {result.error}")
                return
            if result.error is not None:
                with self._shared.edit_trial_folder(row.path):
                    self._report_failure(trial, row, result.error)
        else:
            self._send_untrained_trial(row)
        self._leases.release(lease)
        if should_train and self._queue.central_tracking is not None:
            self._shared.refresh()
            with lock_sqlite_store(self._options.uri):
                send_ended_trials([row], self._queue.central_tracking)

    def _send_untrained_trial(self, row: TrialRow) -> None:
        """Sends a trial to MLflow that has ended without a process, such as a reused or renamed one."""
        if self._queue.tracking is not None:
            with self._shared.edit_trial_folder(row.path), lock_sqlite_store(self._options.uri):
                send_ended_trials([row], self._queue.tracking)

    def _prepare_trial(self, trial: PlannedTrial, row: TrialRow, lease: TrialLease, view: NonfatalView) -> bool:
        """Handles what earlier processes have left of a trial. Returns False if it is not to be trained."""
        sweep = self._sweep
        record_process_death(row.path)
        if lease.died > sweep.spec.retries:
            self._report_failure(
                trial, row, f"its process died {lease.died} times in a row: it was killed, or it crashed"
            )
            return False
        if reused := copy_reusable_trials([trial], sweep.sweep_dir):
            view.print_line(f"{row.name} is done in {reused[row.trial_id]}, and is taken over from there")
            return False
        if row.is_trained:
            view.print_line(f"evaluating {row.name}: {', '.join(row.pending_evaluations)}")
            return True
        start = ""
        if row.step:
            start = f" from step {step}" if (step := row.read_resume_step()) else ": it starts again"
        view.print_line(f"training {row.name}{start}")
        return True

    def _report_failure(self, trial: PlannedTrial, row: TrialRow, error: str) -> None:
        record_trial_failure(row.path, trial.config.trainer.steps, error)
        if self._record_failure(trial.directory, error):
            self._console.print(f"{row.name} failed before its first step, and is tried elsewhere", soft_wrap=True)
            return
        if not self._failed:
            notify_of_failure(self._options.notify, trial.identity, trial.config, error)
        self._failed.add(trial.directory)

    def _run_in_process(self, trial: PlannedTrial, process: TrialProcess, view: NonfatalView) -> TrialProcessResult:
        """Trains the trial's base model if it is missing, and then the trial in its process."""
        if not self._provide_base(trial, view):
            return TrialProcessResult()
        job = self._queue.running[trial.directory]
        self._stop.trials_run = True
        try:
            process.start_job(job)
            with mirror_trials_to_mlflow(
                lambda: [job.path], self._queue.central_tracking, partial(lock_sqlite_store, self._options.uri)
            ):
                while (result := process.wait(POLL_S)) is None:
                    if process.has_stepped:
                        self._queue.record_step(trial.directory)
                    view.refresh(STOPPING_MESSAGE if self._should_stop() else "")
                    if self._presence.is_evicted():
                        raise MachineError(EVICTED_MESSAGE)
                    if self._presence.is_disconnected():
                        process.kill()
                        return TrialProcessResult(DISCONNECTED_MESSAGE, again=True)
            if process.has_stepped:
                self._queue.record_step(trial.directory)
            return result
        finally:
            self._stop.trials_run = False

    def _train_base(self, trial: PlannedTrial, view: NonfatalView) -> bool:
        """Trains the trial's base model if this runs folder lacks it. Returns False if this worker is to stop first."""
        job = self._queue.running[trial.directory]
        with BaseModelTraining(self._sweep.bases_dir) as bases:
            bases.add(trial, job.code_folder, job.devices)
            while (share := bases.progress()) is not None:
                view.refresh(f"training the base model: {share:.0%}")
                if self._should_stop():
                    return False
                time.sleep(POLL_S)
        return True

    def _provide_base(self, trial: PlannedTrial, view: NonfatalView) -> bool:
        """Makes sure that the trial's base model exists. Returns False if this worker has to stop first."""
        train, wait = partial(self._train_base, trial, view), partial(self._wait_for_base, view)
        return all(
            self._shared.provide_base_model(name, train, partial(self._lease_base, name, trial.config.seed), wait)
            for name in collect_base_model_configs([trial])
        )

    @contextmanager
    def _lease_base(self, name: str, seed: int) -> Iterator[bool]:
        """Whether this worker holds the lease of a base model while the block runs."""
        row = TrialRow("base model", seed, {}, name, self._sweep.bases_dir / name, TrialState.planned, 0, 0)
        previous = self._leases.read_newest().get(name)
        is_free = self._leases.check_availability(row, previous) is TrialAvailability.free
        lease = self._leases.acquire(row, previous) if is_free else None
        try:
            yield lease is not None
        finally:
            if lease is not None:
                self._leases.release(lease)

    def _wait_for_base(self, view: NonfatalView) -> bool:
        if self._should_stop():
            return False
        view.refresh("waiting for the base model, which another worker trains")
        time.sleep(RETRY_INTERVAL_S)
        return True
