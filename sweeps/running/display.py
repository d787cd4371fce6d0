"""Shows the progress of a driver's queue, in the terminal and in the sweep's log."""

import os
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from rich.console import Console

from minrl.core.nonfatal import open_display, warn_on_error
from minrl.sweeps.planning.estimate.duration import compute_local_concurrency
from minrl.sweeps.planning.trials import (
    PlannedTrial,
)
from minrl.sweeps.progress.logs import SWEEP_LOG, SweepLog, save_output
from minrl.sweeps.progress.views import NonfatalView, SweepProgress, open_nonfatal_view
from minrl.sweeps.running.local_limits import (
    choose_concurrency,
    describe_time,
    estimate_seconds,
)
from minrl.sweeps.running.options import RunOptions
from minrl.sweeps.running.planned_sweep import PlannedSweep
from minrl.sweeps.running.queue import JobQueue
from minrl.sweeps.storage.bases import BaseModelTraining
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.trainer.trial.display.progress import PROGRESS_DISPLAY


@contextmanager
def open_sweep_log(queue: JobQueue, shared: SharedFolder, console: Console) -> Iterator[SweepLog | None]:
    """Saves what the block prints, for `minrl logs`."""
    with open_display(SWEEP_LOG, partial(save_output, shared, console)) as log:
        if log is not None:
            record = queue.record
            log.console.print(f"submission {record.number} by {record.user}: {record.changes}", soft_wrap=True)
        yield log


@contextmanager
def show_progress(
    queue: JobQueue, progress: SweepProgress, bases: BaseModelTraining, console: Console, log: SweepLog | None
) -> Iterator[Callable[[], None]]:
    """Yields a function that refreshes the display. That also starts waiting base models, and raises their errors."""
    with open_nonfatal_view(console, progress, "starting Ray", log.console if log else None) as view:
        yield partial(_update_progress, view, progress, bases, queue)


def print_expected_time(
    sweep: PlannedSweep, to_run: Sequence[PlannedTrial], options: RunOptions, console: Console
) -> float | None:
    expected_s = None
    with warn_on_error("the time estimate"):
        expected_s = estimate_seconds(sweep, to_run, options)
        if expected_s is not None:
            console.print(describe_time(sweep, to_run, expected_s))
    return expected_s


def announce_start(
    queue: JobQueue, to_run: Sequence[PlannedTrial], console: Console, log: SweepLog | None
) -> SweepProgress:
    """Prints the expected time, and saves it for other processes. ``--detach`` then returns."""
    sweep, options, record = queue.sweep, queue.options, queue.record
    expected_s = print_expected_time(sweep, to_run, options, console)
    concurrency = choose_concurrency(sweep, to_run, options)
    if options.address is None:
        with warn_on_error("the time estimate"):
            concurrency = compute_local_concurrency(to_run[0].config, concurrency, queue.jobs[to_run[0].directory].gpus)
    progress = SweepProgress(
        queue.glance_at_rows, sweep.spec.name, record.plan["of"], concurrency, time.time(), expected_s
    )
    with warn_on_error(PROGRESS_DISPLAY):
        progress.save_timing(sweep.sweep_dir)
    if options.on_start is not None:
        options.on_start(log.file if log else Path(os.devnull))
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
