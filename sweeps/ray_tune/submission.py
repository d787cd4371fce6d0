"""Submits a sweep: checks it, locks it, handles trials of other code, writes the plan, runs the trials, and sums up."""

from __future__ import annotations

import os
import time
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, nullcontext
from functools import partial
from typing import TYPE_CHECKING

from rich.console import Console

from minrl.core.addresses import parse_sqlite_path
from minrl.core.nonfatal import warn_on_error
from minrl.core.signals import block_scheduler_signals
from minrl.core.values import pluralize
from minrl.sweeps.planning.estimate.duration import compute_local_concurrency
from minrl.sweeps.planning.estimate.gpu_sharing import choose_gpu_reservations
from minrl.sweeps.planning.estimate.needs import print_setting_warnings
from minrl.sweeps.planning.ledger import CachedLedger
from minrl.sweeps.planning.trials import (
    PlannedTrial,
    build_plan_entries,
    collect_base_model_configs,
    describe_setup,
    sort_by_priority,
)
from minrl.sweeps.progress.conclusion import finish_mlflow_sweep_run, mark_failed_if_error
from minrl.sweeps.progress.notifications import send_notification
from minrl.sweeps.progress.views import NonfatalView, SweepProgress, open_nonfatal_view
from minrl.sweeps.ray_tune.clusters.checks import check_cluster
from minrl.sweeps.running.ending import finish_sweep
from minrl.sweeps.running.preparation import (
    Submission,
    build_trial_job,
    check_machine,
    check_sweep_data,
    handle_outdated_trials,
    register_sweep,
)
from minrl.sweeps.running.repair.leftovers import (
    SweepRunningError,
    describe_resumed_trials,
    is_sweep_running,
    lock_sweep,
    wait_for_orphaned_trials,
)
from minrl.sweeps.storage.bases import BaseModelTraining
from minrl.sweeps.storage.presence import list_live_workers
from minrl.sweeps.storage.shared_folder import ObjectStorageFolder, SharedFolder
from minrl.sweeps.storage.stopping import StopRequest
from minrl.sweeps.storage.sync import StorageSync
from minrl.sweeps.storage.trial_reuse import copy_reusable_trials, mirror_reused_in_background
from minrl.trainer.records.tracking.store import MlflowTarget, prepare_mlflow_store
from minrl.trainer.trial.display.progress import PROGRESS_DISPLAY

if TYPE_CHECKING:
    from minrl.sweeps.storage.archives import ArchivedTrial


def submit_sweep(submission: Submission, console: Console) -> int:
    """Runs the unfinished trials of the sweep. Returns 0, 1 if a trial failed, or 130 or 143 if stopped.

    Raises `ConfigError` before anything is written if something is wrong with the sweep or the store.
    """
    # Ray reads this when it is imported. Otherwise it prints a page for each process that dies.
    os.environ["RAY_DEDUP_LOGS_SKIP_REGEX"] = "worker died or was killed"
    missing: list[str] = []
    trials = submission.plan_trials(missing)
    check_machine(submission, trials, console, missing)
    check_sweep_data(submission, trials, console)
    archived = submission.find_archived(trials)
    if submission.address is not None:
        with console.status("asking the cluster's nodes"):
            check_cluster(submission.address, submission.runs_dir, trials, submission.storage)
    elif submission.storage is not None:
        with submission.storage.temporary_marker():
            pass  # only checks that it is writable
    stop = StopRequest(submission.sweep_dir, submission.spec.budget_s, submission.spec.grace_s)
    stop.install()
    try:
        with ExitStack() as stack:
            # The display's thread must not receive SIGTERM either: Ray's handler would end this process.
            with block_scheduler_signals(), console.status("starting Ray"):
                to_train = [trial for trial in trials if trial.identity.trial_id not in archived]
                stack.enter_context(_start_ray_early(submission, to_train, stop))
            if submission.uri is not None:
                with console.status("opening MLflow's store"):  # a new store takes seconds to create
                    prepare_mlflow_store(submission.uri)
            with lock_sweep(submission.sweep_dir), stop.fresh_stop_file():
                return _submit_locked(submission, trials, archived, stop, console)
    except KeyboardInterrupt:
        if stop.exit_code is None:
            raise
        if stop.grace_over:
            console.print(f"not every step has ended within the {submission.spec.grace_s:g} s of grace")
        console.print("stopped: run the same command again to resume")
        return stop.exit_code


