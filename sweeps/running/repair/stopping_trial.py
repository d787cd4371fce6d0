"""Stops sweeps until they are run again, or some of their trials for good."""

import os
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from minrl.core.errors import ConfigError, DamagedError, did_you_mean
from minrl.core.full_disk import skip_without_space
from minrl.core.keys import EVALUATIONS
from minrl.core.slurm import SlurmError
from minrl.core.terminal import escape_unprintable
from minrl.core.values import join_truncated, pluralize
from minrl.records.abandoned import move_aside
from minrl.records.checksums import CHECKSUMS_FILE
from minrl.records.directory import RESULT_FOLDERS, LifecycleState, TrialRecord, TrialStatus
from minrl.records.owner import lock_trial_dir
from minrl.records.reevaluation import FINAL_EVAL_FILE, delete_final_evaluation
from minrl.records.stop_request import STOP_FILE, read_stop_request, request_stop
from minrl.sweeps.planning.ledger import FINISHED_STATES, TrialRow, TrialState, read_ledger
from minrl.sweeps.running.locks import list_runner_folders
from minrl.sweeps.storage.presence import stop_workers
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.sweeps.storage.slurm_jobs import (
    cancel_waiting_jobs,
    has_queued_jobs,
    has_used_slurm,
    list_sweep_jobs,
    mark_job_ending,
    record_stop,
)
from minrl.sweeps.storage.stopping import STOP_FILE as RUNNER_STOP_FILE
from minrl.sweeps.storage.stopping import add_stop_line


def stop_sweeps(sweeps: Sequence[SharedFolder]) -> list[str]:
    """Stops the sweeps until they are submitted again. Returns a message for each.

    Raises `ConfigError` if none is running, or may still have jobs in Slurm's queue.
    """
    messages = {shared.path.name: _stop_sweep(shared) for shared in sweeps}
    lines = []
    for name, text in messages.items():
        prefix = f"{name}: " if len(sweeps) > 1 else ""
        lines.append(f"{name} has no workers, and is not running" if text is None else prefix + text)
    if not any(messages.values()):
        raise ConfigError(f"{'; '.join(lines)}. Add --trial NAME to stop one trial, or --address for a cluster")
    return lines


def _stop_sweep(shared: SharedFolder) -> str | None:
    name = shared.path.name
    # minrl may not know all jobs of a user's own script.
    may_have_jobs = has_used_slurm(shared) and any(row.state not in FINISHED_STATES for row in read_ledger(shared.path))
    if not may_have_jobs and not list_runner_folders(shared) and not has_queued_jobs(shared):
        return None
    record_stop(shared)  # first, so that a runner which is just starting sees either this or its stop file
    parts = [_cancel_slurm_jobs(shared)]
    command = "minrl sweep"
    if num_workers := stop_workers(shared):
        subject = "1 worker ends after its" if num_workers == 1 else f"{num_workers} workers end after their"
        parts.append(f"{subject} current step")
        command = "minrl work"
    elif list_runner_folders(shared):
        add_stop_line(shared.path / RUNNER_STOP_FILE)
        parts.append(f"{name} stops after the current steps")
    advice = "submit the sweep again" if has_used_slurm(shared) else f"run `{command}` again"
    outcome = ", and ".join(filter(None, parts)) or f"no job will train {name}"
    return f"{outcome}: {advice} to resume"


def _cancel_slurm_jobs(shared: SharedFolder) -> str:
    """Returns what has happened to the waiting jobs. Those that stay end at their start."""
    try:
        jobs = list_sweep_jobs(shared)
        for job in jobs:
            if not job.is_waiting:
                mark_job_ending(shared, job.attempt)
        num_cancelled = cancel_waiting_jobs(jobs, shared.path)
    except SlurmError as error:
        return escape_unprintable(f"waiting jobs stay in the queue, but will train nothing ({error})")
    num_left = sum(job.is_waiting for job in jobs) - num_cancelled
    counts = {"cancelled": num_cancelled, "of other users or scripts will train nothing": num_left}
    return ", ".join(f"{pluralize(count, 'waiting job')} {fate}" for fate, count in counts.items() if count)


