"""Sends trials to MLflow from the sweep's driver or a worker.

MLflow's default store is an SQLite file, which would be corrupted if several machines wrote to it on a network file
system. So trials on a cluster write only to their folders, and the driver writes to the file. Workers take turns.
The driver also sends reused trials, which have no process.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from pathlib import Path

from minrl.core.addresses import parse_sqlite_path
from minrl.core.errors import ConfigError, DamagedError
from minrl.core.locks import acquire_file_lock, find_local_lock_option
from minrl.core.repeater import PeriodicThread
from minrl.records.directory import LifecycleState, TrialRecord
from minrl.records.repair import find_record_damage
from minrl.records.tracking.contents import RunEnd, read_final_status
from minrl.records.tracking.mirror import MlflowMirror
from minrl.records.tracking.store import MlflowTarget

MIRROR_INTERVAL_S = 5.0


@contextmanager
def lock_sqlite_store(uri: str | None) -> Iterator[None]:
    """Holds a lock, so that only one worker writes to MLflow's SQLite file. A server needs no lock."""
    file = parse_sqlite_path(uri) if uri else None
    if file is None:
        yield
        return
    file.parent.mkdir(parents=True, exist_ok=True)
    option = find_local_lock_option(file.parent)
    with open(file.with_name(f".{file.name}.turn"), "a") as lock_handle:
        if option or not acquire_file_lock(lock_handle, wait=True):
            lacking = f"file locks between machines (it is mounted with {option})" if option else "file locks"
            raise ConfigError(
                f"{file.parent} has no {lacking}, which workers need to share {file.name}: set --tracking-uri to an "
                "MLflow server, or add --offline"
            )
        yield


@contextmanager
def mirror_trials_to_mlflow(
    list_running: Callable[[], Iterable[Path]],
    tracking: MlflowTarget | None,
    store_lock: Callable[[], AbstractContextManager[None]] = nullcontext,
    list_ended: Callable[[], Iterable[Path]] = tuple,
) -> Iterator[None]:
    """Follows the folders of trials while the block runs, each time within `store_lock`.

    list_running: the trials whose jobs run. Their folders may still show the end of an earlier attempt.
    list_ended: the trials whose runs are to be completed and ended, unless they are running again.

    The end of the sweep sends the rest.
    """
    if tracking is None:
        yield
        return
    trials: dict[Path, _FollowedTrial] = {}

    def send_all_trials() -> None:
        for path in dict.fromkeys([*list_running(), *list_ended()]):
            if repeater.is_stopped:
                return
            trial = trials.setdefault(path, _FollowedTrial(path, tracking, store_lock))
            with suppress(DamagedError, FileNotFoundError):  # its files are just arriving from object storage
                if path in list_running():
                    trial.send_progress()
                else:
                    trial.send_end()

    repeater = PeriodicThread(send_all_trials, MIRROR_INTERVAL_S, "sends trials to MLflow")
    repeater.wake()
    with repeater:
        yield


class _FollowedTrial:
    """Opens and ends a trial's `MlflowMirror` as the trial's status changes."""

    def __init__(
        self, path: Path, tracking: MlflowTarget, store_lock: Callable[[], AbstractContextManager[None]]
    ) -> None:
        self._record, self._tracking, self._store_lock = TrialRecord(path), tracking, store_lock
        self._mirror: MlflowMirror | None = None
        self._sent_end: RunEnd | None = None

    def send_progress(self) -> None:
        """Sends nothing before the trial's first metrics."""
        status = self._record.status()
        if status is None or status.state is not LifecycleState.running or self._record.first_metrics() is None:
            return
        if self._is_intact():
            with self._store_lock():
                self._open_mirror().update()

    def send_end(self) -> None:
        end = read_final_status(self._record)
        if end is None or end == self._sent_end or not self._is_intact():
            return
        with self._store_lock():
            mirror = self._open_mirror()
            mirror.finish(*end)
        if not mirror.behind:
            self._mirror, self._sent_end = None, end

    def _is_intact(self) -> bool:
        return self._record.exists and next(find_record_damage(self._record), None) is None

    def _open_mirror(self) -> MlflowMirror:
        self._mirror = self._mirror or MlflowMirror(self._tracking, self._record)
        return self._mirror
