"""Submits a sweep: checks it, and records the submission. Runs its trials, unless another process does so already."""

from __future__ import annotations

import itertools
import os
import signal
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from dataclasses import dataclass, replace
from typing import Any

from rich.console import Console

from minrl.core.commands import format_cli_command
from minrl.core.nonfatal import warn_on_error
from minrl.core.signals import block_scheduler_signals
from minrl.core.values import pluralize
from minrl.sweeps.planning.ledger import FINISHED_STATES, TrialState, read_ledger
from minrl.sweeps.planning.submissions import SubmissionRecord, read_submissions
from minrl.sweeps.planning.trials import (
    PlannedTrial,
    describe_setup,
    read_plan,
)
from minrl.sweeps.ray_tune.clusters.checks import check_cluster
from minrl.sweeps.ray_tune.driver import drive_sweep, print_expected_time
from minrl.sweeps.running.preparation import Submission
from minrl.sweeps.running.repair.leftovers import (
    DRIVER_MARK,
    SweepRunningError,
    is_sweep_running,
    list_runner_folders,
    lock_sweep,
    read_lock_holder,
    wait_for_orphaned_trials,
)
from minrl.sweeps.running.submitting import (
    build_submission_record,
    lock_submissions,
    print_plan_changes,
    publish_submission,
)
from minrl.sweeps.running.sweep_checks import check_machine, check_sweep_data
from minrl.sweeps.running.trial_folders import prepare_trial_folders
from minrl.sweeps.storage.presence import list_live_workers
from minrl.sweeps.storage.shared_folder import ObjectStorageFolder, SharedFolder
from minrl.sweeps.storage.stopping import STOP_FILE, StopRequest, is_runner_ending
from minrl.sweeps.storage.sync import StorageSync
from minrl.trainer.records.tracking.store import prepare_mlflow_store

RUNNER_POLL_S = 0.5


@dataclass(frozen=True)
class _CheckedPlan:
    """The trials of a submission. previous: the plan that they were compared with. changes: the result, in a line."""

    trials: list[PlannedTrial]
    previous: Mapping[str, Any] | None
    description: str
    changes: str


def submit_sweep(submission: Submission, console: Console) -> int:
    """Runs the unfinished trials of the sweep. Returns 0, 1 if a trial failed, or 130 or 143 if stopped.

    It plans and checks the trials, starts Ray, and records the submission. Then this process becomes the *driver*,
    which runs them. If the sweep has a driver or workers already, these run them instead.

    Raises `ConfigError` before anything is written if something is wrong with the sweep or the store.
    """
    # Ray reads this when it is imported. Otherwise it prints a page for each process that dies.
    os.environ["RAY_DEDUP_LOGS_SKIP_REGEX"] = "worker died or was killed"
    sweep_dir, storage = submission.sweep_dir, submission.storage
    previous = read_plan(sweep_dir)
    trials = _plan_and_check(submission, console)
    shared, storage_sync = SharedFolder(sweep_dir), None
    if storage is not None:
        shared, storage_sync = ObjectStorageFolder(sweep_dir, storage), StorageSync(storage, sweep_dir)
        _download_sweep(shared, storage_sync, console)
        previous = read_plan(sweep_dir)
        trials = submission.plan_trials()  # includes seeds that were added elsewhere
    plan = _print_plan(submission, trials, previous, console)

    stop = StopRequest(sweep_dir, submission.spec.budget_s, submission.spec.grace_s)
    stop.install()
    try:
        with _start_ray_and_mlflow(submission, trials, shared, stop, console), ExitStack() as driver_lock:
            with _take_turn(shared, stop, driver_lock, console) as is_driver:
                plan = _replan_if_overtaken(submission, plan, console)
                record = _record_submission(submission, plan, shared, is_driver, console)
            if is_driver:
                return drive_sweep(submission, record, plan.trials, shared, storage_sync, stop, console)
        return _leave_to_runners(submission, record, plan.trials, shared, console)
    except KeyboardInterrupt:
        if stop.exit_code is None:
            raise
        if stop.grace_over:
            console.print(f"not every step has ended within the {submission.spec.grace_s:g} s of grace")
        console.print("stopped: run the same command again to resume")
        return stop.exit_code


def _plan_and_check(submission: Submission, console: Console) -> list[PlannedTrial]:
    missing: list[str] = []
    trials = submission.plan_trials(missing)
    check_machine(submission, trials, console, missing)
    check_sweep_data(submission, trials, console)
    submission.find_archived(trials)  # rejects an archive that cannot be read
    if submission.address is not None:
        with console.status("asking the cluster's nodes"):
            check_cluster(submission.address, submission.runs_dir, trials, submission.storage)
    elif submission.storage is not None:
        with submission.storage.temporary_marker():
            pass  # only checks that it is writable
    return trials


def _download_sweep(shared: SharedFolder, storage_sync: StorageSync, console: Console) -> None:
    with console.status("reading the sweep from the storage"):
        if is_sweep_running(shared):
            shared.refresh()
        else:
            storage_sync.download()


