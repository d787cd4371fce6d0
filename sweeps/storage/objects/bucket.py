"""Reads and writes objects with fsspec, and keeps a local folder equal to its copy among them.

A trial writes to the disk of its node, and changes are sent after each step. Files are sent in an order that always
leaves a record in storage from which the trial can resume.
"""

import logging
import os
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from datetime import datetime
from functools import cached_property
from pathlib import Path
from typing import Any
from uuid import uuid4

from fsspec import AbstractFileSystem
from fsspec.asyn import AsyncFileSystem
from fsspec.core import url_to_fs
from fsspec.implementations.local import LocalFileSystem

from minrl.core.errors import ConfigError, MachineError
from minrl.core.installation import format_install_command
from minrl.core.repeater import PeriodicThread

RETRY_TIMEOUT_S = 300.0  # how long to wait for a server that does not answer
MIN_BACKOFF_S, MAX_BACKOFF_S = 0.2, 15.0
# Metrics are sent before the checkpoint that follows them. The trial's state and its identity come last.
UPLOAD_ORDER = {"metrics.jsonl": 0, "status.json": 2, "trial.json": 3}
VERSION_FIELDS = ("size", "ETag", "etag", "mtime", "LastModified", "last_modified", "updated")

log = logging.getLogger(__name__)


@dataclass(frozen=True)
class Bucket:
    """The objects under `uri`. Names are relative to it, with slashes. Objects appear only when they are complete."""

    uri: str

    @cached_property
    def _filesystem_and_root(self) -> tuple[AbstractFileSystem, str]:
        fs, root = url_to_fs(self.uri, use_listings_cache=False)
        if isinstance(fs, LocalFileSystem):
            # Object storage has no folders to create. Only arguments reach the trial's process, not attributes.
            fs = LocalFileSystem(auto_mkdir=True)
        return fs, root.rstrip("/")

    @contextmanager
    def temporary_marker(self) -> Iterator[str]:
        """The address of an object that exists while the block runs.

        Raises `ConfigError`, in one line, if the address is invalid, needs a missing package, or is not writable.
        """
        name = f".minrl-seen-{uuid4().hex}"
        try:
            fs, root = self._filesystem_and_root
            fs.pipe_file(f"{root}/{name}", b"")
        except ImportError as error:
            package = getattr(error.__cause__, "name", None) or str(error)
            raise ConfigError(f"--storage {self.uri} needs {package}: {format_install_command(package)}") from None
        except Exception as error:  # each service has its own errors
            raise ConfigError(f"--storage {self.uri} cannot be written to ({_format_error(error)})") from None
        try:
            yield f"{self.uri.rstrip('/')}/{name}"
        finally:
            self.remove(name)

    def require_conditional_writes(self) -> None:
        """Raises `ConfigError` if several machines could `create` the same object, or if the storage is not writable.

        fsspec replaces a conditional write by two requests where a file system has none.
        """
        fs, _ = self._filesystem_and_root
        with self.temporary_marker() as address:
            has_native_write = type(fs).pipe_file is not AbstractFileSystem.pipe_file or isinstance(fs, AsyncFileSystem)
            if not has_native_write or self.create(address.rpartition("/")[2], b""):
                raise ConfigError(
                    f"--storage {self.uri} has no conditional writes (If-None-Match), which workers need: use `minrl "
                    "sweep`, or a shared --runs-dir"
                )

    def list_objects(self, name: str) -> dict[str, dict[str, Any]]:
        """The properties of each object below `name`, by relative name."""

        def list_once() -> Mapping[str, dict[str, Any]]:
            fs, root = self._filesystem_and_root
            try:
                objects: Mapping[str, dict[str, Any]] = fs.find(f"{root}/{name}", detail=True)
            except FileNotFoundError:
                return {}
            prefix = f"{root}/{name}/"
            # s3fs returns the folder itself if its first object was written during the request.
            return {path.removeprefix(prefix): info for path, info in objects.items() if path.startswith(prefix)}

        return dict(_call_with_retries(list_once))

    def exists(self, name: str) -> bool:
        fs, root = self._filesystem_and_root
        return bool(_call_with_retries(lambda: fs.exists(f"{root}/{name}")))

    def upload(self, file: Path, name: str) -> None:
        fs, root = self._filesystem_and_root
        _call_with_retries(lambda: fs.put_file(str(file), f"{root}/{name}"))

    def write(self, name: str, content: bytes) -> None:
        fs, root = self._filesystem_and_root
        _call_with_retries(lambda: fs.pipe_file(f"{root}/{name}", content))

    def create(self, name: str, content: bytes) -> bool:
        """Writes an object unless it exists. If several machines try this at the same time, only one gets True."""
        fs, root = self._filesystem_and_root

        def create_once() -> bool:
            try:
                fs.pipe_file(f"{root}/{name}", content, mode="create")
            except Exception:  # each service has its own error for an object that exists
                if not fs.exists(f"{root}/{name}"):
                    raise
                return False
            return True

        return _call_with_retries(create_once)

    def read(self, name: str) -> bytes:
        fs, root = self._filesystem_and_root
        content: bytes = _call_with_retries(lambda: fs.cat_file(f"{root}/{name}"))
        return content

    def download(self, name: str, file: Path) -> None:
        """Downloads an object. The file appears only when it is complete. Raises FileNotFoundError."""
        fs, root = self._filesystem_and_root
        file.parent.mkdir(parents=True, exist_ok=True)
        partial_file = file.with_name(f".{file.name}.fetched-{os.getpid()}")
        try:
            _call_with_retries(lambda: fs.get_file(f"{root}/{name}", str(partial_file)))
            partial_file.rename(file)
        finally:
            partial_file.unlink(missing_ok=True)

    def remove(self, name: str) -> None:
        """Removes an object if it exists."""
        fs, root = self._filesystem_and_root
        try:
            _call_with_retries(lambda: fs.rm_file(f"{root}/{name}"))
        except FileNotFoundError:
            return


