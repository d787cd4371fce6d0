"""The folder of a sweep as its workers share it: on a disk that all machines see, or in object storage.

Workers coordinate through small JSON files, each in its own folder. Names are relative to the sweep's folder.
"""

import json
import logging
import os
import shutil
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import Any
from uuid import uuid4

from minrl.core.errors import ConfigError, MachineError
from minrl.core.files import read_bytes, read_json, write_json
from minrl.core.full_disk import skip_without_space
from minrl.core.repeater import PeriodicThread
from minrl.records.plan import PLAN_FILE, SUBMISSIONS_DIR
from minrl.sweeps.planning.ledger import RECORDS_ONLY_FILE, require_sweep
from minrl.sweeps.storage.objects import ObjectStorage, SyncedFolder, get_object_mtime
from minrl.sweeps.storage.stopping import STOP_FILE, add_stop_line
from minrl.sweeps.storage.sync import LOCAL_ONLY_FOLDERS, SYNC_INTERVAL_S, is_record_file

WORKERS_DIR = ".workers"  # has a folder for each worker
SUBMIT_LOCK_FILE = ".submit.lock"  # is empty, unless `slurm_jobs.record_stop` has found the disk full
MTIME_TOLERANCE_S = 1.0  # of times in object storage

log = logging.getLogger(__name__)


class SharedFolder:
    """A sweep's folder on a disk that all machines see. The disk may lack file locks."""

    def __init__(self, path: Path) -> None:
        self.path = path

    # --- how workers coordinate ---------------------------------------------------------------------------------------

    def list_subfolders(self, folder: str) -> list[str]:
        """The subfolders of `folder`, sorted."""
        return sorted(path.name for path in (self.path / folder).glob("[!.]*"))

    def read(self, name: str) -> dict[str, Any]:
        return read_json(self.path / name)

    def read_bytes(self, name: str) -> bytes:
        return read_bytes(self.path / name)

    def list_file_sizes(self, folder: str) -> dict[str, int]:
        return {file.name: file.stat().st_size for file in (self.path / folder).glob("[!.]*")}

    def read_mtime(self, name: str) -> float:
        """In seconds since the epoch, by the clock of the disk or the storage."""
        return (self.path / name).stat().st_mtime

    def write(self, name: str, content: Mapping[str, Any]) -> None:
        write_json(self.path / name, content)

    def create(self, name: str, content: Mapping[str, Any]) -> bool:
        """Writes a file in a new folder. If several machines try this at the same time, only one gets True."""
        folder = (self.path / name).parent
        staging_dir = folder.with_name(f".{uuid4().hex}")
        staging_dir.mkdir(parents=True)
        try:
            write_json(staging_dir / Path(name).name, content)
            os.rename(staging_dir, folder)  # fails if the folder has files, also on disks without locks
        except OSError:
            if not folder.exists():
                raise
        finally:
            shutil.rmtree(staging_dir, ignore_errors=True)
        return self.read(name) == content

    def touch(self, name: str) -> None:
        """Makes a file look new. Raises FileNotFoundError if another machine has removed it."""
        os.utime(self.path / name)

    def remove(self, folder: str) -> None:
        shutil.rmtree(self.path / folder, ignore_errors=True)

    def stop(self, worker: str) -> None:
        """Asks a worker to end after its current step."""
        add_stop_line(self.path / WORKERS_DIR / worker / STOP_FILE)

    # --- the records of trials ----------------------------------------------------------------------------------------

    def refresh(self) -> None:
        """Makes what other machines have written visible in `path`.

        An NFS client then looks at the folder again. New files may otherwise be missing for a minute.
        """
        with skip_without_space(), NamedTemporaryFile(dir=self.path, prefix="."):
            pass

    @contextmanager
    def keep_refreshed(self) -> Iterator[None]:
        """Keeps `path` up to date while the block runs."""
        yield

    @contextmanager
    def edit_trial_folder(self, trial: Path, with_models: bool = False) -> Iterator[None]:
        """Shares what the block changes in the folder of a trial that no other machine trains.

        with_models: the block also needs checkpoints and models.
        """
        yield

    def publish(self, file: Path) -> None:
        """Shares a file in `path` that this process has written."""