def _start_ray_early(
    submission: Submission, trials: Sequence[PlannedTrial], stop: StopRequest
) -> AbstractContextManager[None]:
    """Starts Ray on this machine if there are trials to run."""
    rows = zip(trials, submission.read_rows(trials), strict=True)
    to_run = [trial.config for trial, row in rows if submission.has_to_run(row)]
    is_remote = submission.address or submission.storage  # may add trials, or contain finished ones
    if not to_run or is_remote or is_sweep_running(SharedFolder(submission.sweep_dir)):
        return nullcontext()
    from minrl.sweeps.ray_tune.connection import (
        connect_to_ray,  # only here, because a finished sweep should not wait for Ray
    )

    return connect_to_ray(None, stop, to_run, submission.concurrency or submission.spec.concurrency)


def _submit_locked(
    submission: Submission,
    trials: list[PlannedTrial],
    archived: Mapping[str, ArchivedTrial],
    stop: StopRequest,
    console: Console,
) -> int:
    storage_sync = None
    if submission.storage is not None:
        storage_sync = StorageSync(submission.storage, submission.sweep_dir)
        with console.status("reading the sweep from the storage"):
            storage_sync.download()
        if list_live_workers(ObjectStorageFolder(submission.sweep_dir, submission.storage)):
            raise SweepRunningError(
                f"{submission.spec.name} is being run by `minrl work`: wait for it, or stop it first"
            )
        trials = submission.plan_trials()  # includes seeds that were added elsewhere
    rows = wait_for_orphaned_trials(lambda: submission.read_rows(trials), console)
    to_run = [trial for trial, row in zip(trials, rows, strict=True) if submission.has_to_run(row)]
    description = ""
    with warn_on_error("the description of the sweep"):
        description = describe_setup(trials)
    counts = f"{pluralize(len(trials), 'trial')}, {len(trials) - len(to_run)} done before, {len(to_run)} to run"
    console.print(f"{submission.spec.name}: {counts}")
    console.print(description, soft_wrap=True)
    tracking = register_sweep(submission, trials, description)
    if submission.address is None:
        with warn_on_error("the search for warnings"):
            print_setting_warnings(to_run, console)
    remaining_rows = [row for row in rows if submission.has_to_run(row)]
    with warn_on_error("the list of resumed trials"):
        for line in describe_resumed_trials(
            [row for row in remaining_rows if not (row.other_code and submission.rerun_changed)]
        ):
            console.print(line, soft_wrap=True)
    handle_outdated_trials(remaining_rows, submission, console)
    reused = _reuse_finished_trials(submission, to_run, archived, console)
    reused_dirs = [submission.sweep_dir / trial.directory for trial in to_run if trial.identity.trial_id in reused]
    # A trial that is taken over may still lack the results of `evaluate`.
    to_evaluate = [trial for trial in to_run if trial.identity.trial_id in reused and trial.config.program.evaluate]
    done_ids = set(reused) - {row.trial_id for row in submission.read_rows(to_evaluate) if submission.has_to_run(row)}
    to_run = [trial for trial in to_run if trial.identity.trial_id not in done_ids]
    to_run = sort_by_priority(submission.spec, to_run)
    errors: dict[str, str] = {}
    if to_run:
        try:
            with (
                storage_sync.with_base_models(collect_base_model_configs(to_run)) if storage_sync else nullcontext(),
                mirror_reused_in_background(reused_dirs, tracking),
            ):
                errors = _run_with_progress(submission, trials, to_run, tracking, stop, console, description)
        except BaseException:  # after an error of Ray or a second signal, MLflow must not show a running sweep
            finish_mlflow_sweep_run(submission.read_rows(trials), trials, description, tracking)
            raise
    rows = [mark_failed_if_error(row, errors.get(row.trial_id)) for row in submission.read_rows(trials)]
    return finish_sweep(submission, trials, rows, description, tracking, stop, console)


