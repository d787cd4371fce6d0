"""Handles what earlier submissions of a sweep left: a driver or trials that still run, and results of other code."""

from __future__ import annotations

import math
import os
import shutil
import socket
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path

from rich.console import Console

from minrl.core.errors import ConfigError, DamagedError
from minrl.core.locks import hold_file_lock
from minrl.core.repeater import PeriodicThread
from minrl.core.slurm import SlurmError
from minrl.core.terminal import escape_unprintable
from minrl.core.values import join_truncated, pluralize
from minrl.sweeps.planning.ledger import TrialRow, TrialState
from minrl.sweeps.progress.resume_hint import describe_how_to_resume
from minrl.sweeps.progress.views import ReadRows
from minrl.sweeps.storage.presence import WAITING_FILE, list_live_workers
from minrl.sweeps.storage.shared_folder import WORKERS_DIR, SharedFolder
from minrl.sweeps.storage.slurm_jobs import describe_slurm_jobs, list_sweep_jobs, read_stop_time
from minrl.sweeps.storage.stopping import STOP_FILE, is_runner_ending
from minrl.trainer.records.directory import SUPERSEDED_DIR as SUPERSEDED_DIR
from minrl.trainer.records.directory import TrialRecord
from minrl.trainer.records.owner import HEARTBEAT_S, HEARTBEAT_TIMEOUT_S, describe_owner, is_process_alive
from minrl.trainer.records.tracking.parent import mark_trial_superseded

SWEEP_LOCK_FILE = ".lock"  # in the sweep's folder; contains the process that holds it
DRIVER_MARK = "driver"  # in that file, unless the process repairs or evaluates trials
MAX_LISTED_TRIALS = 4  # trials named in one line
MAX_CLOCK_OFFSET_S = 3600.0  # between this machine and a file server
SLURM_POLL_S = 15.0
ORPHANS_WAIT_S = 30.0  # Ray ends the trials of a killed driver within a few seconds


class SweepRunningError(ConfigError):
    """Another process is running this sweep."""


@contextmanager
def lock_sweep(sweep_dir: Path, is_driver: bool = False) -> Iterator[None]:
    """Allows one process to write a sweep's trials. The operating system releases the lock when the process ends."""
    with ExitStack() as stack:
        try:
            file = stack.enter_context(hold_file_lock(sweep_dir / SWEEP_LOCK_FILE, wait=False))
        except BlockingIOError:
            holder = "`minrl work`" if list_live_workers(SharedFolder(sweep_dir)) else "another `minrl sweep`"
            raise SweepRunningError(f"{sweep_dir} is being run by {holder}: wait for it, or stop it first") from None
        file.truncate(0)
        file.write(f"{os.getpid()} {socket.gethostname()} {DRIVER_MARK if is_driver else ''}")
        file.flush()
        try:
            with PeriodicThread(partial(_send_heartbeat, sweep_dir), HEARTBEAT_S, "heartbeat of the sweep's lock"):
                yield
        finally:
            file.truncate(0)


def _send_heartbeat(sweep_dir: Path) -> None:
    with suppress(OSError):  # the next one may succeed
        os.utime(sweep_dir / SWEEP_LOCK_FILE)


@contextmanager
def lock_sweep_shared(sweep_dir: Path) -> Iterator[None]:
    """Keeps `minrl sweep` from running the sweep within the block, but not other workers."""
    with ExitStack() as stack:
        try:
            file = stack.enter_context(hold_file_lock(sweep_dir / SWEEP_LOCK_FILE, wait=False, shared=True))
        except BlockingIOError:
            raise SweepRunningError(
                f"{sweep_dir} is being run by `minrl sweep`, which workers cannot join: wait for it, or stop it first"
            ) from None
        file.truncate(0)  # a driver that was killed has left its process there
        yield


def is_sweep_running(shared: SharedFolder) -> bool:
    """Whether a process is running the sweep. This does not try to take the lock, which could block another submission.

    A process on another host counts as long as it sends heartbeats.
    """
    return bool(list_live_workers(shared) or read_lock_holder(shared.path))


def watch_sweep_activity(shared: SharedFolder) -> Callable[[], bool]:
    """A function that says whether the sweep runs, or has Slurm jobs that wait. It asks Slurm only now and then."""
    has_jobs, asked_at = False, -math.inf

    def is_active() -> bool:
        nonlocal has_jobs, asked_at
        if is_sweep_running(shared):
            return True
        if time.monotonic() - asked_at > SLURM_POLL_S:
            asked_at = time.monotonic()
            with suppress(SlurmError):  # the last answer stays
                has_jobs = bool(list_sweep_jobs(shared, with_ending=True))
        return has_jobs

    return is_active


def read_lock_holder(sweep_dir: Path) -> list[str]:
    """The id and host of the process in `lock_sweep`, and perhaps `DRIVER_MARK`; empty if there is none."""
    try:
        pid, host, *marks = (sweep_dir / SWEEP_LOCK_FILE).read_text().split()
        touched_at = (sweep_dir / SWEEP_LOCK_FILE).stat().st_mtime
    except (FileNotFoundError, ValueError):
        return []
    if host == socket.gethostname():
        is_alive = is_process_alive(int(pid), touched_at + MAX_CLOCK_OFFSET_S)
    else:
        is_alive = time.time() - touched_at < HEARTBEAT_TIMEOUT_S
    return [pid, host, *marks] if is_alive else []


