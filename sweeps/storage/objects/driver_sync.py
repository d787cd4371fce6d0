"""Synchronises the driver's runs folder with object storage: sends plans and base models, and fetches results."""

import logging
from collections.abc import Iterable
from pathlib import Path
from types import TracebackType
from typing import Self

from minrl.core.errors import MachineError
from minrl.core.repeater import PeriodicThread
from minrl.records.directory import POLICIES_DIR
from minrl.records.stop_request import STOP_FILE as TRIAL_STOP_FILE
from minrl.sweeps.storage.objects.base_models import download_base_model, has_base_model, upload_base_model
from minrl.sweeps.storage.objects.bucket import Bucket, SyncedFolder
from minrl.sweeps.storage.objects.trial import STOP_OBJECT
from minrl.sweeps.storage.shared_folder import LOGS_DIR
from minrl.sweeps.storage.stopping import CLOSED, STOP_FILE, read_stop_lines
from minrl.sweeps.storage.trial import BASES_DIR

log = logging.getLogger(__name__)

SYNC_INTERVAL_S = 2.0
# Folders that are fetched only at the end.
LARGE_FOLDERS = ("checkpoints", "policy", POLICIES_DIR, "output", "abandoned")
# Subfolders that are not synchronised, because only the driver's machine uses them. Runners send their own logs.
LOCAL_ONLY_FOLDERS = (LOGS_DIR, "figures", "explain")


class DriverSync:
    """Synchronises a sweep's folder with storage while the block runs. Call `download` first for earlier results."""

    def __init__(self, bucket: Bucket, sweep_dir: Path) -> None:
        self._bucket, self._sweep_dir = bucket, sweep_dir
        self._synced_folder = SyncedFolder(bucket, sweep_dir.name, sweep_dir, exclude=LOCAL_ONLY_FOLDERS)
        self._bases_to_upload: set[str] = set()
        self._stopped: set[str] = set()  # trials whose stop request is already in the storage
        self._sent_stop_lines: list[str] = []
        self._repeater = PeriodicThread(self._sync_once, SYNC_INTERVAL_S, "synchronises the sweep with its storage")

    def download(self) -> None:
        """Fetches results of earlier submissions, for example from another machine or after the driver was killed.

        Files that are newer here stay unchanged: their trials have continued without the storage.
        """
        self._synced_folder.pull(over_newer=False)

    def add_base_models(self, bases: Iterable[str]) -> None:
        """Downloads the base models that the storage has. The others are uploaded once they are trained."""
        self._bases_to_upload |= {name for name in bases if not self._download_base_model(name)}

    def __enter__(self) -> Self:
        self._bucket.remove(f"{self._sweep_dir.name}/{STOP_OBJECT}")
        self._synced_folder.push()
        self._synced_folder.mark_in_sync()
        self._repeater.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, tb: TracebackType | None) -> None:
        self._repeater.stop()
        self._synced_folder.pull()

    def _download_base_model(self, name: str) -> bool:
        bases_dir = self._sweep_dir.parent / BASES_DIR
        return download_base_model(self._bucket, name, bases_dir) and has_base_model(self._bucket, name)

    def _sync_once(self) -> None:
        try:
            lines = [line for line in read_stop_lines(self._sweep_dir / STOP_FILE) if line != CLOSED]
            if lines != self._sent_stop_lines:
                self._bucket.write(f"{self._sweep_dir.name}/{STOP_OBJECT}", "\n".join(lines).encode())
                self._sent_stop_lines = lines
            self._upload_stop_requests()
            self._upload_base_models()
            self._synced_folder.pull(is_record_file)
        except (MachineError, OSError) as error:  # also for a full disk, because a stop request must still be sent
            log.warning("%s", error)

    def _upload_stop_requests(self) -> None:
        """Copies requests to stop a trial to the storage, where the trial's node looks for them."""
        for file in self._sweep_dir.glob(f"*/{TRIAL_STOP_FILE}"):
            if (trial := file.parent.name) not in self._stopped:
                self._bucket.upload(file, f"{self._sweep_dir.name}/{trial}/{TRIAL_STOP_FILE}")
                self._stopped.add(trial)

    def _upload_base_models(self) -> None:
        for name in [
            name for name in self._bases_to_upload.copy() if (self._sweep_dir.parent / BASES_DIR / name).is_dir()
        ]:
            upload_base_model(self._bucket, name, self._sweep_dir.parent / BASES_DIR)
            self._bases_to_upload.remove(name)


def is_record_file(name: str) -> bool:
    """Whether a file is a record of a trial, not a checkpoint or a model."""
    return not set(LARGE_FOLDERS) & set(name.split("/"))
