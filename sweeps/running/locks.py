"""Decides which process runs a sweep, and keeps submissions and the ends of runners apart.

Processes communicate only through files. A submission and the end of a runner take the same lock, so no submission goes
to a runner that has ended.
"""

import itertools
import os
import socket
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext, suppress
from functools import partial
from pathlib import Path
from typing import IO

from rich.console import Console

from minrl.core.errors import ConfigError
from minrl.core.full_disk import skip_without_space
from minrl.core.locks import hold_file_lock, is_locked, own_file
from minrl.core.repeater import PeriodicThread
from minrl.core.slurm import read_current_attempt
from minrl.records.owner import HEARTBEAT_S, HEARTBEAT_TIMEOUT_S
from minrl.sweeps.storage.presence import list_live_workers
from minrl.sweeps.storage.shared_folder import SUBMIT_LOCK_FILE, WORKERS_DIR, SharedFolder
from minrl.sweeps.storage.slurm_jobs import (
    has_queued_jobs,
)
from minrl.sweeps.storage.stopping import STOP_ALL, STOP_FILE, StopRequest, is_runner_ending, read_stop_lines

SWEEP_LOCK_FILE = ".lock"  # in the sweep's folder; contains the process that holds it
DRIVER_MARK = "driver"  # in that file, unless the process repairs or evaluates trials
JOB_MARK = "job="  # in that file, before the attempt of its Slurm job
RUNNER_POLL_S = 0.5


class SweepRunningError(ConfigError):
    """Another process is running this sweep."""


@contextmanager
def lock_sweep(sweep_dir: Path, is_driver: bool = False) -> Iterator[None]:
    """Allows one process to write a sweep's trials. The operating system releases the lock when the process ends.

    Only a driver needs free space for this, because other commands must be able to find it.
    """
    allow_full_disk = nullcontext if is_driver else skip_without_space
    marks = [DRIVER_MARK if is_driver else ""]
    if (attempt := read_current_attempt()) is not None:
        marks.append(f"{JOB_MARK}{attempt.name}")
    with ExitStack() as stack:
        try:
            with allow_full_disk():  # if not even the file can be created, no process holds it
                file = stack.enter_context(own_file(sweep_dir / SWEEP_LOCK_FILE))
                file.truncate(0)
                stack.callback(file.truncate, 0)
                os.write(file.fileno(), " ".join([str(os.getpid()), socket.gethostname(), *marks]).encode())
        except BlockingIOError:
            holder = "`minrl work`" if list_live_workers(SharedFolder(sweep_dir)) else "another `minrl sweep`"
            raise SweepRunningError(f"{sweep_dir} is being run by {holder}: wait for it, or stop it first") from None
        with PeriodicThread(partial(_send_heartbeat, sweep_dir), HEARTBEAT_S, "heartbeat of the sweep's lock"):
            yield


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
    """Whether a process is running the sweep. One on another host counts as long as it sends heartbeats."""
    return bool(list_live_workers(shared) or read_lock_holder(shared.path))


def read_lock_holder(sweep_dir: Path) -> list[str]:
    """The id and host of the process in `lock_sweep`, and perhaps its marks; empty if there is none."""
    try:
        pid, host, *marks = (sweep_dir / SWEEP_LOCK_FILE).read_text().split()
        touched_at = (sweep_dir / SWEEP_LOCK_FILE).stat().st_mtime
    except FileNotFoundError, ValueError:
        return []
    is_alive = is_locked(sweep_dir / SWEEP_LOCK_FILE, int(pid)) if host == socket.gethostname() else None
    if is_alive is None:
        is_alive = time.time() - touched_at < HEARTBEAT_TIMEOUT_S
    return [pid, host, *marks] if is_alive else []


def list_runner_folders(shared: SharedFolder) -> list[Path]:
    """The folder with the stop file of each process that runs the sweep."""
    workers = [shared.path / WORKERS_DIR / worker for worker in list_live_workers(shared)]
    return [shared.path, *workers] if DRIVER_MARK in read_lock_holder(shared.path)[2:] else workers


def lock_submissions(sweep_dir: Path) -> AbstractContextManager[IO[str]]:
    """Keeps other submissions, and the end of a runner, waiting until the block has ended."""
    return hold_file_lock(sweep_dir / SUBMIT_LOCK_FILE)


@contextmanager
def take_turn(
    shared: SharedFolder, stop: StopRequest, stack: ExitStack, console: Console, by_slurm: bool
) -> Iterator[bool]:
    """Holds `lock_submissions` within the block. Yields whether this process is the driver, until `stack` closes.

    Otherwise, a runner will follow the submission. If all runners are ending, this first waits for them.
    by_slurm: the sweep has jobs in Slurm's queue, so this process must not train.
    """
    for attempt in itertools.count():
        with lock_submissions(shared.path):
            has_jobs = by_slurm and has_queued_jobs(shared)
            if by_slurm and not has_jobs:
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


def wait_for_sweep_lock(
    lock: Callable[[], AbstractContextManager[None]], shared: SharedFolder, stack: ExitStack, console: Console
) -> None:
    """Takes the lock until `stack` closes. Its holder may be stopping, or on a node that has just died.

    Raises `SweepRunningError` if it does neither.
    """
    deadline = None
    while True:
        try:
            stack.enter_context(lock())
            return
        except SweepRunningError:
            if deadline is None:
                console.print("waiting for the process that runs the sweep to end")
                deadline = time.monotonic() + HEARTBEAT_TIMEOUT_S + HEARTBEAT_S
            elif time.monotonic() > deadline and STOP_ALL not in read_stop_lines(shared.path / STOP_FILE):
                raise
        time.sleep(RUNNER_POLL_S)
