"""Uses object storage in place of a shared runs folder: ``s3://bucket/runs``, or any address that fsspec supports.

A trial writes to the disk of its node, and changes are sent after each step. Files are sent in an order that always
leaves a record in storage from which the trial can resume.
"""

from __future__ import annotations

import logging
import os
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from datetime import datetime
from functools import cached_property
from pathlib import Path
from typing import Any, TypeVar
from uuid import uuid4

from fsspec import AbstractFileSystem
from fsspec.asyn import AsyncFileSystem
from fsspec.core import url_to_fs
from fsspec.implementations.local import LocalFileSystem

from minrl.core.errors import ConfigError, MachineError
from minrl.core.installation import install_command
from minrl.core.repeater import Repeater

PATIENCE_S = 300.0  # how long to wait for a server that does not answer
FIRST_WAIT_S, LONGEST_WAIT_S = 0.2, 15.0
# Metrics are sent before the checkpoint that follows them. The trial's state and its identity come last.
ORDER = {"metrics.jsonl": 0, "status.json": 2, "trial.json": 3}
MARKS = ("size", "ETag", "etag", "mtime", "LastModified", "last_modified", "updated")

log = logging.getLogger(__name__)
T = TypeVar("T")


@dataclass(frozen=True)
class Storage:
    """The objects under `uri`. Names are relative to it, with slashes. Objects appear only when they are complete."""

    uri: str

    @cached_property
    def _opened(self) -> tuple[AbstractFileSystem, str]:
        system, root = url_to_fs(self.uri, use_listings_cache=False)
        if isinstance(system, LocalFileSystem):
            # Object storage has no folders to create. Only arguments reach the trial's process, not attributes.
            system = LocalFileSystem(auto_mkdir=True)
        return system, root.rstrip("/")

    @contextmanager
    def marker(self) -> Iterator[str]:
        """The address of an object that exists while the block runs.

        Raises `ConfigError`, in one line, if the address is invalid, needs a missing package, or is not writable.
        """
        name = f".minrl-seen-{uuid4().hex}"
        try:
            system, root = self._opened
            system.pipe_file(f"{root}/{name}", b"")
        except ImportError as error:
            lacks = getattr(error.__cause__, "name", None) or str(error)
            raise ConfigError(f"--storage {self.uri} needs {lacks}: {install_command(lacks)}") from None
        except Exception as error:  # each service has its own errors
            raise ConfigError(f"--storage {self.uri} cannot be written to ({_reason(error)})") from None
        try:
            yield f"{self.uri.rstrip('/')}/{name}"
        finally:
            self.remove(name)

    def check_exclusive(self) -> None:
        """Raises `ConfigError` if several machines could `create` the same object, or if the storage is not writable.

        fsspec replaces a conditional write by two requests where a file system has none.
        """
        system, _ = self._opened
        with self.marker() as address:
            own = type(system).pipe_file is not AbstractFileSystem.pipe_file or isinstance(system, AsyncFileSystem)
            if not own or self.create(address.rpartition("/")[2], b""):
                raise ConfigError(
                    f"--storage {self.uri} has no conditional writes (If-None-Match), which workers need: use `minrl "
                    "sweep`, or a shared --runs-dir"
                )

    def listed(self, name: str) -> dict[str, dict[str, Any]]:
        """The properties of each object below `name`, by relative name."""

        def ask() -> Mapping[str, dict[str, Any]]:
            system, root = self._opened
            try:
                found: Mapping[str, dict[str, Any]] = system.find(f"{root}/{name}", detail=True)
            except FileNotFoundError:
                return {}
            above = f"{root}/{name}/"
            # s3fs returns the folder itself if its first object was written during the request.
            return {path.removeprefix(above): told for path, told in found.items() if path.startswith(above)}

        return dict(_patiently(ask))

    def exists(self, name: str) -> bool:
        system, root = self._opened
        return bool(_patiently(lambda: system.exists(f"{root}/{name}")))

    def send(self, file: Path, name: str) -> None:
        system, root = self._opened
        _patiently(lambda: system.put_file(str(file), f"{root}/{name}"))

    def write(self, name: str, content: bytes) -> None:
        system, root = self._opened
        _patiently(lambda: system.pipe_file(f"{root}/{name}", content))

    def create(self, name: str, content: bytes) -> bool:
        """Writes an object unless it exists. If several machines try this at the same time, only one gets True."""
        system, root = self._opened

        def ask() -> bool:
            try:
                system.pipe_file(f"{root}/{name}", content, mode="create")
            except Exception:  # each service has its own error for an object that exists
                if not system.exists(f"{root}/{name}"):
                    raise
                return False
            return True

        return _patiently(ask)

    def read(self, name: str) -> bytes:
        system, root = self._opened
        content: bytes = _patiently(lambda: system.cat_file(f"{root}/{name}"))
        return content

    def fetch(self, name: str, file: Path) -> None:
        """Downloads an object. The file appears only when it is complete. Raises FileNotFoundError."""
        system, root = self._opened
        file.parent.mkdir(parents=True, exist_ok=True)
        half = file.with_name(f".{file.name}.fetched-{os.getpid()}")
        try:
            _patiently(lambda: system.get_file(f"{root}/{name}", str(half)))
            half.rename(file)
        finally:
            half.unlink(missing_ok=True)

    def remove(self, name: str) -> None:
        """Removes an object if it exists."""
        system, root = self._opened
        try:
            _patiently(lambda: system.rm_file(f"{root}/{name}"))
        except FileNotFoundError:
            return