def stop_trials(
    sweeps: Sequence[SharedFolder], names: Sequence[str], variants: Sequence[str], reason: str, undo: bool = False
) -> list[str]:
    """Stops the named trials and those of the `variants` in each sweep, or undoes that. Returns a message for each.

    Raises `ConfigError` without any change if a name is unknown, or if there is nothing to do for any trial.
    """
    chosen = [(shared, row) for shared in sweeps for row in _select_rows(read_ledger(shared.path), names, variants)]
    messages, obstacles = [], []
    # Waiting trials come first, so that none takes the place of one that has just stopped.
    for shared, row in sorted(chosen, key=lambda pair: pair[1].state is TrialState.running):
        prefix = f"{shared.path.name}: " if len(sweeps) > 1 else ""
        try:
            with shared.edit_trial_folder(row.path):
                messages.append(prefix + (undo_trial_stop(row) if undo else stop_trial(row, reason)))
        except ConfigError as error:
            obstacles.append(f"{prefix}{error}")
    if not messages:
        raise ConfigError(join_truncated(obstacles, 3, "; "))
    return messages + obstacles


def _select_rows(rows: Sequence[TrialRow], names: Sequence[str], variants: Sequence[str]) -> list[TrialRow]:
    known = list(dict.fromkeys(row.variant for row in rows))
    for variant in variants:
        if variant not in known:
            raise ConfigError(f"no variant {variant!r}{did_you_mean(variant, known)}; there: {', '.join(known)}")
    paths = {find_trial(rows, name).path for name in names}
    return [row for row in rows if row.path in paths or row.variant in variants]


def find_trial(rows: Sequence[TrialRow], name: str) -> TrialRow:
    """Finds a trial by its short name (``grpo-seed0``), its folder, or ``grpo, seed 0``. Raises `ConfigError`."""
    names = {get_short_trial_name(row): row for row in rows}
    known = {**names, **{row.path.name: row for row in rows}, **{row.name: row for row in rows}}
    if name not in known:
        raise ConfigError(
            f"no trial {name!r}{did_you_mean(name, list(names))}: `minrl status SWEEP --trials` lists them"
        )
    return known[name]


def get_short_trial_name(row: TrialRow) -> str:
    """The name of the trial's folder without the id at the end."""
    return row.path.name.rpartition("-")[0]


def stop_trial(row: TrialRow, reason: str) -> str:
    """Stops the trial, and returns a message about what happens now. Raises `ConfigError` if it has already ended."""
    if row.state in FINISHED_STATES:
        raise ConfigError(f"{row.name} has ended already: it is {row.state}")
    if row.is_trained:
        raise ConfigError(f"{row.name} is trained, and only its evaluation is left: stop the whole sweep instead")
    request_stop(row.path, reason, list_runner_folders(SharedFolder(row.path.parent)))
    if row.state is TrialState.running:
        return f"{row.name} stops after its current step"
    with skip_without_space():  # the request alone keeps it from starting
        _write_state(TrialRecord(row.path), LifecycleState.stopped, reason)
    return f"{row.name} is stopped: it will not start again"


def undo_trial_stop(row: TrialRow) -> str:
    """Undoes `stop_trial`, and returns a message. Raises `ConfigError` if the trial was not stopped that way."""
    if read_stop_request(row.path) is None:
        raise ConfigError(f"{row.name} was not stopped by `minrl stop`: it is {row.state}")
    (row.path / STOP_FILE).unlink()
    if row.state is TrialState.running:
        return f"{row.name} continues"
    record = TrialRecord(row.path)
    if _write_state(record, LifecycleState.interrupted, None):
        (row.path / CHECKSUMS_FILE).unlink(missing_ok=True)
        results = [row.path / name for name in (FINAL_EVAL_FILE, *RESULT_FOLDERS, EVALUATIONS)]
        move_aside(row.path, results, "the stopped trial continues, so these are the results of other weights")
        delete_final_evaluation(record)
    else:
        with suppress(OSError):  # not empty, because the trial has started
            os.rmdir(row.path)
    return f"{row.name} is planned again: run the sweep again to train it"


def _write_state(record: TrialRecord, state: LifecycleState, reason: str | None) -> bool:
    """Writes the state of a trial that is not running. Returns False if the trial has no status yet."""
    status: TrialStatus | None = None
    with suppress(DamagedError):  # the next run of the sweep repairs the status
        status = record.status()
    if status is None:
        return False
    with lock_trial_dir(record.path):
        record.write_status(replace(status, state=state, reason=reason))
    return True