class SyncedFolder:
    """A local folder and its copy in storage under `name`. It skips files and subfolders named in `exclude`."""

    def __init__(self, bucket: Bucket, name: str, folder: Path, exclude: Collection[str] = ()) -> None:
        self._bucket = bucket
        self._name = name
        self._folder = folder
        self._excluded = exclude
        self._local_stats: dict[str, tuple[int, int]] = {}  # state of the files on both sides after the last transfer
        self._remote_versions: dict[str, tuple[Any, ...]] = {}

    def push(self) -> None:
        """Sends changed files, and removes deleted ones from storage."""
        local_stats = self._stat_local_files()
        changed = [name for name, stat in local_stats.items() if self._local_stats.get(name) != stat]
        deleted = {name: stat for name, stat in self._local_stats.items() if name not in local_stats}
        for name in sorted(changed, key=lambda name: (UPLOAD_ORDER.get(name.rpartition("/")[2], 1), name)):
            try:
                self._bucket.upload(self._folder / name, f"{self._name}/{name}")
            except FileNotFoundError:
                if (self._folder / name).exists():  # the bucket does not exist
                    raise
                # An old checkpoint that was just removed. The one before it may be the last complete one in storage, so
                # keep that until the next push.
                del local_stats[name]
                local_stats = local_stats | deleted
                deleted = {}
        for name in deleted:
            self._bucket.remove(f"{self._name}/{name}")
        self._local_stats = local_stats

    def pull(self, wanted: Callable[[str], bool] = lambda name: True, over_newer: bool = True) -> None:
        """Fetches changed files with `wanted` names, and removes files that were deleted in storage.

        Without `over_newer`, a file that is newer here is kept, and sent by the next push.
        """
        objects = {
            name: info for name, info in self._bucket.list_objects(self._name).items() if not self._is_excluded(name)
        }
        versions = {
            name: tuple(info.get(field) for field in VERSION_FIELDS) for name, info in objects.items() if wanted(name)
        }
        for name, version in versions.items():
            if self._remote_versions.get(name) == version:
                continue
            file = self._folder / name
            mtime = get_object_mtime(objects[name])
            if not over_newer and file.exists() and file.stat().st_mtime > mtime:
                continue
            try:
                self._bucket.download(f"{self._name}/{name}", file)
            except FileNotFoundError:  # removed in the meantime
                continue
            # Other processes use this time to detect that a trial's owner is dead.
            os.utime(file, (mtime, mtime))
            self._remote_versions[name] = version
        for name in [name for name in self._remote_versions if name not in objects]:
            (self._folder / name).unlink(missing_ok=True)
            del self._remote_versions[name]
        self._local_stats = {
            name: stat for name, stat in self._stat_local_files().items() if name in self._remote_versions
        }

    def mark_in_sync(self) -> None:
        """Records that the folder and the storage are equal. Call this after a push."""
        objects = self._bucket.list_objects(self._name)
        self._remote_versions = {
            name: tuple(objects[name].get(field) for field in VERSION_FIELDS)
            for name in self._local_stats
            if name in objects
        }

    def _stat_local_files(self) -> dict[str, tuple[int, int]]:
        stats = {}
        for parent, folders, names in os.walk(self._folder, onerror=_raise_unless_removed):
            folders[:] = [folder for folder in folders if not self._is_excluded(folder)]
            files = [Path(parent, name) for name in names if not self._is_excluded(name)]
            for file in filter(Path.is_file, files):
                with suppress(FileNotFoundError):
                    stat = file.stat()
                    stats[file.relative_to(self._folder).as_posix()] = stat.st_mtime_ns, stat.st_size
        return stats

    def _is_excluded(self, name: str) -> bool:
        return any(part in self._excluded or part.startswith(".") for part in name.split("/"))


