"""Describes and awaits what runs a sweep: a driver, workers, or Slurm jobs."""

import math
import signal
import time
from collections.abc import Callable
from contextlib import suppress

from rich.console import Console

from minrl.core.commands import format_cli_command
from minrl.core.slurm import SlurmError
from minrl.core.terminal import escape_unprintable
from minrl.core.values import pluralize
from minrl.records.submissions import SubmissionRecord
from minrl.sweeps.file.changes import TrialSelection
from minrl.sweeps.planning.ledger import FINISHED_STATES, TrialState, read_ledger
from minrl.sweeps.progress.resume_hint import describe_how_to_resume
from minrl.sweeps.running.display import print_expected_time
from minrl.sweeps.running.killed_jobs import correct_killed_trials, list_surviving_runners
from minrl.sweeps.running.locks import (
    RUNNER_POLL_S,
    is_sweep_running,
    read_lock_holder,
)
from minrl.sweeps.running.options import RunOptions
from minrl.sweeps.running.planned_sweep import PlannedSweep
from minrl.sweeps.storage.presence import WAITING_FILE
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.sweeps.storage.slurm_jobs import (
    describe_slurm_jobs,
    has_work_for_jobs,
    list_sweep_jobs,
    read_stop_time,
)
from minrl.sweeps.storage.stopping import STOP_FILE, is_runner_ending

SLURM_POLL_S = 15.0


def watch_sweep_activity(shared: SharedFolder) -> Callable[[], bool]:
    """A function that returns whether the sweep runs, or has Slurm jobs that will train it. It seldom asks Slurm."""
    has_jobs, asked_at = False, -math.inf

    def is_active() -> bool:
        nonlocal has_jobs, asked_at
        if is_sweep_running(shared):
            return True
        if time.monotonic() - asked_at > SLURM_POLL_S:
            asked_at = time.monotonic()
            with suppress(SlurmError):  # the last answer stays
                jobs = list_sweep_jobs(shared, with_ending=True, patience_s=0)
                has_jobs = any(not job.is_waiting for job in jobs) or (bool(jobs) and has_work_for_jobs(shared))
        return has_jobs

    return is_active


def describe_sweep_activity(shared: SharedFolder) -> list[str]:
    """Lines on the sweep's runners and Slurm jobs, or else on how to resume it."""
    try:
        jobs = list_sweep_jobs(shared, with_ending=True, patience_s=0)
    except SlurmError as error:
        lines = describe_runners(shared) or describe_how_to_resume(shared)
        return [escape_unprintable(f"the sweep's Slurm jobs are unknown: {error}"), *lines] if lines else []
    lines = [*describe_runners(shared), *describe_slurm_jobs(jobs)]
    if jobs and read_stop_time(shared) is not None:
        lines.append("the sweep is stopped, so its jobs take no further step until you submit it again")
    return lines or describe_how_to_resume(shared, correct_killed_trials(read_ledger(shared.path)))


def summarize_slurm_jobs(shared: SharedFolder) -> list[dict[str, str]] | None:
    """For JSON: the sweep's jobs that wait or run; None if Slurm cannot be asked."""
    try:
        jobs = list_sweep_jobs(shared, with_ending=True, patience_s=0)
    except SlurmError:
        return None
    return [{"id": job.label, "state": job.state, "nodes": job.nodes, "reason": job.reason} for job in jobs]


def describe_runners(shared: SharedFolder) -> list[str]:
    """Lines on who runs the sweep, and what its trials wait for; empty if nothing runs it."""
    folders = list_surviving_runners(shared)
    if not folders:
        return []
    holder = read_lock_holder(shared.path)
    who = f"process {holder[0]} on {holder[1]}" if holder else pluralize(len(folders), "worker")
    if all(is_runner_ending(folder / STOP_FILE) for folder in folders):
        return [f"run by {who}, and about to stop"]
    return [f"run by {who}", *read_waiting_lines(shared)]


def read_waiting_lines(shared: SharedFolder) -> list[str]:
    """What the runners' next trials wait for, and the GPUs that they skip."""
    lines = []
    for folder in list_surviving_runners(shared):
        with suppress(FileNotFoundError):
            lines += (folder / WAITING_FILE).read_text(errors="replace").splitlines()
    return list(dict.fromkeys(lines))


def leave_to_runners(
    sweep: PlannedSweep, options: RunOptions, record: SubmissionRecord, shared: SharedFolder, console: Console
) -> int:
    """Prints that other processes run the submission. With `options.waits`, returns their result as an exit code."""
    print_expected_time(sweep, sweep.to_run, options, console)
    name = sweep.spec.name
    logs = format_cli_command(f"logs {name}", sweep.runs_dir)
    state = "has Slurm jobs, and" if options.by_slurm else "is running, and"
    console.print(f"{name} {state} follows submission {record.number}: `{logs}` shows it", soft_wrap=True)
    return wait_for_runners(shared, sweep.choices.selection) if options.waits else 0


def wait_for_runners(shared: SharedFolder, selection: TrialSelection) -> int:
    """Returns once nothing runs the sweep, with the exit code that `minrl sweep` would have."""
    is_active = watch_sweep_activity(shared)
    while is_active():
        time.sleep(RUNNER_POLL_S)
    shared.refresh()
    states = {row.state for row in read_ledger(shared.path) if selection.includes(row.variant, row.seed)}
    states -= set(FINISHED_STATES)
    if states - {TrialState.failed}:
        return 128 + signal.SIGTERM
    return int(bool(states))
