"""The folder of a sweep in object storage, with a copy on this machine."""

import json
import logging
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from typing import Any

from minrl.core.errors import ConfigError, MachineError
from minrl.core.repeater import PeriodicThread
from minrl.sweeps.planning.ledger import RECORDS_ONLY_FILE
from minrl.sweeps.storage.objects.base_models import has_base_model, upload_base_model
from minrl.sweeps.storage.objects.bucket import Bucket, SyncedFolder, get_object_mtime
from minrl.sweeps.storage.objects.driver_sync import LOCAL_ONLY_FOLDERS, SYNC_INTERVAL_S, DriverSync, is_record_file
from minrl.sweeps.storage.objects.trial import STOP_OBJECT
from minrl.sweeps.storage.shared_folder import WORKERS_DIR, SharedFolder
from minrl.sweeps.storage.stopping import STOP_FILE
from minrl.sweeps.storage.trial import BASES_DIR

MTIME_TOLERANCE_S = 1.0  # of times in object storage

log = logging.getLogger(__name__)


class ObjectStorageFolder(SharedFolder):
    """A sweep's folder in object storage. `path` is a copy on this machine, without checkpoints and models."""

    def __init__(self, path: Path, bucket: Bucket) -> None:
        super().__init__(path)
        self._bucket = bucket
        self._synced_folder = SyncedFolder(bucket, path.name, path, exclude=LOCAL_ONLY_FOLDERS)
        self._transfer_lock = threading.RLock()  # one transfer at a time
        self._driver_sync = DriverSync(bucket, path)
        self.command_options = ("--storage", bucket.uri)

    def fetch_for_driver(self, is_running: Callable[[SharedFolder], bool]) -> bool:
        with self._bucket.temporary_marker():
            pass  # only checks that it is writable
        if is_running(self):
            self.refresh()
        else:
            self._driver_sync.download()
        return True

    def fetch_for_worker(self) -> bool:
        self._bucket.require_conditional_writes()
        self._bucket.remove(self._get_object_name(STOP_OBJECT))  # has stopped an earlier `minrl sweep`
        self.download_records()
        return True

    @contextmanager
    def share_as_driver(self) -> Iterator[None]:
        with self._driver_sync:
            yield

    def share_base_models(self, names: Iterable[str]) -> None:
        self._driver_sync.add_base_models(names)

    def provide_base_model(
        self,
        name: str,
        train: Callable[[], bool],
        lease: Callable[[], AbstractContextManager[bool]],
        wait: Callable[[], bool],
    ) -> bool:
        """Only one worker trains it, because machines would differ."""
        while not has_base_model(self._bucket, name):
            with lease() as is_leased:
                if not (train() if is_leased else wait()):
                    return False
                if is_leased:
                    upload_base_model(self._bucket, name, self.path.parent / BASES_DIR)
        return True

    def list_subfolders(self, folder: str) -> list[str]:
        return sorted({name.partition("/")[0] for name in self._bucket.list_objects(f"{self.path.name}/{folder}")})

    def read(self, name: str) -> dict[str, Any]:
        content: dict[str, Any] = json.loads(self._bucket.read(self._get_object_name(name)))
        return content

    def read_bytes(self, name: str) -> bytes:
        return self._bucket.read(self._get_object_name(name))

    def list_file_sizes(self, folder: str) -> dict[str, int]:
        return {name: info["size"] for name, info in self._bucket.list_objects(self._get_object_name(folder)).items()}

    def read_mtime(self, name: str) -> float:
        folder, _, file = self._get_object_name(name).rpartition("/")
        objects = self._bucket.list_objects(folder)
        if file not in objects:
            raise FileNotFoundError(name)
        return get_object_mtime(objects[file])

    def write(self, name: str, content: Mapping[str, Any]) -> None:
        self._bucket.write(self._get_object_name(name), json.dumps(content).encode())

    def create(self, name: str, content: Mapping[str, Any]) -> bool:
        self._bucket.create(self._get_object_name(name), json.dumps(content).encode())
        return self.read(name) == content  # the answer to a successful request may have been lost

    def touch(self, name: str) -> None:
        self.write(name, self.read(name))

    def remove(self, folder: str) -> None:
        for name in self._bucket.list_objects(self._get_object_name(folder)):
            self._bucket.remove(self._get_object_name(f"{folder}/{name}"))
        super().remove(folder)

    def describe_lock(self, file: Path) -> str | None:
        return str(file.absolute())  # other processes of this machine may have their own copy

    def stop(self, worker: str) -> None:
        self._bucket.write(self._get_object_name(f"{WORKERS_DIR}/{worker}/{STOP_FILE}"), b"stop\n")

    def download_records(self) -> None:
        """Fetches the records of all trials, before the first `refresh`.

        Raises `ConfigError` if a trial has continued here without the storage, which has older files or none.
        """
        objects = self._bucket.list_objects(self.path.name)
        for file in self.path.glob("*/status.json"):
            info = objects.get(f"{file.parent.name}/{file.name}")
            if info is None or file.stat().st_mtime > get_object_mtime(info) + MTIME_TOLERANCE_S:
                raise ConfigError(f"{file.parent} is newer than in {self._bucket.uri}: choose another --runs-dir")
        self.refresh()

    def refresh(self) -> None:
        with self._transfer_lock:
            self._synced_folder.pull(is_record_file)
        if self.path.is_dir() and not (self.path / RECORDS_ONLY_FILE).exists():
            (self.path / RECORDS_ONLY_FILE).touch()
        for worker in super().list_subfolders(WORKERS_DIR):  # of this machine
            stop_file = f"{WORKERS_DIR}/{worker}/{STOP_FILE}"
            with suppress(FileNotFoundError):
                self._bucket.download(self._get_object_name(stop_file), self.path / stop_file)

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
            trial_folder = SyncedFolder(self._bucket, self._get_object_name(trial.name), trial)
            trial_folder.pull(lambda name: with_models or is_record_file(name))
            yield
            trial_folder.push()
            self.refresh()

    def publish(self, file: Path) -> None:
        self._bucket.upload(file, self._get_object_name(file.relative_to(self.path).as_posix()))

    def _get_object_name(self, name: str) -> str:
        return f"{self.path.name}/{name}"
