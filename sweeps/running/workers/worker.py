"""Trains one trial of a sweep after another, as one of several workers.

They have only the sweep's folder in common, on a shared disk or in object storage.
"""

from __future__ import annotations

import json
import os
import socket
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from rich.console import Console

from minrl.core.addresses import parse_sqlite_path
from minrl.core.errors import DamagedError, MachineError
from minrl.core.nonfatal import warn_on_error
from minrl.sweeps.planning.estimate.gpu_sharing import choose_gpu_reservations
from minrl.sweeps.planning.ledger import FINISHED_STATES, CachedLedger, TrialRow, TrialState
from minrl.sweeps.planning.trials import (
    PLAN_FILE,
    PlannedTrial,
    build_plan_entries,
    collect_base_model_configs,
    describe_setup,
    read_plan,
    sort_by_priority,
    write_plan,
)
from minrl.sweeps.progress.notifications import send_notification
from minrl.sweeps.progress.views import NonfatalView, SweepProgress, open_nonfatal_view
from minrl.sweeps.running.central_mirror import lock_sqlite_store, mirror_trials_to_mlflow
from minrl.sweeps.running.ending import finish_sweep
from minrl.sweeps.running.preparation import (
    Submission,
    build_submission_plan,
    build_trial_job,
    check_machine,
    check_sweep_data,
    ensure_mlflow_parent_run,
    handle_outdated_trials,
)
from minrl.sweeps.running.repair.leftovers import lock_sweep_shared
from minrl.sweeps.running.workers.gpus import reserve_gpus
from minrl.sweeps.running.workers.leases import LeaseManager, TrialAvailability, TrialLease
from minrl.sweeps.running.workers.process import TrialProcess, TrialProcessResult
from minrl.sweeps.storage.bases import BaseModelTraining
from minrl.sweeps.storage.presence import WorkerPresence, list_live_workers
from minrl.sweeps.storage.shared_folder import ObjectStorageFolder, SharedFolder
from minrl.sweeps.storage.stopping import StopRequest, is_sweep_stop_requested
from minrl.sweeps.storage.trial import STOP_OBJECT, has_base_model, upload_base_model
from minrl.sweeps.storage.trial_reuse import copy_reusable_trials
from minrl.trainer.records.directory import CRASH_COUNT_KEY, LifecycleState, TrialRecord, TrialStatus
from minrl.trainer.records.tracking.parent import sync_sweep_to_mlflow
from minrl.trainer.records.tracking.store import MlflowTarget, prepare_mlflow_store
from minrl.trainer.trial.display.progress import PROGRESS_DISPLAY

POLL_S = 0.5
RETRY_INTERVAL_S = 3.0  # between looks at trials whose workers may be gone
STOPPING_MESSAGE = "stopping: the trial finishes its step and writes a checkpoint"
DISCONNECTED_MESSAGE = "stopped, because the storage does not answer: other workers may take the trial soon"
EVICTED_MESSAGE = "other workers have taken this worker's trial, because it was silent for minutes: start it again"


def run_worker(submission: Submission, console: Console) -> int:
    """Trains free trials until none is left. Returns the exit code, as `sweeps.ray_tune.submission.submit_sweep`."""
    spec, sweep_dir = submission.spec, submission.sweep_dir
    missing: list[str] = []
    trials = submission.plan_trials(missing)
    shared = _open_shared_folder(submission)
    if submission.storage is not None:
        missing.clear()
        trials = submission.plan_trials(missing)  # includes seeds that were added elsewhere
    if all(row.standing in FINISHED_STATES for row in submission.read_rows(trials)):
        console.print(f"{spec.name}: all {len(trials)} trials have ended, so nothing is left to train")
        return 0
    check_machine(replace(submission, concurrency=1), trials, console, missing)  # a worker trains one at a time
    check_sweep_data(submission, trials, console)
    description = ""
    with warn_on_error("the description of the sweep"):
        description = describe_setup(trials)
    with lock_sweep_shared(sweep_dir), shared.keep_refreshed():
        tracking = _register_shared_sweep(submission, shared, trials, description)
        stop = None
        try:
            with WorkerPresence(shared) as presence:
                stop = StopRequest(presence.folder, spec.budget_s, spec.grace_s)
                worker = SweepWorker(submission, trials, description, shared, presence, tracking, stop, console)
                with stop.fresh_stop_file():
                    stop.install()
                    try:
                        worker.run()
                    except KeyboardInterrupt:
                        if stop.exit_code is None:
                            raise
                        if stop.grace_over:
                            console.print(f"the step has not ended within the {spec.grace_s:g} s of grace")
            return _finish_sweep_if_last(
                worker.failed, submission, trials, description, shared, tracking, stop, console
            )
        except KeyboardInterrupt:  # a signal after the last trial
            if stop is None or stop.exit_code is None:
                raise
            return stop.exit_code


