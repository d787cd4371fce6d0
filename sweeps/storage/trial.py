"""The folder that a trial writes to: the shared runs folder, or its node's disk, which is synchronised with storage."""

import glob
import hashlib
import os
import shutil
import socket
import tempfile
import time
from contextlib import suppress
from pathlib import Path

from minrl.core.files import atomic_folder
from minrl.core.processes import is_process_alive
from minrl.records.log import LOG_FILE
from minrl.records.owner import HEARTBEAT_S, wait_for_remote_owner
from minrl.records.stop_request import STOP_FILE
from minrl.sweeps.storage.bases import wait_for_base_model
from minrl.sweeps.storage.objects import BackgroundUploader, ObjectStorage, SyncedFolder
from minrl.sweeps.storage.stopping import STOP_ALL, read_stop_lines

SCRATCH_VARIABLE = "MINRL_SCRATCH"  # sets a folder on a node's fast disk; by default the system's temporary folder
BASES_DIR = ".bases"
READY_SUFFIX = ".ready"  # appended to a base model's name when all of its files are in storage
STOP_OBJECT = "stop"  # within the sweep's folder: a copy of the driver's stop file
POLL_INTERVAL_S = 1.0  # interval for checking whether to stop, and whether a base model is ready


class TrialStorage:
    """The folders of a trial and of base models, on a disk that all nodes and the driver share.

    job: the line in the stop file that stops only this trial.
    """

    scratch: str | None = None  # `path`, if readers have only a copy of it

    def __init__(self, path: Path, bases_dir: Path, stop_file: Path, job: str = STOP_ALL) -> None:
        self.path = path
        self.bases_dir = bases_dir
        self._stop_file = stop_file
        self._stop_lines = {STOP_ALL, job}

    def should_stop(self) -> bool:
        return not self._stop_lines.isdisjoint(read_stop_lines(self._stop_file))

    def wait_until_ready(self, base: str | None) -> bool:
        """Waits until the trial can start here; False if it has to stop first. `base` is a base model to wait for."""
        if base is not None and not wait_for_base_model(self.bases_dir / base, self.should_stop):
            return False
        return wait_for_remote_owner(self.path, self.should_stop)

    def save_progress(self) -> None:
        """Saves what the trial has written so far, so that it survives the node."""

    def close(self) -> None:
        """Call this when the trial writes nothing more."""


class SyncedTrialStorage(TrialStorage):
    """Both folders on the node's own disk, synchronised with `storage`. There the trial's folder is called `name`."""

    def __init__(self, storage: ObjectStorage, name: str, stop_file: Path, job: str = STOP_ALL) -> None:
        scratch_dir = Path(os.environ.get(SCRATCH_VARIABLE, tempfile.gettempdir()), f"minrl-{os.getuid()}")
        scratch_dir /= hashlib.sha256(storage.uri.encode()).hexdigest()[:12]
        _remove_orphaned_folders(scratch_dir)
        super().__init__(
            scratch_dir / f"{socket.gethostname()}:{os.getpid()}" / name, scratch_dir / BASES_DIR, stop_file, job
        )
        self.scratch = str(self.path.absolute())
        self._storage, self._name = storage, name
        self._stop_name = f"{name.partition('/')[0]}/{STOP_OBJECT}"
        self._synced_folder = SyncedFolder(storage, name, self.path)
        self._stopped = False
        self._polled_at = -POLL_INTERVAL_S
        self._uploader: BackgroundUploader | None = None
        with suppress(FileNotFoundError):
            storage.download(f"{name}/{LOG_FILE}", self.path / LOG_FILE)  # new lines are appended to it

    def should_stop(self) -> bool:
        if super().should_stop():  # by a process on this machine
            return True
        if not self._stopped and time.monotonic() >= self._polled_at + POLL_INTERVAL_S:
            with suppress(FileNotFoundError):
                lines = self._storage.read(self._stop_name).decode().splitlines()
                self._stopped = not self._stop_lines.isdisjoint(lines)
            self._polled_at = time.monotonic()
            if self._uploader is not None and not (self.path / STOP_FILE).exists():
                with suppress(FileNotFoundError):  # no user has stopped this trial
                    self._storage.download(f"{self._name}/{STOP_FILE}", self.path / STOP_FILE)
        return self._stopped

    def wait_until_ready(self, base: str | None) -> bool:
        while base is not None and not download_base_model(self._storage, base, self.bases_dir):
            if self.should_stop():
                return False
            time.sleep(POLL_INTERVAL_S)
        self._synced_folder.pull(_is_not_log_file)  # includes the last heartbeat of the trial's previous owner
        if not wait_for_remote_owner(self.path, self.should_stop):
            return False
        self._synced_folder.pull(_is_not_log_file)  # what the previous owner may have written since
        # A step may take longer than the time after which an owner counts as dead.
        self._uploader = BackgroundUploader(self._synced_folder, HEARTBEAT_S)
        return True

    def save_progress(self) -> None:
        if self._uploader is not None:  # otherwise the trial has not started here
            self._uploader.request_push()

    def close(self) -> None:
        if self._uploader is not None:
            uploader = self._uploader
            self._uploader = None
            uploader.finish()
            shutil.rmtree(self.path, ignore_errors=True)


def _remove_orphaned_folders(scratch_dir: Path) -> None:
    """Removes folders of killed processes on this machine."""
    for folder in scratch_dir.glob(f"{glob.escape(socket.gethostname())}:*"):
        if not is_process_alive(int(folder.name.rpartition(":")[2])):
            shutil.rmtree(folder, ignore_errors=True)


def _is_not_log_file(name: str) -> bool:
    return name != LOG_FILE


def has_base_model(storage: ObjectStorage, name: str) -> bool:
    """Whether all files of a base model are in storage."""
    return storage.exists(f"{BASES_DIR}/{name}{READY_SUFFIX}")


def download_base_model(storage: ObjectStorage, name: str, bases_dir: Path) -> bool:
    """Downloads a base model unless `bases_dir` has it. Returns False if the storage does not have it either."""
    folder = bases_dir / name
    if folder.is_dir():
        return True
    if not has_base_model(storage, name):
        return False
    try:
        with atomic_folder(folder) as staging_dir:
            SyncedFolder(storage, f"{BASES_DIR}/{name}", staging_dir).pull()
    except OSError:
        if not folder.is_dir():  # another trial on this node was faster
            raise
    return True


def upload_base_model(storage: ObjectStorage, name: str, bases_dir: Path) -> None:
    """Sends a base model to storage if it is not there yet."""
    if not has_base_model(storage, name):
        SyncedFolder(storage, f"{BASES_DIR}/{name}", bases_dir / name).push()
        storage.write(f"{BASES_DIR}/{name}{READY_SUFFIX}", b"")
