"""The folder of a sweep as its runners share it. `Storage.open_folder` gives the one that fits.

Workers coordinate through small JSON files, each in its own folder. Names are relative to the sweep's folder.
"""

import os
import shutil
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import Any
from uuid import uuid4

from minrl.core.files import read_bytes, read_json, write_json
from minrl.core.full_disk import skip_without_space
from minrl.sweeps.storage.stopping import STOP_FILE, add_stop_line

WORKERS_DIR = ".workers"  # has a folder for each worker
SUBMIT_LOCK_FILE = ".submit.lock"  # is empty, unless `slurm_jobs.record_stop` has found the disk full
LOGS_DIR = "sweep-logs"  # has a log for each runner


class SharedFolder:
    """A sweep's folder on a disk that all machines see. The disk may lack file locks."""

    command_options: tuple[str, ...] = ()  # what a command needs to find the sweep, besides its runs folder

    def __init__(self, path: Path) -> None:
        self.path = path

    # --- the start of a runner ----------------------------------------------------------------------------------------

    def fetch_for_driver(self, is_running: Callable[[SharedFolder], bool]) -> bool:
        """Gets what other machines have stored. Returns whether `path` may have changed, so that a plan is outdated.

        is_running: whether a sweep has runners. Raises `ConfigError` if the storage cannot be written.
        """
        return False

    def fetch_for_worker(self) -> bool:
        """As `fetch_for_driver`. Raises `ConfigError` also if workers cannot share this folder."""
        return False

    @contextmanager
    def share_as_driver(self) -> Iterator[None]:
        """While the block runs, the nodes see the driver's plan and stop requests, and it sees their results."""
        yield

    def share_base_models(self, names: Iterable[str]) -> None:
        """Gives the nodes these base models once the driver has them. It gets those that the nodes have."""

    def provide_base_model(
        self,
        name: str,
        train: Callable[[], bool],
        lease: Callable[[], AbstractContextManager[bool]],
        wait: Callable[[], bool],
    ) -> bool:
        """Gives all workers the same base model. This, `train` and `wait` return False if the worker is to stop.

        train: puts it into this runs folder. lease: gives True to one worker at a time. wait: pauses for a moment.
        """
        return train()  # it locks the model's folder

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

    def describe_lock(self, file: Path) -> str | None:
        """Where other processes of this machine find the lock on a file in `path`; None if they have this `path`."""
        return None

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