def _finish_sweep_if_last(
    failed: bool,
    submission: Submission,
    trials: Sequence[PlannedTrial],
    description: str,
    shared: SharedFolder,
    tracking: MlflowTarget | None,
    stop: StopRequest,
    console: Console,
) -> int:
    """Concludes the sweep if this worker is the last. Returns the exit code."""
    shared.refresh()
    rows = submission.read_rows(trials)
    if num_others := len(list_live_workers(shared)):
        num_left = sum(row.standing not in FINISHED_STATES for row in rows)
        others_text = "another" if num_others == 1 else f"{num_others} others"
        console.print(f"this worker ends: {num_left} of {len(rows)} trials are left to {others_text}")
        return stop.exit_code or int(failed)
    with lock_sqlite_store(submission.uri):
        return finish_sweep(submission, trials, rows, description, tracking, stop, console)


def _open_shared_folder(submission: Submission) -> SharedFolder:
    """The sweep's folder. Of a sweep in object storage, this machine then has the records of all trials."""
    if submission.storage is None:
        return SharedFolder(submission.sweep_dir)
    submission.storage.require_conditional_writes()
    submission.storage.remove(f"{submission.spec.name}/{STOP_OBJECT}")  # has stopped an earlier `minrl sweep`
    shared = ObjectStorageFolder(submission.sweep_dir, submission.storage)
    shared.download_records()
    return shared


def _register_shared_sweep(
    submission: Submission, shared: SharedFolder, trials: Sequence[PlannedTrial], description: str
) -> MlflowTarget | None:
    """Writes the plan, unless other workers have written the same one, and creates the sweep's run in MLflow."""
    plan = build_submission_plan(submission, trials, description)
    stored_plan = read_plan(submission.sweep_dir)
    is_unchanged = stored_plan is not None and _serialize_without_time(stored_plan) == _serialize_without_time(plan)
    if not is_unchanged or not list_live_workers(shared):
        write_plan(submission.sweep_dir, plan)
        shared.publish(submission.sweep_dir / PLAN_FILE)
    with lock_sqlite_store(submission.uri):
        if submission.uri is not None:
            prepare_mlflow_store(submission.uri)
        return ensure_mlflow_parent_run(submission, plan)


def _serialize_without_time(plan: Mapping[str, Any]) -> str:
    return json.dumps({**plan, "submitted_at": None})