def _print_plan(
    submission: Submission, trials: list[PlannedTrial], previous: Mapping[str, Any] | None, console: Console
) -> _CheckedPlan:
    rows = submission.read_rows(trials)
    num_to_run = sum(map(submission.has_to_run, rows))
    num_done = sum(row.state in FINISHED_STATES and not submission.has_to_run(row) for row in rows)
    counts = f"{pluralize(len(trials), 'trial')}, {num_done} done before, {num_to_run} to run"
    console.print(f"{submission.spec.name}: {counts}")
    changes = print_plan_changes(submission, trials, console)
    description = ""
    with warn_on_error("the description of the sweep"):
        description = describe_setup(trials)
    console.print(description, soft_wrap=True)
    return _CheckedPlan(trials, previous, description, changes)


def _replan_if_overtaken(submission: Submission, plan: _CheckedPlan, console: Console) -> _CheckedPlan:
    if read_plan(submission.sweep_dir) == plan.previous:
        return plan
    console.print("another submission came first, so this one now changes the following")
    return _print_plan(submission, submission.plan_trials(), read_plan(submission.sweep_dir), console)


@contextmanager
def _start_ray_and_mlflow(
    submission: Submission, trials: Sequence[PlannedTrial], shared: SharedFolder, stop: StopRequest, console: Console
) -> Iterator[None]:
    with ExitStack() as stack:
        # The display's thread must not receive SIGTERM either: Ray's handler would end this process.
        with block_scheduler_signals(), console.status("starting Ray"):
            stack.enter_context(_start_ray_early(submission, trials, stop))
        if submission.uri is not None and not is_sweep_running(shared):
            with console.status("opening MLflow's store"):  # a new store takes seconds to create
                prepare_mlflow_store(submission.uri)
        yield


def _start_ray_early(
    submission: Submission, trials: Sequence[PlannedTrial], stop: StopRequest
) -> AbstractContextManager[None]:
    """Starts Ray on this machine if there are trials to run, so that nothing is written if it cannot start."""
    archived = submission.find_archived(trials)
    has_work = any(submission.has_to_run(row) and row.trial_id not in archived for row in submission.read_rows(trials))
    is_elsewhere = submission.address or submission.storage or is_sweep_running(SharedFolder(submission.sweep_dir))
    if not has_work or is_elsewhere or submission.on_start is not None:  # Ray would keep the caller's output open
        return nullcontext()
    # Imported here, because a finished sweep should not wait for Ray.
    from minrl.sweeps.ray_tune.connection import connect_to_ray

    return connect_to_ray(None, stop)


@contextmanager
def _take_turn(shared: SharedFolder, stop: StopRequest, stack: ExitStack, console: Console) -> Iterator[bool]:
    """Holds `lock_submissions` within the block. Yields whether this process is the driver, until `stack` closes.

    Otherwise, a runner will follow the submission. If all runners are ending, this first waits for them.
    """
    for attempt in itertools.count():
        with lock_submissions(shared.path):
            is_driver = not list_live_workers(shared) and _try_to_drive(shared, stop, stack)
            if is_driver or not all(is_runner_ending(folder / STOP_FILE) for folder in list_runner_folders(shared)):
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


def _record_submission(
    submission: Submission, plan: _CheckedPlan, shared: SharedFolder, is_driver: bool, console: Console
) -> SubmissionRecord:
    """Creates the folders of trials that need no training, and publishes the submission."""
    trials = plan.trials
    if is_driver:
        wait_for_orphaned_trials(lambda: submission.read_rows(trials), console)
    record = build_submission_record(submission, trials, plan.description, plan.changes, console)
    if not is_driver:
        record = _keep_queued_trials(record, submission)
    if is_driver or submission.storage is None:
        prepare_trial_folders(submission, trials, console)
    publish_submission(shared, record, trials)
    return record


def _keep_queued_trials(record: SubmissionRecord, submission: Submission) -> SubmissionRecord:
    """In a running sweep, a selection adds to the queue, and takes nothing out of it."""
    queued = {
        name.rpartition("-")[0]
        for last in read_submissions(submission.sweep_dir, limit=1)
        for name, trial in last.trials.items()
        if trial.is_selected
    }
    trials = {
        name: replace(trial, is_selected=trial.is_selected or name.rpartition("-")[0] in queued)
        for name, trial in record.trials.items()
    }
    return replace(record, trials=trials)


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
    console.print(f"{name} is running, and follows submission {record.number}: `{logs}` shows it", soft_wrap=True)
    if not submission.waits:
        return 0
    while is_sweep_running(shared):
        time.sleep(RUNNER_POLL_S)
    shared.refresh()
    states = {row.state for row in read_ledger(shared.path) if submission.has_to_run(row)}
    if states - {TrialState.failed}:
        return 128 + signal.SIGTERM
    return int(bool(states))