def _reuse_finished_trials(
    submission: Submission, to_run: Sequence[PlannedTrial], archived: Mapping[str, ArchivedTrial], console: Console
) -> Collection[str]:
    """Copies the trials that other sweeps or archives have finished, and returns their ids."""
    reused = copy_reusable_trials(to_run, submission.sweep_dir)
    if archived:
        from minrl.sweeps.storage.archives import (
            restore_archived_trials,  # only here, because pandas takes a second to import
        )

        reused |= restore_archived_trials(archived, to_run, submission.sweep_dir)
    submission.report_not_reused([trial for trial in to_run if trial.identity.trial_id not in reused], console)
    for source, number in Counter(reused.values()).items():
        console.print(f"{number} of them are done in {source}, and are taken over from there", soft_wrap=True)
    return reused.keys()


def _run_with_progress(
    submission: Submission,
    trials: Sequence[PlannedTrial],
    to_run: Sequence[PlannedTrial],
    tracking: MlflowTarget | None,
    stop: StopRequest,
    console: Console,
    description: str,
) -> dict[str, str]:
    """Trains the base models and runs the trials, while showing their progress. Returns errors by trial id."""
    expected_s = None
    with warn_on_error("the time estimate"):
        expected_s = submission.estimate_seconds(to_run)
        if expected_s is not None:
            console.print(submission.describe_time(to_run, expected_s))
    concurrency = submission.concurrency or submission.spec.concurrency
    gpus = choose_gpu_reservations(to_run, submission.address is not None, console)
    if submission.address is None:
        with warn_on_error("the time estimate"):
            concurrency = compute_local_concurrency(to_run[0].config, concurrency, gpus[to_run[0].identity.trial_id])
    progress = SweepProgress(
        CachedLedger(submission.sweep_dir, build_plan_entries(trials)),
        submission.spec.name,
        description,
        concurrency,
        time.time(),
        expected_s,
    )
    with warn_on_error(PROGRESS_DISPLAY):
        progress.save_timing(submission.sweep_dir)
    with (
        BaseModelTraining(collect_base_model_configs(to_run), submission.bases_dir) as bases,
        open_nonfatal_view(console, progress, "starting Ray") as view,
    ):
        return _run_trials(
            submission, to_run, gpus, tracking, stop, partial(_update_progress, view, progress, bases, stop)
        )


def _update_progress(view: NonfatalView, progress: SweepProgress, bases: BaseModelTraining, stop: StopRequest) -> None:
    """Runs several times per second: starts waiting base models, and shows what the trials are waiting for."""
    if stop.is_requested():
        view.refresh("stopping: running trials finish their step and write a checkpoint")
        return
    base_progress = bases.progress()
    if base_progress is not None:
        view.refresh(f"training base models, each once: {base_progress:.0%}")
    else:
        with warn_on_error(PROGRESS_DISPLAY):
            view.refresh("" if progress.has_started() else "starting the trials' processes")


def _run_trials(
    submission: Submission,
    to_run: Sequence[PlannedTrial],
    gpus: Mapping[str, float],
    tracking: MlflowTarget | None,
    stop: StopRequest,
    on_tick: Callable[[], None],
) -> dict[str, str]:
    # Imported here, because Ray is not needed to show a sweep, or to find that it is finished.
    from minrl.sweeps.ray_tune.tuner import run_jobs
    from minrl.sweeps.running.central_mirror import mirror_trials_to_mlflow

    # several machines must not write to the same SQLite file
    is_remote = submission.address is not None or submission.storage is not None
    driver_tracking = tracking if is_remote and tracking and parse_sqlite_path(tracking.uri) else None
    trial_tracking = None if driver_tracking else tracking
    jobs = [
        build_trial_job(submission, trial, trial_tracking, stop.file, gpus[trial.identity.trial_id]) for trial in to_run
    ]
    concurrency = submission.concurrency or submission.spec.concurrency

    def on_failure(index: int, error: str) -> None:
        sweep = submission.spec.name
        send_notification(submission.notify, sweep, f"{sweep}: {to_run[index].identity.run_name} has failed: {error}")

    with mirror_trials_to_mlflow([job.path for job in jobs], driver_tracking):
        errors = run_jobs(jobs, concurrency, submission.spec.retries, submission.address, stop, on_tick, on_failure)
    return {to_run[index].identity.trial_id: error for index, error in errors.items()}