class SweepWorker:
    """Leases the free trials of a sweep, and trains one after another."""

    def __init__(
        self,
        submission: Submission,
        trials: Sequence[PlannedTrial],
        description: str,
        shared: SharedFolder,
        presence: WorkerPresence,
        tracking: MlflowTarget | None,
        stop: StopRequest,
        console: Console,
    ) -> None:
        self.failed = False  # whether a trial has failed here
        self._submission = submission
        self._trials = sort_by_priority(submission.spec, trials)
        self._presence = presence
        self._shared = shared
        self._stop, self._console = stop, console
        # Several machines must not write to an SQLite file at the same time, so this process writes there, in turn.
        self._sqlite_tracking = tracking if tracking is not None and parse_sqlite_path(tracking.uri) else None
        gpus = choose_gpu_reservations(trials, False, console)
        self._jobs = {
            trial.identity.trial_id: build_trial_job(
                submission, trial, None if self._sqlite_tracking else tracking, stop.file, gpus[trial.identity.trial_id]
            )
            for trial in trials
        }
        self._leases = LeaseManager(shared, presence.name, submission.read_rows(trials))
        ledger = CachedLedger(submission.sweep_dir, build_plan_entries(trials))
        self._progress = SweepProgress(ledger, submission.spec.name, description, since=time.time())
        if list_live_workers(shared) == [presence.name]:
            with warn_on_error(PROGRESS_DISPLAY):
                self._progress.save_timing(submission.sweep_dir)

    def run(self) -> None:
        """Trains trials until others train all that are left, or until this worker is to stop."""
        with TrialProcess() as process, open_nonfatal_view(self._console, self._progress) as view:
            while not self._should_stop():
                outcome = self._train_next(process, view)
                if outcome is TrialAvailability.over:
                    return
                if outcome is TrialAvailability.unclear:
                    view.refresh("waiting for a free GPU, or for trials whose workers may be gone")
                    time.sleep(RETRY_INTERVAL_S)

    def _should_stop(self) -> bool:
        """Whether this worker is to stop: by a signal, its budget, or `minrl stop`."""
        return self._stop.is_requested() or is_sweep_stop_requested(self._stop.file)

    def _train_next(self, process: TrialProcess, view: NonfatalView) -> TrialAvailability:
        """Trains the first free trial. Otherwise returns `unclear` if one may become free soon, or else `over`."""
        # Leases come first: if a trial can then be taken, nobody has trained it since, and its row is up to date.
        newest = self._leases.read_newest()
        outcome = TrialAvailability.over
        self._shared.refresh()
        rows = {row.trial_id: row for row in self._submission.read_rows(self._trials)}
        for trial in self._trials:
            row = rows[trial.identity.trial_id]
            job = self._jobs[trial.identity.trial_id]
            previous_lease = newest.get(row.path.name)
            availability = self._leases.check_availability(row, previous_lease)
            if availability is TrialAvailability.free:
                with reserve_gpus(job.gpus or 0.0, job.config.engine.ranks) as has_gpus:
                    lease = self._leases.acquire(row, previous_lease) if has_gpus else None
                    if lease is not None:
                        (row,) = self._submission.read_rows([trial])  # it may show more now (`LeaseManager.acquire`)
                        if row.standing in FINISHED_STATES:
                            self._leases.release(lease)
                        else:
                            self._train_leased_trial(trial, row, lease, process, view)
                        return availability
            if availability in (TrialAvailability.free, TrialAvailability.unclear):
                outcome = TrialAvailability.unclear
        return outcome

    def _train_leased_trial(
        self, trial: PlannedTrial, row: TrialRow, lease: TrialLease, process: TrialProcess, view: NonfatalView
    ) -> None:
        """Trains a trial to its end. If its process dies, the trial stays leased, and the next look counts this."""
        with self._shared.edit_trial_folder(row.path, with_models=bool(row.other_code)):
            should_train = self._prepare_trial(trial, row, lease, view)
        if should_train:
            result = self._run_in_process(trial, process, view)
            if result.again:
                view.print_line(f"{row.name}: {result.error}")
                return
            if result.error is not None:
                with self._shared.edit_trial_folder(row.path):
                    self._report_failure(trial, row, result.error)
        self._leases.release(lease)
        if self._sqlite_tracking is not None:
            self._shared.refresh()
            with lock_sqlite_store(self._submission.uri):
                sync_sweep_to_mlflow(self._sqlite_tracking, self._submission.spec.name, [TrialRecord(row.path)])

    def _prepare_trial(self, trial: PlannedTrial, row: TrialRow, lease: TrialLease, view: NonfatalView) -> bool:
        """Handles what earlier processes have left of a trial. Returns False if it is not to be trained."""
        submission = self._submission
        record_process_death(row.path)
        if lease.died > submission.spec.retries:
            self._report_failure(
                trial, row, f"its process died {lease.died} times in a row: it was killed, or it crashed"
            )
            return False
        if reused := copy_reusable_trials([trial], submission.sweep_dir):
            view.print_line(f"{row.name} is done in {reused[row.trial_id]}, and is taken over from there")
            return False
        if row.other_code:
            with lock_sqlite_store(submission.uri):
                handle_outdated_trials([row], submission, self._console)
        view.print_line(f"training {row.name}" + (f" from step {row.step}" if row.step else ""))
        return True

    def _report_failure(self, trial: PlannedTrial, row: TrialRow, error: str) -> None:
        record_trial_failure(row.path, trial.config.trainer.steps, error)
        if not self.failed:
            sweep = self._submission.spec.name
            send_notification(self._submission.notify, sweep, f"{sweep}: {trial.identity.run_name} has failed: {error}")
        self.failed = True

    def _run_in_process(self, trial: PlannedTrial, process: TrialProcess, view: NonfatalView) -> TrialProcessResult:
        """Trains the trial's base model if it is missing, and then the trial in its process."""
        train_base = self._train_base if self._submission.storage is None else self._train_stored_base
        if not train_base(trial, view):
            return TrialProcessResult()
        job = self._jobs[trial.identity.trial_id]
        self._stop.trials_run = True
        try:
            process.start_job(job)
            with mirror_trials_to_mlflow(
                [job.path], self._sqlite_tracking, partial(lock_sqlite_store, self._submission.uri)
            ):
                while (result := process.wait(POLL_S)) is None:
                    view.refresh(STOPPING_MESSAGE if self._should_stop() else "")
                    if self._presence.is_evicted():
                        raise MachineError(EVICTED_MESSAGE)
                    if self._presence.is_disconnected():
                        process.kill()
                        return TrialProcessResult(DISCONNECTED_MESSAGE, again=True)
            return result
        finally:
            self._stop.trials_run = False

    def _train_base(self, trial: PlannedTrial, view: NonfatalView) -> bool:
        """Trains the trial's base model if this runs folder lacks it. Returns False if this worker is to stop first."""
        with BaseModelTraining(collect_base_model_configs([trial]), self._submission.bases_dir) as bases:
            while (share := bases.progress()) is not None:
                view.refresh(f"training the base model: {share:.0%}")
                if self._should_stop():
                    return False
                time.sleep(POLL_S)
        return True

    def _train_stored_base(self, trial: PlannedTrial, view: NonfatalView) -> bool:
        """Puts the base model into object storage. Only one worker trains it, because machines would differ.

        Returns False if this worker has to stop first.
        """
        storage = self._submission.storage
        bases_dir = self._submission.bases_dir
        assert storage is not None
        for name in collect_base_model_configs([trial]):
            row = TrialRow("base model", trial.config.seed, {}, name, bases_dir / name, TrialState.planned, 0, 0)
            while not has_base_model(storage, name):
                previous_lease = self._leases.read_newest().get(name)
                is_free = self._leases.check_availability(row, previous_lease) is TrialAvailability.free
                lease = self._leases.acquire(row, previous_lease) if is_free else None
                if lease is not None:
                    if not self._train_base(trial, view):
                        return False
                    upload_base_model(storage, name, bases_dir)
                    self._leases.release(lease)
                elif self._should_stop():
                    return False
                else:
                    view.refresh("waiting for the base model, which another worker trains")
                    time.sleep(RETRY_INTERVAL_S)
        return True