def list_runner_folders(shared: SharedFolder) -> list[Path]:
    """The folder with the stop file of each process that runs the sweep."""
    workers = [shared.path / WORKERS_DIR / worker for worker in list_live_workers(shared)]
    return [shared.path, *workers] if DRIVER_MARK in read_lock_holder(shared.path)[2:] else workers


def describe_sweep_activity(shared: SharedFolder, storage: str | None = None) -> list[str]:
    """Lines on the sweep's runners and Slurm jobs, or else on how to resume it."""
    try:
        jobs = list_sweep_jobs(shared, with_ending=True)
    except SlurmError as error:
        lines = describe_runners(shared) or describe_how_to_resume(shared.path, storage)
        return [escape_unprintable(f"the sweep's Slurm jobs are unknown: {error}"), *lines] if lines else []
    lines = [*describe_runners(shared), *describe_slurm_jobs(jobs)]
    if jobs and read_stop_time(shared) is not None:
        lines.append("the sweep is stopped, so its jobs take no further step until you submit it again")
    return lines or describe_how_to_resume(shared.path, storage)


def describe_runners(shared: SharedFolder) -> list[str]:
    """Lines on who runs the sweep, and what its trials wait for; empty if nothing runs it."""
    folders = list_runner_folders(shared)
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
    for folder in list_runner_folders(shared):
        with suppress(FileNotFoundError):
            lines += (folder / WAITING_FILE).read_text(errors="replace").splitlines()
    return list(dict.fromkeys(lines))


def wait_for_orphaned_trials(read_rows: ReadRows, console: Console) -> list[TrialRow]:
    """The state of all trials, after waiting until processes of a killed driver have ended.

    Those on other hosts count as running until their last heartbeat is too old.
    """
    started_at = time.monotonic()
    has_printed = False
    while True:
        rows = read_rows()
        running = [row for row in rows if row.state is TrialState.running]
        if not running:
            return rows
        status = TrialRecord(running[0].path).status()
        assert status is not None
        silence_s = 0.0 if status.host == socket.gethostname() else HEARTBEAT_TIMEOUT_S
        if time.monotonic() - started_at > silence_s + ORPHANS_WAIT_S:
            raise ConfigError(f"{running[0].path} is still being run {describe_owner(status, running[0].path)}")
        if not has_printed:
            console.print(f"waiting for {len(running)} trials of an earlier run to end")
            has_printed = True
        time.sleep(0.5)


def _find_resume_step(row: TrialRow) -> int | None:
    record = TrialRecord(row.path)
    return row.step if record.config().program.resume else record.checkpoint_step()


def describe_resumed_trials(to_run: Sequence[TrialRow]) -> list[str]:
    """Lines that say which trials resume, and from which step, and which start again. Empty if none had started."""
    started = [row for row in to_run if row.state is not TrialState.planned]
    resuming = []
    restarting = []
    shown_errors: set[str | None] = set()
    for row in started:
        step = _find_resume_step(row)
        total = f" of {row.steps}" if row.steps else ""
        failed = ""
        if row.state is TrialState.failed:
            failed = " after it failed" + ("" if row.reason in shown_errors else f" ({row.reason})")
            shown_errors.add(row.reason)
        if step is not None:
            resuming.append(f"{row.name} from step {step}{total}{failed}")
        elif row.ended_at is not None:
            restarting.append(f"{row.name}, which did not keep its state after step {row.ended_at}")
        else:
            restarting.append(f"{row.name}{failed or ', which was stopped'} before its first checkpoint")
    waiting = f"{len(to_run) - len(started)} not begun yet" if started and len(started) < len(to_run) else ""
    fresh = "; ".join(filter(None, (join_truncated(restarting, MAX_LISTED_TRIALS, "; "), waiting)))
    lines = {"resuming": join_truncated(resuming, MAX_LISTED_TRIALS, "; "), "from the start": fresh}
    return [f"{heading}: {names}" for heading, names in lines.items() if names]


def has_checkpoint(row: TrialRow) -> bool:
    """Whether a started trial has a checkpoint to resume from."""
    return TrialRecord(row.path).checkpoint_step() is not None


def supersede_trials(rows: Sequence[TrialRow], sweep: str, uri: str | None) -> None:
    """Moves trials of other code to another folder, because results of different code cannot form one trial."""
    for row in rows:
        if uri is not None:
            mark_trial_superseded(uri, row.trial_id, sweep, row.path.parent)
        shutil.move(row.path, make_superseded_path(row.path))


def make_superseded_path(trial: Path) -> Path:
    """A free path for a trial in the folder of superseded trials, which is created."""
    try:
        code = str(TrialRecord(trial).environment().get("code_hash", "unknown"))[:8]
    except (DamagedError, FileNotFoundError):
        code = "unknown"
    target = trial.parent / SUPERSEDED_DIR / f"{trial.name}-{code}"
    target.parent.mkdir(exist_ok=True)
    names = (target if number == 1 else target.with_name(f"{target.name}.{number}") for number in range(1, 10_000))
    return next(name for name in names if not name.exists())
