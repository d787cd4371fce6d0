"""Tracks the workers of a sweep. Each has a subfolder with its host, its lock and a heartbeat."""

import os
import socket
import time
from contextlib import ExitStack, suppress
from enum import StrEnum
from pathlib import Path
from types import TracebackType
from typing import Self, cast
from uuid import uuid4

from minrl.core.errors import MachineError
from minrl.core.files import write_json
from minrl.core.locks import is_locked, own_file
from minrl.core.repeater import PeriodicThread
from minrl.core.slurm import read_current_attempt
from minrl.records.owner import HEARTBEAT_S, HEARTBEAT_TIMEOUT_S
from minrl.records.runners import WorkerProcess
from minrl.sweeps.storage.shared_folder import WORKERS_DIR, SharedFolder

PROCESS_FILE = "process.json"  # its time is the worker's newest heartbeat
LOCK_FILE = ".lock"  # next to it, on the worker's machine
WAITING_FILE = ".waiting"  # next to the stop file of a runner: what its next trial waits for
MAX_HEARTBEAT_DELAY_S = 3 * HEARTBEAT_S  # a network file system may show a heartbeat a minute late
DISCONNECT_TIMEOUT_S = HEARTBEAT_TIMEOUT_S - 2 * HEARTBEAT_S  # without an answer of the storage


class WorkerLiveness(StrEnum):
    """Whether a worker is there. silent: on another machine, from which no heartbeat was seen lately."""

    alive = "alive"
    silent = "silent"
    gone = "gone"


class WorkerPresence:
    """Registers this process as a worker, and sends heartbeats while the block runs. `folder` is local."""

    def __init__(self, shared: SharedFolder) -> None:
        self.name = f"{socket.gethostname()}-{os.getpid()}-{uuid4().hex[:8]}"
        self.folder = shared.path / WORKERS_DIR / self.name
        self._shared = shared
        self._disconnected_since: float | None = None
        self._lock = ExitStack()
        self._heartbeat = PeriodicThread(self._send_heartbeat, HEARTBEAT_S, "heartbeat of the worker")

    def __enter__(self) -> Self:
        process: WorkerProcess = {"host": socket.gethostname(), "pid": os.getpid()}
        if (attempt := read_current_attempt()) is not None:
            process |= {"slurm_job": attempt.job_id, "restarts": attempt.restarts}
        if (lock := self._shared.describe_lock(self.folder / LOCK_FILE)) is not None:
            process["lock"] = lock
        self._lock.enter_context(own_file(self.folder / LOCK_FILE))
        self._shared.write(f"{_get_worker_folder(self.name)}/{PROCESS_FILE}", process)
        write_json(self.folder / PROCESS_FILE, process)  # also for commands that see only this machine's copy
        self._heartbeat.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, tb: TracebackType | None) -> None:
        self._heartbeat.stop()
        with self._lock:
            self._shared.remove(_get_worker_folder(self.name))

    def is_evicted(self) -> bool:
        """Whether other workers have counted this one as gone."""
        return not (self.folder / PROCESS_FILE).exists()

    def is_disconnected(self) -> bool:
        """Whether other workers may soon count this one as gone, because its heartbeats do not reach them."""
        since = self._disconnected_since
        return since is not None and time.monotonic() - since > DISCONNECT_TIMEOUT_S

    def _send_heartbeat(self) -> None:
        self._disconnected_since = self._disconnected_since or time.monotonic()
        with suppress(MachineError, OSError):  # the next heartbeat may succeed
            try:
                self._shared.touch(f"{_get_worker_folder(self.name)}/{PROCESS_FILE}")
            except FileNotFoundError:
                self._shared.remove(_get_worker_folder(self.name))
                self._heartbeat.stop()
                return
            self._disconnected_since = None