# --- records ----------------------------------------------------------------------------------------------------------
# Writes states of trials that their own processes could not write, because they died.


def record_process_death(trial: Path) -> None:
    """Turns a trial whose process died while it ran into an interrupted one, which this process may resume.

    Otherwise a trial from another machine would count as running for some minutes more, or for hours if the clocks of
    the two machines differ.
    """
    record = TrialRecord(trial)
    with suppress(DamagedError, FileNotFoundError):  # the trial repairs its files when it starts
        status = record.status()
        if status is not None and status.state is LifecycleState.running:
            environment = record.environment()
            record.write_environment({**environment, CRASH_COUNT_KEY: environment.get(CRASH_COUNT_KEY, 0) + 1})
            record.write_status(replace(status, state=LifecycleState.interrupted))


def record_trial_failure(trial: Path, steps: int, reason: str) -> None:
    """Writes that a trial has failed, unless its process has already done so with a reason."""
    record = TrialRecord(trial)
    status = None
    with suppress(DamagedError):  # it is replaced
        status = record.status()
    if status is not None and (status.state.final or status.state is LifecycleState.failed):
        return
    now = time.time()
    blank = TrialStatus(LifecycleState.failed, 0, steps, now, now, os.getpid(), socket.gethostname())
    record.write_status(replace(status or blank, state=LifecycleState.failed, updated_at=now, reason=reason))
