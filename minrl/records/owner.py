"""Finds out which process writes a trial's directory, and whether it still runs.

The owner locks a file in the directory, and the kernel releases the lock when the process ends. Readers look for that
lock, because a killed trial still has the status `running`. For an owner on another host they use the age of its
heartbeat.
"""

import math
import os
import shutil
import socket
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from minrl.core.errors import ConfigError, DamagedError
from minrl.core.locks import acquire_despite_probes, acquire_file_lock, is_locked, show_ownership
from minrl.core.repeater import PeriodicThread
from minrl.records.directory import LifecycleState, TrialRecord, TrialStatus
from minrl.records.place import read_trial_place

HEARTBEAT_TIMEOUT_S = 180.0  # an owner on another host counts as gone after this long without a heartbeat
HEARTBEAT_S = 30.0  # a status is written only after a step, and a step or an evaluation can take longer
POLL_INTERVAL_S = 0.5  # readers see what a trial is doing after this delay at most
SUBPROCESS_LOCK_FILE = ".command.lock"  # in the trial's directory: subprocesses that may outlive the trial lock it
HEARTBEAT_FILE = (
    "alive"  # a file in the trial's directory, which its owner locks, touches, and writes its current phase to
)


@contextmanager
def lock_trial_dir(trial: Path) -> Iterator[None]:
    """Reserves the trial's directory for this process while the block runs, and creates it if it is missing.

    Raises `ConfigError` with the owner if another process has it. The directory is removed if nothing was written
    there.
    """
    new_parents = [folder for folder in trial.parents if not folder.exists()]
    status = _read_status_or_none(trial)
    running = status is not None and resolve_state(status, trial) is LifecycleState.running
    owner = describe_owner(status, trial) if status is not None and running else None
    file, supports_locks = _acquire_lock_file(trial)
    try:
        if owner is not None and status is not None and (_is_on_other_host(status) or not supports_locks):
            raise ConfigError(f"{trial} is being run {owner}")
        with show_ownership(trial / HEARTBEAT_FILE, supports_locks):
            yield
    finally:
        if {path.name for path in trial.glob("*")} == {HEARTBEAT_FILE}:
            shutil.rmtree(trial, ignore_errors=True)
            with suppress(OSError):  # the folder holds another trial by now
                for folder in new_parents:
                    folder.rmdir()
        os.close(file)


def wait_for_remote_owner(trial: Path, stopped: Callable[[], bool]) -> bool:
    """Waits while an owner on another host may still run the trial. Returns False once `stopped` is true.

    For callers that know that the owner died.
    """
    while (
        (status := _read_status_or_none(trial))
        and status.state is LifecycleState.running
        and _is_on_other_host(status)
        and is_owner_alive(status, trial)
    ):
        if stopped():
            return False
        time.sleep(POLL_INTERVAL_S)
    return True


def _read_status_or_none(trial: Path) -> TrialStatus | None:
    """The status; None if it is damaged. That does not block the trial, because its next owner repairs the file."""
    try:
        return TrialRecord(trial).job_record().status()
    except DamagedError:
        return None


def _acquire_lock_file(trial: Path) -> tuple[int, bool]:
    """The open lock file of `trial`, for `os.close`, and whether this file system supports locks.

    After locking, the file is checked again, because its last owner may have removed it in between.
    """
    while True:
        try:
            trial.mkdir(parents=True, exist_ok=True)
            file = os.open(trial / HEARTBEAT_FILE, os.O_RDWR | os.O_CREAT, 0o666)
        except FileNotFoundError:  # the last owner has just removed the folder
            continue
        try:
            if not acquire_despite_probes(file):
                return file, False
            if os.path.samestat(os.fstat(file), os.stat(trial / HEARTBEAT_FILE)):
                return file, True
        except BlockingIOError:
            os.close(file)
            status = _read_status_or_none(trial)
            owner = describe_owner(status, trial) if status else "by another process: wait for it, or stop it first"
            raise ConfigError(f"{trial} is being run {owner}") from None
        except FileNotFoundError:
            pass
        os.close(file)


def describe_owner(status: TrialStatus, trial: Path) -> str:
    """Which process runs a trial, and what the user can do about it."""
    if not _is_on_other_host(status):
        return f"by process {status.pid}: wait for it, or stop it first"
    silent_s = time.time() - _last_heartbeat_time(status, trial)
    return (
        f"on {status.host}, last heard of {max(silent_s, 0):.0f} s ago: wait for it, or stop it first "
        f"(it counts as gone after {HEARTBEAT_TIMEOUT_S / 60:g} min of silence)"
    )


@contextmanager
def run_heartbeat(trial: Path, every_s: float = HEARTBEAT_S) -> Iterator[Callable[[str], None]]:
    """Touches the trial's file `HEARTBEAT_FILE` from a thread while the block runs.

    Yields a function that takes the trial's current phase, which the thread writes to the file. A status is written
    only after a step, which may take minutes, and this shows readers what happens meanwhile. Phases of a few
    milliseconds are mostly never written.
    """
    current_phase = written_phase = ""
    touched_at = -math.inf

    def set_phase(phase: str) -> None:
        nonlocal current_phase
        current_phase = phase

    def beat() -> None:
        nonlocal written_phase, touched_at
        with suppress(OSError):  # a disk that is full for a moment must not stop the heartbeat
            if (phase := current_phase) != written_phase:
                (trial / HEARTBEAT_FILE).write_text(phase)
                written_phase = phase
            elif time.monotonic() >= touched_at + every_s:
                (trial / HEARTBEAT_FILE).touch()
                touched_at = time.monotonic()

    with PeriodicThread(beat, min(every_s, POLL_INTERVAL_S), "heartbeat of the trial") as repeater:
        repeater.wake()
        yield set_phase


def read_current_phase(trial: Path) -> str | None:
    """The phase that the owner of a trial noted last."""
    try:
        return (trial / HEARTBEAT_FILE).read_text(errors="replace") or None
    except OSError:
        return None


def resolve_state(status: TrialStatus, trial: Path) -> LifecycleState:
    """The state of the trial in this directory. A killed process leaves `running`, which then means `interrupted`."""
    is_dead = status.state is LifecycleState.running and not is_owner_alive(status, trial)
    return LifecycleState.interrupted if is_dead else status.state


def is_owner_alive(status: TrialStatus, trial: Path) -> bool:
    """Whether the process that wrote `status` in the directory `trial` still runs."""
    if not _is_on_other_host(status):
        scratch = read_trial_place(trial, status.host).scratch
        files = [Path(folder, HEARTBEAT_FILE) for folder in (trial, scratch) if folder is not None]
        locks = {is_locked(file, status.pid) for file in files if os.path.exists(file)}
        if True in locks or None not in locks:
            return True in locks
    return time.time() - _last_heartbeat_time(status, trial) < HEARTBEAT_TIMEOUT_S


def _is_on_other_host(status: TrialStatus) -> bool:
    return status.host != socket.gethostname() or os.name != "posix"  # Windows only reads trials, also those of WSL


def _last_heartbeat_time(status: TrialStatus, trial: Path) -> float:
    """When the owner last wrote a status or touched `HEARTBEAT_FILE`, in seconds since the epoch."""
    try:
        return max(status.updated_at, (trial / HEARTBEAT_FILE).stat().st_mtime)
    except FileNotFoundError:
        return status.updated_at


def has_live_subprocess(path: Path) -> bool:
    """Whether a subprocess of the trial in `path` is left."""
    try:
        with open(path / SUBPROCESS_LOCK_FILE) as lock:
            acquire_file_lock(lock, wait=False, shared=True)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False