class WorkerMonitor:
    """Observes the workers of a sweep.

    A worker on another machine counts as gone after `HEARTBEAT_TIMEOUT_S` without a new heartbeat. The time is measured
    here, because the clocks of two machines may differ by more than that. It starts again if this process could not
    look for a while: the storage may have been unreachable for all workers. If Slurm has given that worker up, and
    requeued its job as this one, the heartbeat's age is enough.
    """

    def __init__(self, shared: SharedFolder) -> None:
        self._shared = shared
        # By worker: its newest heartbeat, when that was first seen here, and whether it followed another one. The first
        # one that is seen may be hours old.
        self._heartbeats: dict[str, tuple[float, float, bool]] = {}
        self._checked_at: dict[str, float] = {}

    def check_liveness(self, worker: str) -> WorkerLiveness:
        try:
            process, heartbeat_at = _read_process_and_heartbeat(self._shared, worker)
        except FileNotFoundError:
            return WorkerLiveness.gone
        if (holds_lock := _holds_lock(self._shared, worker, process)) is not None:
            return WorkerLiveness.alive if holds_lock else WorkerLiveness.gone
        if _is_earlier_attempt(process) and time.time() - heartbeat_at >= HEARTBEAT_TIMEOUT_S:
            return WorkerLiveness.gone
        now = time.monotonic()
        if worker not in self._heartbeats or heartbeat_at != self._heartbeats[worker][0]:
            self._heartbeats[worker] = heartbeat_at, now, worker in self._heartbeats
        elif now - self._checked_at[worker] > DISCONNECT_TIMEOUT_S:
            self._heartbeats[worker] = heartbeat_at, now, False
        self._checked_at[worker] = now
        _, seen_at, has_advanced = self._heartbeats[worker]
        if now - seen_at >= HEARTBEAT_TIMEOUT_S:
            return WorkerLiveness.gone
        return WorkerLiveness.alive if has_advanced and now - seen_at < MAX_HEARTBEAT_DELAY_S else WorkerLiveness.silent

    def evict(self, worker: str) -> None:
        """Removes a worker that is gone. If it is still there after all, it notices this, and ends."""
        self._shared.remove(_get_worker_folder(worker))


def list_live_workers(shared: SharedFolder) -> list[str]:
    """The workers that seem alive by their newest heartbeat. `WorkerMonitor` observes them over time."""
    return [worker for worker in shared.list_subfolders(WORKERS_DIR) if _seems_alive(shared, worker)]


def _seems_alive(shared: SharedFolder, worker: str) -> bool:
    try:
        process, heartbeat_at = _read_process_and_heartbeat(shared, worker)
    except FileNotFoundError:
        return False
    holds_lock = _holds_lock(shared, worker, process)
    return time.time() - heartbeat_at < HEARTBEAT_TIMEOUT_S if holds_lock is None else holds_lock


def _holds_lock(shared: SharedFolder, worker: str, process: WorkerProcess) -> bool | None:
    """None if only its heartbeat shows whether the worker is there."""
    if process["host"] != socket.gethostname():
        return None
    return is_locked(Path(process.get("lock", shared.path / WORKERS_DIR / worker / LOCK_FILE)), process["pid"])


def _is_earlier_attempt(process: WorkerProcess) -> bool:
    attempt = read_current_attempt()
    return attempt is not None and process.get("slurm_job") == attempt.job_id and process["restarts"] < attempt.restarts


def _read_process_and_heartbeat(shared: SharedFolder, worker: str) -> tuple[WorkerProcess, float]:
    """A worker's process, and the time of its newest heartbeat. Raises FileNotFoundError if it is gone or corrupted."""
    file = f"{_get_worker_folder(worker)}/{PROCESS_FILE}"
    try:
        return cast(WorkerProcess, shared.read(file)), shared.read_mtime(file)
    except ValueError as error:  # `minrl doctor` reports it
        raise FileNotFoundError(file) from error


def stop_workers(shared: SharedFolder) -> int:
    """Asks all workers to end after their current step. Returns their number."""
    live_workers = list_live_workers(shared)
    for worker in live_workers:
        shared.stop(worker)
    return len(live_workers)


def _get_worker_folder(worker: str) -> str:
    return f"{WORKERS_DIR}/{worker}"
