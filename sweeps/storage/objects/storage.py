"""What differs if the runs folder is kept in object storage. It has no permissions and no owners."""

import stat
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from minrl.config import TrialConfig
from minrl.core.errors import ConfigError
from minrl.records.copy_rules import find_private_files
from minrl.records.directory import TrialRecord
from minrl.records.plan import PLAN_FILE, SUBMISSIONS_DIR
from minrl.sweeps.storage.interface import Storage, is_restored_without_weights
from minrl.sweeps.storage.objects.bucket import Bucket
from minrl.sweeps.storage.objects.folder import ObjectStorageFolder
from minrl.sweeps.storage.objects.trial import SyncedTrialStorage


@dataclass(frozen=True)
class ObjectStorage(Storage):
    """The objects under `uri`. Each machine has its own runs folder, and each trial works on its node's disk."""

    uri: str

    shares_runs_dir = False
    unrehearsed = ("the object storage",)

    @cached_property
    def _bucket(self) -> Bucket:
        return Bucket(self.uri)

    def open_folder(self, sweep_dir: Path) -> ObjectStorageFolder:
        return ObjectStorageFolder(sweep_dir, self._bucket)

    def open_existing_sweep(self, name: str, runs_dir: Path) -> ObjectStorageFolder:
        bucket = self._bucket
        with bucket.temporary_marker():
            if not bucket.exists(f"{name}/{PLAN_FILE}") and not bucket.list_objects(f"{name}/{SUBMISSIONS_DIR}"):
                raise ConfigError(f"no sweep {name!r} in {self.uri}")
        shared = self.open_folder(runs_dir / name)
        shared.download_records()
        return shared

    def open_trial(self, path: Path, bases_dir: Path, stop_file: Path, job: str) -> SyncedTrialStorage:
        return SyncedTrialStorage(self._bucket, f"{path.parent.name}/{path.name}", stop_file, job)

    def find_unsupported(self, config: TrialConfig) -> str | None:
        if config.trainer.trunks is None:
            return None
        return (
            "needs the training of another variant, which machines cannot share through --storage: use a runs folder "
            "that all of them can read"
        )

    @contextmanager
    def temporary_marker(self, runs_dir: Path) -> Iterator[str]:
        with self._bucket.temporary_marker() as address:
            yield address

    def describe_unseen_marker(self, runs_dir: Path, error: str | None) -> str:
        why = error or "it does not see this machine's files"
        return f"cannot read --storage {self.uri} ({why}): it needs the address and the keys that this machine has"

    def find_uncopyable_files(self, files: Collection[Path], sweep_file: Path) -> set[str]:
        return find_private_files(files, sweep_file.parent)

    def list_copyable_files(self, modes: Mapping[str, int]) -> list[str]:
        """A file may have become private since the submission."""
        return [file for file, mode in modes.items() if mode & stat.S_IROTH]

    def is_written_by_user(self, file: Path) -> bool:
        return False

    def _has_weights(self, record: TrialRecord) -> bool:
        """This machine may have only the trial's records."""
        return not is_restored_without_weights(record)
