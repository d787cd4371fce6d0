"""Runs a submitted sweep with Ray Tune to its end, with its base models, its display and its log."""

from __future__ import annotations

import os
import time
from collections.abc import Sequence
from contextlib import nullcontext
from functools import partial
from pathlib import Path

from rich.console import Console

from minrl.core.nonfatal import open_display, warn_on_error
from minrl.sweeps.planning.estimate.duration import compute_local_concurrency
from minrl.sweeps.planning.ledger import FINISHED_STATES
from minrl.sweeps.planning.submissions import SubmissionRecord
from minrl.sweeps.planning.trials import (
    PlannedTrial,
)
from minrl.sweeps.progress.conclusion import mark_failed_if_error
from minrl.sweeps.progress.logs import SWEEP_LOG, SweepLog, save_output
from minrl.sweeps.progress.views import NonfatalView, SweepProgress, open_nonfatal_view
from minrl.sweeps.ray_tune.scheduling import JobSchedule
from minrl.sweeps.running.central_mirror import mirror_trials_to_mlflow
from minrl.sweeps.running.ending import finish_sweep
from minrl.sweeps.running.mlflow_run import finish_mlflow_sweep_run, send_ended_trials
from minrl.sweeps.running.preparation import Submission
from minrl.sweeps.running.queue import JobQueue
from minrl.sweeps.running.tracking import open_tracking
from minrl.sweeps.storage.bases import BaseModelError, BaseModelTraining
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.sweeps.storage.stopping import StopRequest
from minrl.sweeps.storage.sync import StorageSync
from minrl.trainer.records.directory import MIRROR_FILE
from minrl.trainer.trial.display.progress import PROGRESS_DISPLAY


def drive_sweep(
    submission: Submission,
    record: SubmissionRecord,
    trials: Sequence[PlannedTrial],
    shared: SharedFolder,
    storage_sync: StorageSync | None,
    stop: StopRequest,
    console: Console,
) -> int:
    """Runs the trials of this submission and of later ones, and sums up. Returns the exit code."""
    submission, tracking = open_tracking(submission, record.plan, console)
    queue = JobQueue(submission, record, trials, shared, tracking, stop, console)
    with open_display(SWEEP_LOG, partial(save_output, shared, console)) as log:
        if log is not None:
            log.console.print(f"submission {record.number} by {record.user}: {record.changes}", soft_wrap=True)
        if submission.follows:
            queue.follow()
        try:
            with storage_sync or nullcontext():
                errors = _run_with_progress(queue, storage_sync, console, log)
        except BaseException:  # after an error of Ray or a second signal, MLflow must not show a running sweep
            stop.close()
            rows = queue.read_rows()
            send_ended_trials(rows, queue.tracking)
            finish_mlflow_sweep_run(rows, queue.record.plan, queue.tracking, is_interrupted=True)
            raise
        if queue.record is not record or queue.lacks_sweep_run:
            queue.send_plan_to_mlflow()  # a retired trial may have got its run only after its retirement
        rows = [mark_failed_if_error(row, errors.get(row.path.name)) for row in queue.read_rows()]
        return finish_sweep(queue, rows, console)


class _TrialsToMirror:
    """The trials that the driver sends to MLflow: reused ones, and those that cannot write to the store themselves.

    Another thread reads `running` and `ended`, so they are replaced, and never changed.
    """

    def __init__(self, queue: JobQueue) -> None:
        self._queue = queue
        self._submission_name = ""
        self.running: frozenset[Path] = frozenset()
        self.ended: frozenset[Path] = frozenset()
        self.follow_queue()

    def follow_queue(self) -> None:
        queue, ended = self._queue, self.ended | self.running
        if self._submission_name != queue.record.name:
            self._submission_name = queue.record.name
            finished = [row.path.resolve() for row in queue.read_rows() if row.state in FINISHED_STATES]
            ended |= {path for path in finished if not (path / MIRROR_FILE).exists()}
        running = frozenset(job.path for job in queue.running.values())
        if queue.central_tracking is not None:
            self.running = running
        # A new run of a retired folder would replace the run of the same trial under its new name.
        self.ended = frozenset(
            path for path in ended - running if path.name in queue.trials or (path / MIRROR_FILE).exists()
        )