class ObjectStorageFolder(SharedFolder):
    """A sweep's folder in object storage. `path` is a copy on this machine, without checkpoints and models."""

    def __init__(self, path: Path, storage: ObjectStorage) -> None:
        super().__init__(path)
        self._storage = storage
        self._synced_folder = SyncedFolder(storage, path.name, path, exclude=LOCAL_ONLY_FOLDERS)
        self._transfer_lock = threading.RLock()  # one transfer at a time

    def list_subfolders(self, folder: str) -> list[str]:
        return sorted({name.partition("/")[0] for name in self._storage.list_objects(f"{self.path.name}/{folder}")})

    def read(self, name: str) -> dict[str, Any]:
        content: dict[str, Any] = json.loads(self._storage.read(self._get_object_name(name)))
        return content

    def read_bytes(self, name: str) -> bytes:
        return self._storage.read(self._get_object_name(name))

    def list_file_sizes(self, folder: str) -> dict[str, int]:
        return {name: info["size"] for name, info in self._storage.list_objects(self._get_object_name(folder)).items()}

    def read_mtime(self, name: str) -> float:
        folder, _, file = self._get_object_name(name).rpartition("/")
        objects = self._storage.list_objects(folder)
        if file not in objects:
            raise FileNotFoundError(name)
        return get_object_mtime(objects[file])

    def write(self, name: str, content: Mapping[str, Any]) -> None:
        self._storage.write(self._get_object_name(name), json.dumps(content).encode())

    def create(self, name: str, content: Mapping[str, Any]) -> bool:
        self._storage.create(self._get_object_name(name), json.dumps(content).encode())
        return self.read(name) == content  # the answer to a successful request may have been lost

    def touch(self, name: str) -> None:
        self.write(name, self.read(name))

    def remove(self, folder: str) -> None:
        for name in self._storage.list_objects(self._get_object_name(folder)):
            self._storage.remove(self._get_object_name(f"{folder}/{name}"))
        super().remove(folder)

    def stop(self, worker: str) -> None:
        self._storage.write(self._get_object_name(f"{WORKERS_DIR}/{worker}/{STOP_FILE}"), b"stop\n")

    def download_records(self) -> None:
        """Fetches the records of all trials, before the first `refresh`.

        Raises `ConfigError` if a trial has continued here without the storage, which has older files or none.
        """
        objects = self._storage.list_objects(self.path.name)
        for file in self.path.glob("*/status.json"):
            info = objects.get(f"{file.parent.name}/{file.name}")
            if info is None or file.stat().st_mtime > get_object_mtime(info) + MTIME_TOLERANCE_S:
                raise ConfigError(f"{file.parent} is newer than in {self._storage.uri}: choose another --runs-dir")
        self.refresh()

    def refresh(self) -> None:
        with self._transfer_lock:
            self._synced_folder.pull(is_record_file)
        if self.path.is_dir() and not (self.path / RECORDS_ONLY_FILE).exists():
            (self.path / RECORDS_ONLY_FILE).touch()
        for worker in super().list_subfolders(WORKERS_DIR):  # of this machine
            stop_file = f"{WORKERS_DIR}/{worker}/{STOP_FILE}"
            with suppress(FileNotFoundError):
                self._storage.download(self._get_object_name(stop_file), self.path / stop_file)

    @contextmanager
    def keep_refreshed(self) -> Iterator[None]:
        def refresh_or_warn() -> None:
            try:
                self.refresh()
            except (MachineError, OSError) as error:  # the disk may be full for a moment
                log.warning("%s", error)

        repeater = PeriodicThread(refresh_or_warn, SYNC_INTERVAL_S, "fetches records of trials")
        repeater.start()
        try:
            yield
        finally:
            repeater.stop()
            self.refresh()

    @contextmanager
    def edit_trial_folder(self, trial: Path, with_models: bool = False) -> Iterator[None]:
        with self._transfer_lock:
            trial_folder = SyncedFolder(self._storage, self._get_object_name(trial.name), trial)
            trial_folder.pull(lambda name: with_models or is_record_file(name))
            yield
            trial_folder.push()
            self.refresh()

    def publish(self, file: Path) -> None:
        self._storage.upload(file, self._get_object_name(file.relative_to(self.path).as_posix()))

    def _get_object_name(self, name: str) -> str:
        return f"{self.path.name}/{name}"


def open_shared_sweep_folder(sweep: str, runs_dir: Path, uri: str | None) -> SharedFolder:
    """The folder of an existing sweep; with `uri`, of one in object storage, whose records are then in `runs_dir`."""
    if uri is None:
        return SharedFolder(runs_dir / require_sweep(sweep, runs_dir))
    storage = ObjectStorage(uri)
    with storage.temporary_marker():
        if not storage.exists(f"{sweep}/{PLAN_FILE}") and not storage.list_objects(f"{sweep}/{SUBMISSIONS_DIR}"):
            raise ConfigError(f"no sweep {sweep!r} in {uri}")
    shared = ObjectStorageFolder(runs_dir / sweep, storage)
    shared.download_records()
    return shared
