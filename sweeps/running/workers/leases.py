"""Assigns the trials of a sweep to workers with leases.

A lease is a folder ``TRIAL.NUMBER`` with one file. Only one worker can create it (`SharedFolder.create`). Leases are
never removed, and the highest number counts. So a worker that sees an outdated list of them cannot take a trial that
another one has.
"""

import socket
from collections.abc import Sequence
from dataclasses import asdict, replace
from enum import StrEnum

from minrl.records.directory import TrialRecord
from minrl.records.runners import TrialLease
from minrl.sweeps.planning.ledger import FINISHED_STATES, TrialRow, TrialState
from minrl.sweeps.storage.presence import WorkerLiveness, WorkerMonitor
from minrl.sweeps.storage.shared_folder import SharedFolder

LEASES_DIR = ".leases"  # in the sweep's folder
LEASE_FILE = "lease.json"


class TrialAvailability(StrEnum):
    """What a worker may do with a trial. over: nothing is left to train. unclear: its worker may be gone."""

    free = "free"
    taken = "taken"
    unclear = "unclear"
    over = "over"


class LeaseManager:
    """Acquires and releases leases for one worker. `rows` are the trials' states when the worker starts.

    Workers that start after a trial has failed train it once more, like a sweep that is submitted again.
    """

    def __init__(self, shared: SharedFolder, worker_name: str, rows: Sequence[TrialRow]) -> None:
        self._shared, self._worker_name = shared, worker_name
        self._monitor = WorkerMonitor(shared)
        self._released: dict[str, TrialLease] = {}  # which no longer change
        self.allow_retries(rows)

    def allow_retries(self, rows: Sequence[TrialRow]) -> None:
        """Lets this worker train the trials once more that have failed so far."""
        newest = self.read_newest()
        self._failed_before = {
            row.path.name: _get_lease_number(newest.get(row.path.name))
            for row in rows
            if row.state is TrialState.failed
        }

    def read_newest(self) -> dict[str, TrialLease]:
        """The lease that counts, for each trial that has had one."""
        numbers: dict[str, int] = {}
        for name in self._shared.list_subfolders(LEASES_DIR):
            trial, _, number = name.rpartition(".")
            numbers[trial] = max(int(number), numbers.get(trial, 0))
        return {trial: self._read_lease(trial, number) for trial, number in numbers.items()}

    def check_availability(self, row: TrialRow, lease: TrialLease | None) -> TrialAvailability:
        """Whether this worker can take the trial. `lease` is the newest one."""
        if row.state in FINISHED_STATES:
            return TrialAvailability.over
        if lease is None or lease.worker is None:
            if row.state is TrialState.failed:
                return (
                    TrialAvailability.free
                    if self._failed_before.get(row.path.name) == _get_lease_number(lease)
                    else TrialAvailability.over
                )
            return TrialAvailability.unclear if row.state is TrialState.running else TrialAvailability.free
        if lease.worker != self._worker_name:  # this worker asks only while it trains nothing
            liveness = self._monitor.check_liveness(lease.worker)
            if liveness is not WorkerLiveness.gone:
                return TrialAvailability.taken if liveness is WorkerLiveness.alive else TrialAvailability.unclear
        return TrialAvailability.unclear if _is_still_running_locally(row) else TrialAvailability.free

    def acquire(self, row: TrialRow, previous: TrialLease | None) -> TrialLease | None:
        """The lease of a free trial; None if another worker was faster. `previous` is the newest one.

        Afterwards, this machine sees all files of the trial's earlier workers.
        """
        was_abandoned = previous is not None and previous.worker is not None
        num_deaths = previous.died + 1 if previous and was_abandoned and row.step <= previous.step else 0
        lease = TrialLease(row.path.name, _get_lease_number(previous) + 1, self._worker_name, row.step, num_deaths)
        if not self._shared.create(_get_lease_path(lease.trial, lease.number), asdict(lease)):
            return None
        if previous is not None and previous.worker not in (None, self._worker_name):
            self._monitor.evict(str(previous.worker))
        self._shared.refresh()
        return lease

    def release(self, lease: TrialLease) -> None:
        """Releases the lease of a trial that has ended."""
        self._shared.write(_get_lease_path(lease.trial, lease.number), asdict(replace(lease, worker=None)))

    def _read_lease(self, trial: str, number: int) -> TrialLease:
        path = _get_lease_path(trial, number)
        try:
            lease = self._released.get(path) or TrialLease(**self._shared.read(path))
        except FileNotFoundError, ValueError, TypeError:  # the trial's status still shows whether it runs
            return TrialLease(trial, number, None, 0)
        if lease.worker is None:
            self._released[path] = lease
        return lease


def _get_lease_path(trial: str, number: int) -> str:
    return f"{LEASES_DIR}/{trial}.{number}/{LEASE_FILE}"


def _get_lease_number(lease: TrialLease | None) -> int:
    return 0 if lease is None else lease.number


def _is_still_running_locally(row: TrialRow) -> bool:
    """Whether the trial's process still runs on this machine. It ends soon after its worker."""
    if row.state is not TrialState.running:
        return False
    status = TrialRecord(row.path).job_record().status()
    return status is not None and status.host == socket.gethostname()
