"""The folder of a trial on its node's own disk, which is synchronised with object storage."""

import glob
import hashlib
import os
import shutil
import socket
import tempfile
import time
from contextlib import suppress
from pathlib import Path

from minrl.core.processes import is_process_alive
from minrl.records.log import LOG_FILE
from minrl.records.owner import HEARTBEAT_S, wait_for_remote_owner
from minrl.records.stop_request import STOP_FILE
from minrl.sweeps.storage.objects.base_models import download_base_model
from minrl.sweeps.storage.objects.bucket import BackgroundUploader, Bucket, SyncedFolder
from minrl.sweeps.storage.stopping import STOP_ALL
from minrl.sweeps.storage.trial import BASES_DIR, TrialStorage

SCRATCH_VARIABLE = "MINRL_SCRATCH"  # sets a folder on a node's fast disk; by default the system's temporary folder
STOP_OBJECT = "stop"  # within the sweep's folder: a copy of the driver's stop file
POLL_INTERVAL_S = 1.0  # interval for checking whether to stop, and whether a base model is ready


class SyncedTrialStorage(TrialStorage):
    """Both folders on the node's own disk, synchronised with `bucket`. There the trial's folder is called `name`."""

    def __init__(self, bucket: Bucket, name: str, stop_file: Path, job: str = STOP_ALL) -> None:
        scratch_dir = Path(os.environ.get(SCRATCH_VARIABLE, tempfile.gettempdir()), f"minrl-{os.getuid()}")
        scratch_dir /= hashlib.sha256(bucket.uri.encode()).hexdigest()[:12]
        _remove_orphaned_folders(scratch_dir)
        super().__init__(
            scratch_dir / f"{socket.gethostname()}:{os.getpid()}" / name, scratch_dir / BASES_DIR, stop_file, job
        )
        self.scratch = str(self.path.absolute())
        self._bucket, self._name = bucket, name
        self._stop_name = f"{name.partition('/')[0]}/{STOP_OBJECT}"
        self._synced_folder = SyncedFolder(bucket, name, self.path)
        self._stopped = False
        self._polled_at = -POLL_INTERVAL_S
        self._uploader: BackgroundUploader | None = None
        with suppress(FileNotFoundError):
            bucket.download(f"{name}/{LOG_FILE}", self.path / LOG_FILE)  # new lines are appended to it

    def should_stop(self) -> bool:
        if super().should_stop():  # by a process on this machine
            return True
        if not self._stopped and time.monotonic() >= self._polled_at + POLL_INTERVAL_S:
            with suppress(FileNotFoundError):
                lines = self._bucket.read(self._stop_name).decode().splitlines()
                self._stopped = not self._stop_lines.isdisjoint(lines)
            self._polled_at = time.monotonic()
            if self._uploader is not None and not (self.path / STOP_FILE).exists():
                with suppress(FileNotFoundError):  # no user has stopped this trial
                    self._bucket.download(f"{self._name}/{STOP_FILE}", self.path / STOP_FILE)
        return self._stopped

    def wait_until_ready(self, base: str | None) -> bool:
        while base is not None and not download_base_model(self._bucket, base, self.bases_dir):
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