def _run_with_progress(
    queue: JobQueue, storage_sync: StorageSync | None, console: Console, log: SweepLog | None
) -> dict[str, str]:
    """Trains the base models and runs the trials, while showing their progress. Returns errors by trial folder."""
    submission = queue.submission
    to_run = _list_unfinished_trials(queue)
    while not to_run:
        if queue.close_unless_resubmitted():
            return {}
        queue.send_plan_to_mlflow()
        to_run = _list_unfinished_trials(queue)
    progress = _start_progress(queue, to_run, console)
    if submission.on_start is not None:
        submission.on_start(log.file if log else Path(os.devnull))
    from minrl.sweeps.ray_tune.tuner import run_jobs  # only here, because a finished sweep needs no Ray

    mirrored = _TrialsToMirror(queue)
    with (
        BaseModelTraining(submission.bases_dir) as bases,
        open_nonfatal_view(console, progress, "starting Ray", log.console if log else None) as view,
        mirror_trials_to_mlflow(lambda: mirrored.running, queue.tracking, list_ended=lambda: mirrored.ended),
    ):
        schedule = JobSchedule(queue, bases, storage_sync, console)

        def on_tick() -> None:
            schedule.follow()
            mirrored.follow_queue()
            try:
                _update_progress(view, progress, bases, queue)
            except BaseModelError as error:
                schedule.restart_after_base_error(error)

        run_jobs(schedule, on_tick)
    queue.follow()  # for the summary, if a submission came just before a stop
    return schedule.errors


def _list_unfinished_trials(queue: JobQueue) -> list[PlannedTrial]:
    rows = queue.read_rows(list(queue.jobs))
    return [queue.trials[row.path.name] for row in rows if row.state not in FINISHED_STATES]


def print_expected_time(submission: Submission, to_run: Sequence[PlannedTrial], console: Console) -> float | None:
    expected_s = None
    with warn_on_error("the time estimate"):
        expected_s = submission.estimate_seconds(to_run) if to_run else None
        if expected_s is not None:
            console.print(submission.describe_time(to_run, expected_s))
    return expected_s


def _start_progress(queue: JobQueue, to_run: Sequence[PlannedTrial], console: Console) -> SweepProgress:
    """Prints the expected time, and saves it for other processes."""
    submission, record = queue.submission, queue.record
    expected_s = print_expected_time(submission, to_run, console)
    concurrency = submission.choose_concurrency(to_run)
    if submission.address is None:
        with warn_on_error("the time estimate"):
            concurrency = compute_local_concurrency(to_run[0].config, concurrency, queue.jobs[to_run[0].directory].gpus)
    progress = SweepProgress(
        queue.glance_at_rows, submission.spec.name, record.plan["of"], concurrency, time.time(), expected_s
    )
    with warn_on_error(PROGRESS_DISPLAY):
        progress.save_timing(submission.sweep_dir)
    return progress


def _update_progress(view: NonfatalView, progress: SweepProgress, bases: BaseModelTraining, queue: JobQueue) -> None:
    """Runs several times per second: starts waiting base models, and shows what the trials are waiting for."""
    if queue.stop.is_requested():
        view.refresh("stopping: running trials finish their step and write a checkpoint")
        return
    base_progress = bases.progress()
    if base_progress is not None:
        view.refresh(f"training base models, each once: {base_progress:.0%}")
    elif queue.waiting_for and not queue.running:
        view.refresh(queue.waiting_for)
    else:
        with warn_on_error(PROGRESS_DISPLAY):
            view.refresh("" if progress.has_started() else "starting the trials' processes")
