"""One sweep, on one page: expand the file, match, record, run, summarize.

A *submission* is the sweep file with the command's options. It is recorded in the sweep's folder, and a *runner* takes
its jobs from the newest record. So a later submission changes a sweep while it runs. Each job is one trial, a variant
with one seed, and calls `trainer.trial.run`. It writes its own folder, of which MLflow gets a copy.

The runner is Ray Tune's *driver*, on this machine or on a Ray cluster. Without Ray, *workers* take jobs from the same
queue, and have the same end (`running.workers.worker`). On Slurm, the login node does the steps up to the record
(`slurm.submitting`), and its jobs are the runners.
"""

from contextlib import ExitStack, nullcontext
from functools import partial

from rich.console import Console

from minrl.sweeps.planning.expansion import expand_sweep
from minrl.sweeps.planning.history import read_history
from minrl.sweeps.planning.ledger import read_ledger
from minrl.sweeps.planning.submissions import SubmissionRecord
from minrl.sweeps.progress.conclusion import mark_failed_if_error
from minrl.sweeps.progress.logs import SweepLog
from minrl.sweeps.ray_tune.scheduling import JobSchedule
from minrl.sweeps.ray_tune.starting import check_nodes_and_storage, handle_stop, start_ray_and_check_mlflow
from minrl.sweeps.running.activity import leave_to_runners
from minrl.sweeps.running.display import announce_start, open_sweep_log, show_progress
from minrl.sweeps.running.driver_mirror import copy_trials_to_mlflow, update_mlflow_sweep_run
from minrl.sweeps.running.ending import finish_sweep
from minrl.sweeps.running.following import end_needless_job, mark_if_slurm_has_jobs
from minrl.sweeps.running.locks import lock_sweep, take_turn, wait_for_sweep_lock
from minrl.sweeps.running.options import RunOptions
from minrl.sweeps.running.planned_sweep import PlannedSweep, attach_evaluations, match_sweep
from minrl.sweeps.running.queue import JobQueue
from minrl.sweeps.running.repair.leftovers import wait_for_orphaned_trials
from minrl.sweeps.running.submission import Submission, keep_planned_evaluation, plan_again, plan_sweep
from minrl.sweeps.running.submitting import open_sweep_folder, print_plan, record_submission
from minrl.sweeps.running.sweep_checks import check_machine, check_sweep
from minrl.sweeps.running.tracking import open_tracking
from minrl.sweeps.storage.bases import BaseModelError, BaseModelTraining
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.sweeps.storage.stopping import StopRequest
from minrl.sweeps.storage.sync import StorageSync


def submit_sweep(submission: Submission, console: Console) -> int:
    """`minrl sweep`: runs the unfinished trials. Returns 0, 1 if a trial failed, or 130 or 143 if stopped.

    Raises `ConfigError` before anything is written if something is wrong with the sweep, the machine or the store.
    """
    spec, choices = submission.spec, submission.choices
    options = mark_if_slurm_has_jobs(submission.options, submission.sweep_dir, console)
    history = read_history(submission.sweep_dir)
    missing: list[str] = []
    has_storage = options.storage is not None

    spec = keep_planned_evaluation(spec, choices, history, has_storage)
    trials = expand_sweep(spec, choices, history, missing, has_storage)  # 1. what should exist
    sweep = match_sweep(spec, choices, history, trials)  # 2. what of it exists already
    sweep = attach_evaluations(sweep, has_storage, missing)
    check_sweep(sweep, options, missing, console)
    check_nodes_and_storage(sweep, options, console)
    shared, storage_sync = open_sweep_folder(sweep.sweep_dir, options.storage, console)
    if storage_sync is not None:  # object storage may have seeds that were added elsewhere
        sweep = plan_again(sweep, options)
    summary = print_plan(sweep, options, console)

    with handle_stop(sweep, options, console) as stop:
        # Ray starts before the record, so that nothing is written if it fails. A running sweep gets no second Ray.
        with start_ray_and_check_mlflow(sweep, options, shared, stop, console), ExitStack() as driver_lock:
            with take_turn(shared, stop, driver_lock, console, options.by_slurm) as is_driver:
                sweep, record = record_submission(sweep, options, summary, shared, console, not is_driver)  # 3. record
            if is_driver:
                return _run_and_summarize(sweep, options, record, shared, storage_sync, stop, console)
        # The sweep has runners already. A command returns at once, and Python waits for them.
        return leave_to_runners(sweep, options, record, shared, console)
    return stop.exit_code or 0  # a signal has ended the block


def _run_and_summarize(
    sweep: PlannedSweep,
    options: RunOptions,
    record: SubmissionRecord,
    shared: SharedFolder,
    storage_sync: StorageSync | None,
    stop: StopRequest,
    console: Console,
) -> int:
    """Runs the trials of this submission and of later ones. Then stores and prints the results."""
    options, tracking = open_tracking(options, sweep.sweep_dir, record.plan, console)
    queue = JobQueue(sweep, options, record, shared, tracking, stop, console)
    with open_sweep_log(queue, shared, console) as log:
        with update_mlflow_sweep_run(queue), storage_sync or nullcontext():
            if options.follows:  # see `follow_sweep`: its record may not be the newest
                queue.follow()
            errors = _run_with_tune(queue, storage_sync, console, log)  # 4. run
        rows = [mark_failed_if_error(row, errors.get(row.path.name)) for row in queue.read_rows()]
        return finish_sweep(queue, rows, console)  # 5. summarize


def _run_with_tune(
    queue: JobQueue, storage_sync: StorageSync | None, console: Console, log: SweepLog | None
) -> dict[str, str]:
    """Runs each job as a trial of Ray Tune. Returns Tune's errors by trial folder.

    A *base model*, from which trials start, is trained first if the sweep asks for one.
    The schedule chooses which job starts next, and on which GPUs. Tune starts its process, and restarts it if it dies.
    """
    if not (to_run := queue.list_trials_or_close()):
        return {}
    progress = announce_start(queue, to_run, console, log)
    from minrl.sweeps.ray_tune.tuner import run_jobs  # only here, because a finished sweep needs no Ray

    with (
        BaseModelTraining(queue.sweep.bases_dir) as bases,
        show_progress(queue, progress, bases, console, log) as refresh_progress,
        copy_trials_to_mlflow(queue) as refresh_mlflow,
    ):
        schedule = JobSchedule(queue, bases, storage_sync, console)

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


def follow_sweep(submission: Submission, console: Console) -> int:
    """`minrl sweep --follow`, as in a Slurm job: drives the newest submission, and records none.

    It ends at once if the sweep is stopped or finished. `choices.resumes` is the record from which it starts.
    """
    options, record = submission.options, submission.choices.resumes
    assert record is not None
    shared, storage_sync = open_sweep_folder(submission.sweep_dir, options.storage, console)
    if end_needless_job(shared, console):
        return 0
    sweep = plan_sweep(submission)
    check_machine(sweep, options, console)
    check_nodes_and_storage(sweep, options, console)
    with handle_stop(sweep, options, console) as stop, ExitStack() as driver_lock:
        wait_for_sweep_lock(partial(lock_sweep, shared.path, is_driver=True), shared, driver_lock, console)
        driver_lock.enter_context(stop.fresh_stop_file())
        if end_needless_job(shared, console):  # `minrl stop` may have come while it waited
            return 0
        wait_for_orphaned_trials(partial(read_ledger, shared.path), console)
        return _run_and_summarize(sweep, options, record, shared, storage_sync, stop, console)
    return stop.exit_code or 0