def _raise_unless_removed(error: OSError) -> None:
    """A trial removes old checkpoints while its folder is listed. An unreadable folder must not count as deleted."""
    if not isinstance(error, FileNotFoundError):
        raise error


class BackgroundUploader:
    """Pushes a copy in a separate thread while its folder changes, so that training does not wait.

    What arrives in storage is always a record from which a trial can resume. Files are replaced as a whole, an
    incomplete last line is ignored, and a checkpoint is sent after the metrics of earlier steps.
    """

    def __init__(self, copy: SyncedFolder, every_s: float) -> None:
        """Starts the thread. It pushes at least every `every_s` seconds, so that others see the trial's heartbeat."""
        self._synced_folder = copy
        self._push_error: Exception | None = None
        self._repeater = PeriodicThread(self._push, every_s, "sends a trial to its storage")
        self._repeater.start()

    def request_push(self) -> None:
        """Requests a push. Raises `MachineError` if pushing has failed for too long."""
        if self._push_error is not None:
            raise self._push_error
        self._repeater.wake()

    def finish(self) -> None:
        """Returns when everything is sent."""
        self._repeater.stop()
        self._synced_folder.push()

    def _push(self) -> None:
        try:
            self._synced_folder.push()
        except Exception as error:
            self._push_error = error
            self._repeater.stop()


def get_object_mtime(info: Mapping[str, Any]) -> float:
    """An object's modification time in seconds since the epoch; the current time if the service gives none."""
    for moment in map(info.get, ("LastModified", "last_modified", "mtime")):
        if isinstance(moment, datetime):
            return moment.timestamp()
        if isinstance(moment, int | float):
            return float(moment)
    return time.time()


def _format_error(error: Exception) -> str:
    """The service's message in one line."""
    return " ".join(str(error).split()) or type(error).__name__


def _call_with_retries[T](request: Callable[[], T]) -> T:
    """Repeats a request until the service answers.

    Raises `MachineError` after `RETRY_TIMEOUT_S`, or if access is denied.
    """
    deadline = time.monotonic() + RETRY_TIMEOUT_S
    wait_s = MIN_BACKOFF_S
    while True:
        try:
            return request()
        except FileNotFoundError:
            raise
        except PermissionError as error:
            if error.filename:  # a local file
                raise
            raise MachineError(
                f"the storage denied access ({_format_error(error)}): renew its credentials, and run the same command "
                "again"
            ) from error
        except Exception as error:  # each service has its own errors
            if time.monotonic() > deadline:
                raise MachineError(
                    f"the storage has not answered for {RETRY_TIMEOUT_S:g} s ({_format_error(error)})"
                ) from error
            log.warning("the storage does not answer (%s): asking again", type(error).__name__)
        time.sleep(wait_s)
        wait_s = min(2 * wait_s, MAX_BACKOFF_S)
