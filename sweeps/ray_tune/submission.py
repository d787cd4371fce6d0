"""Submits a sweep: checks it, and records the submission. Runs its trials, unless another process does so already."""

from __future__ import annotations

import itertools
import os
import signal
import time
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from dataclasses import replace
from functools import partial

from rich.console import Console

from minrl.core.commands import format_cli_command
from minrl.core.errors import ConfigError
from minrl.core.signals import block_scheduler_signals
from minrl.core.slurm import read_current_attempt
from minrl.sweeps.planning.ledger import TrialState, read_ledger
from minrl.sweeps.planning.submissions import SubmissionRecord
from minrl.sweeps.planning.trials import (
    PlannedTrial,
    read_plan,
)
from minrl.sweeps.ray_tune.clusters.checks import check_cluster
from minrl.sweeps.ray_tune.driver import drive_sweep, print_expected_time
from minrl.sweeps.running.following import end_needless_job, wait_for_sweep_lock
from minrl.sweeps.running.preparation import Submission
from minrl.sweeps.running.repair.leftovers import (
    DRIVER_MARK,
    SweepRunningError,
    is_sweep_running,
    list_runner_folders,
    lock_sweep,
    read_lock_holder,
    wait_for_orphaned_trials,
    watch_sweep_activity,
)
from minrl.sweeps.running.submitting import (
    lock_submissions,
    plan_and_check,
    print_plan,
    record_submission,
)
from minrl.sweeps.running.sweep_checks import check_machine
from minrl.sweeps.running.tracking import check_mlflow_store
from minrl.sweeps.storage.presence import list_live_workers
from minrl.sweeps.storage.shared_folder import ObjectStorageFolder, SharedFolder
from minrl.sweeps.storage.slurm_jobs import has_queued_jobs, list_job_scripts
from minrl.sweeps.storage.stopping import STOP_FILE, StopRequest, is_runner_ending
from minrl.sweeps.storage.sync import StorageSync

RUNNER_POLL_S = 0.5


def submit_sweep(submission: Submission, console: Console) -> int:
    """Runs the unfinished trials of the sweep. Returns 0, 1 if a trial failed, or 130 or 143 if stopped.

    It plans and checks the trials, starts Ray, and records the submission. Then this process becomes the *driver*,
    which runs them. If the sweep has a driver, workers or Slurm jobs already, these run them instead.

    Raises `ConfigError` before anything is written if something is wrong with the sweep or the store.
    """
    if not submission.is_job and has_queued_jobs(SharedFolder(submission.sweep_dir)):
        submission = replace(submission, by_slurm=True)
    elif list_job_scripts(submission.sweep_dir) and read_current_attempt() is None:
        console.print("note: this command trains on this machine. `minrl submit --slurm` would queue jobs, as before")
    previous = read_plan(submission.sweep_dir)
    trials = plan_and_check(submission, console)
    _check_nodes_and_storage(submission, trials, console)
    shared, storage_sync = _open_sweep_folder(submission, console)
    if storage_sync is not None:
        previous = read_plan(submission.sweep_dir)
        trials = submission.plan_trials()  # includes seeds that were added elsewhere
    plan = print_plan(submission, trials, previous, console)

    with _handle_stop(submission, console) as stop:
        with _start_ray_and_mlflow(submission, trials, shared, stop, console), ExitStack() as driver_lock:
            with _take_turn(submission, shared, stop, driver_lock, console) as is_driver:
                record, trials = record_submission(submission, plan, shared, console, has_runners=not is_driver)
            if is_driver:
                return drive_sweep(submission, record, trials, shared, storage_sync, stop, console)
        return _leave_to_runners(submission, record, trials, shared, console)
    return stop.exit_code or 0


def follow_sweep(submission: Submission, console: Console) -> int:
    """Drives the newest submission in a scheduler's job, and submits nothing. Returns as `submit_sweep`."""
    assert submission.resumes is not None
    shared, storage_sync = _open_sweep_folder(submission, console)
    if end_needless_job(submission, shared, console):
        return 0
    trials = submission.plan_trials()
    check_machine(submission, trials, console)
    _check_nodes_and_storage(submission, trials, console)
    with _handle_stop(submission, console) as stop, ExitStack() as driver_lock:
        wait_for_sweep_lock(partial(lock_sweep, shared.path, is_driver=True), shared, driver_lock, console)
        driver_lock.enter_context(stop.fresh_stop_file())
        if end_needless_job(submission, shared, console):  # a stop before the line above has not reached this process
            return 0
        wait_for_orphaned_trials(partial(read_ledger, shared.path), console)
        return drive_sweep(submission, submission.resumes, trials, shared, storage_sync, stop, console)
    return stop.exit_code or 0


@contextmanager
def _handle_stop(submission: Submission, console: Console) -> Iterator[StopRequest]:
    """Handles signals. One that ends the block leaves its exit code in the request."""
    # Ray reads this when it is imported. Otherwise it prints a page for each process that dies.
    os.environ["RAY_DEDUP_LOGS_SKIP_REGEX"] = "worker died or was killed"
    stop = StopRequest(submission.sweep_dir, submission.spec.budget_s, submission.spec.grace_s)
    stop.install()
    try:
        yield stop
    except KeyboardInterrupt:
        if stop.exit_code is None:
            raise
        if stop.grace_over:
            console.print(f"not every step has ended within the {submission.spec.grace_s:g} s of grace")
        console.print("stopped" if submission.is_job else "stopped: run the same command again to resume")