class Copy:
    """A local folder and its copy in storage under `name`. Files and subfolders named in `but` are not synchronised."""

    def __init__(self, storage: Storage, name: str, folder: Path, but: Collection[str] = ()) -> None:
        self._storage = storage
        self._name = name
        self._folder = folder
        self._but = but
        self._here: dict[str, tuple[int, int]] = {}  # state of the files on both sides after the last transfer
        self._there: dict[str, tuple[Any, ...]] = {}

    def push(self) -> None:
        """Sends changed files, and removes deleted ones from storage."""
        here = self._stats()
        changed = [name for name, stat in here.items() if self._here.get(name) != stat]
        gone = {name: stat for name, stat in self._here.items() if name not in here}
        for name in sorted(changed, key=lambda name: (ORDER.get(name.rpartition("/")[2], 1), name)):
            try:
                self._storage.send(self._folder / name, f"{self._name}/{name}")
            except FileNotFoundError:
                if (self._folder / name).exists():  # the bucket does not exist
                    raise
                # An old checkpoint that was just removed. The one before it may be the last complete one in storage, so
                # keep that until the next push.
                del here[name]
                here, gone = here | gone, {}
        for name in gone:
            self._storage.remove(f"{self._name}/{name}")
        self._here = here

    def pull(self, wanted: Callable[[str], bool] = lambda name: True, over_newer: bool = True) -> None:
        """Fetches changed files with `wanted` names, and removes files that were deleted in storage.

        Without `over_newer`, a file that is newer here is kept, and sent by the next push.
        """
        told = {name: each for name, each in self._storage.listed(self._name).items() if not self._stays(name)}
        marks = {name: tuple(each.get(mark) for mark in MARKS) for name, each in told.items() if wanted(name)}
        for name, mark in marks.items():
            if self._there.get(name) == mark:
                continue
            file, changed = self._folder / name, changed_at(told[name])
            if not over_newer and file.exists() and file.stat().st_mtime > changed:
                continue
            try:
                self._storage.fetch(f"{self._name}/{name}", file)
            except FileNotFoundError:  # removed in the meantime
                continue
            # Other processes use this time to detect that a trial's owner is dead.
            os.utime(file, (changed, changed))
            self._there[name] = mark
        for name in [name for name in self._there if name not in told]:
            (self._folder / name).unlink(missing_ok=True)
            del self._there[name]
        self._here = {name: stat for name, stat in self._stats().items() if name in self._there}

    def settle(self) -> None:
        """Call this after a push. It records that both sides are equal."""
        told = self._storage.listed(self._name)
        self._there = {name: tuple(told[name].get(mark) for mark in MARKS) for name in self._here if name in told}

    def _stats(self) -> dict[str, tuple[int, int]]:
        found = {}
        for path in self._folder.rglob("*"):
            name = path.relative_to(self._folder).as_posix()
            if not self._stays(name) and path.is_file():
                with suppress(FileNotFoundError):
                    found[name] = path.stat().st_mtime_ns, path.stat().st_size
        return found

    def _stays(self, name: str) -> bool:
        return any(part in self._but or part.startswith(".") for part in name.split("/"))


class Uploader:
    """Pushes a copy in a separate thread while its folder changes, so that training does not wait.

    What arrives in storage is always a record from which a trial can resume. Files are replaced as a whole, an
    incomplete last line is ignored, and a checkpoint is sent after the metrics of earlier steps.
    """

    def __init__(self, copy: Copy, every_s: float) -> None:
        """every_s: how often to push without being asked, so that other machines see the trial's heartbeat."""
        self._copy = copy
        self._problem: Exception | None = None
        self._pushing = Repeater(self._push, every_s, "sends a trial to its storage")
        self._pushing.start()

    def ask(self) -> None:
        """Requests a push. Raises `MachineError` if pushing has failed for too long."""
        if self._problem is not None:
            raise self._problem
        self._pushing.wake()

    def end(self) -> None:
        """Returns when everything is sent."""
        self._pushing.stop()
        self._copy.push()

    def _push(self) -> None:
        try:
            self._copy.push()
        except Exception as error:
            self._problem = error
            self._pushing.stop()


def changed_at(told: Mapping[str, Any]) -> float:
    """Seconds since the epoch, or the current time if the service does not provide it."""
    for moment in map(told.get, ("LastModified", "last_modified", "mtime")):
        if isinstance(moment, datetime):
            return moment.timestamp()
        if isinstance(moment, int | float):
            return float(moment)
    return time.time()


def _reason(error: Exception) -> str:
    """The service's message in one line."""
    return " ".join(str(error).split()) or type(error).__name__


def _patiently(ask: Callable[[], T]) -> T:
    """Repeats a request until the service answers. Raises `MachineError` after `PATIENCE_S`, or if access is denied."""
    deadline, wait_s = time.monotonic() + PATIENCE_S, FIRST_WAIT_S
    while True:
        try:
            return ask()
        except FileNotFoundError:
            raise
        except PermissionError as error:
            if error.filename:  # a local file
                raise
            raise MachineError(
                f"the storage denied access ({_reason(error)}): renew its credentials, and run the same command again"
            ) from error
        except Exception as error:  # each service has its own errors
            if time.monotonic() > deadline:
                raise MachineError(f"the storage has not answered for {PATIENCE_S:g} s ({_reason(error)})") from error
            log.warning("the storage does not answer (%s): asking again", type(error).__name__)
        time.sleep(wait_s)
        wait_s = min(2 * wait_s, LONGEST_WAIT_S)