def _check_nodes_and_storage(submission: Submission, trials: Sequence[PlannedTrial], console: Console) -> None:
    if submission.address is not None:
        with console.status("asking the cluster's nodes"):
            check_cluster(submission.address, submission.runs_dir, trials, submission.storage)
    elif submission.storage is not None:
        with submission.storage.temporary_marker():
            pass  # only checks that it is writable


def _open_sweep_folder(submission: Submission, console: Console) -> tuple[SharedFolder, StorageSync | None]:
    """Of a sweep in object storage, this machine then has a copy."""
    sweep_dir, storage = submission.sweep_dir, submission.storage
    if storage is None:
        return SharedFolder(sweep_dir), None
    shared, storage_sync = ObjectStorageFolder(sweep_dir, storage), StorageSync(storage, sweep_dir)
    with console.status("reading the sweep from the storage"):
        if is_sweep_running(shared):
            shared.refresh()
        else:
            storage_sync.download()
    return shared, storage_sync


@contextmanager
def _start_ray_and_mlflow(
    submission: Submission, trials: Sequence[PlannedTrial], shared: SharedFolder, stop: StopRequest, console: Console
) -> Iterator[None]:
    with ExitStack() as stack:
        # The display's thread must not receive SIGTERM either: Ray's handler would end this process.
        with block_scheduler_signals(), console.status("starting Ray"):
            stack.enter_context(_start_ray_early(submission, trials, stop))
        if not is_sweep_running(shared):
            check_mlflow_store(submission, console)
        yield


def _start_ray_early(
    submission: Submission, trials: Sequence[PlannedTrial], stop: StopRequest
) -> AbstractContextManager[None]:
    """Starts Ray on this machine if there are trials to run, so that nothing is written if it cannot start."""
    archived = submission.find_archived(trials)
    has_work = any(submission.has_to_run(row) and row.trial_id not in archived for row in submission.read_rows(trials))
    is_running = is_sweep_running(SharedFolder(submission.sweep_dir))
    is_elsewhere = submission.trains_elsewhere or submission.storage or is_running
    if not has_work or is_elsewhere or submission.on_start is not None:  # Ray would keep the caller's output open
        return nullcontext()
    # Imported here, because a finished sweep should not wait for Ray.
    from minrl.sweeps.ray_tune.connection import connect_to_ray

    return connect_to_ray(None, stop)


@contextmanager
def _take_turn(
    submission: Submission, shared: SharedFolder, stop: StopRequest, stack: ExitStack, console: Console
) -> Iterator[bool]:
    """Holds `lock_submissions` within the block. Yields whether this process is the driver, until `stack` closes.

    Otherwise, a runner will follow the submission. If all runners are ending, this first waits for them.
    """
    for attempt in itertools.count():
        with lock_submissions(shared.path):
            has_jobs = submission.by_slurm and has_queued_jobs(shared)
            if submission.by_slurm and not has_jobs:
                raise ConfigError(f"the Slurm jobs of {shared.path.name} have just ended: run `minrl submit --slurm`")
            is_driver = not has_jobs and not list_live_workers(shared) and _try_to_drive(shared, stop, stack)
            folders = list_runner_folders(shared)
            if is_driver or has_jobs or not all(is_runner_ending(folder / STOP_FILE) for folder in folders):
                yield is_driver
                return
        if not attempt:
            console.print("waiting for the running sweep to stop")
        time.sleep(RUNNER_POLL_S)


def _try_to_drive(shared: SharedFolder, stop: StopRequest, stack: ExitStack) -> bool:
    try:
        stack.enter_context(lock_sweep(shared.path, is_driver=True))
    except SweepRunningError:
        holder = read_lock_holder(shared.path)
        if holder and DRIVER_MARK not in holder[2:]:
            raise
        return False
    stack.enter_context(stop.fresh_stop_file())
    return True


def _leave_to_runners(
    submission: Submission,
    record: SubmissionRecord,
    trials: Sequence[PlannedTrial],
    shared: SharedFolder,
    console: Console,
) -> int:
    print_expected_time(submission, submission.list_trials_to_run(trials), console)
    name = submission.spec.name
    logs = format_cli_command(f"logs {name}", submission.runs_dir)
    state = "has Slurm jobs, and" if submission.by_slurm else "is running, and"
    console.print(f"{name} {state} follows submission {record.number}: `{logs}` shows it", soft_wrap=True)
    if not submission.waits:
        return 0
    is_active = watch_sweep_activity(shared)
    while is_active():
        time.sleep(RUNNER_POLL_S)
    shared.refresh()
    states = {row.state for row in read_ledger(shared.path) if submission.has_to_run(row)}
    if states - {TrialState.failed}:
        return 128 + signal.SIGTERM
    return int(bool(states))
