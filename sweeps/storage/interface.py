"""Where a runs folder is kept: on a disk that all machines see, or in object storage.

`choice.choose_storage` chooses once, from ``--storage``, and `RunOptions` and each job carry the choice. No other code
asks which one it has. `Storage`, `SharedFolder` and `TrialStorage` are the plain case, and `objects` overrides them.
"""

import os
import tempfile
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import ClassVar

from minrl.config import TrialConfig
from minrl.records.copy_rules import find_secret_files
from minrl.records.directory import TrialRecord
from minrl.records.repair import find_record_damage
from minrl.sweeps.planning.ledger import require_sweep
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.sweeps.storage.trial import TrialStorage
from minrl.sweeps.trainers.registry import get_trial_trainer


@dataclass(frozen=True)
class Storage:
    """The runs folder itself, on a disk that all machines see.

    Attributes:
        shares_runs_dir: Whether trials write to the runs folder. Otherwise it is one of several copies.
        unrehearsed: What a rehearsal cannot check of this storage.
    """

    shares_runs_dir: ClassVar[bool] = True
    unrehearsed: ClassVar[tuple[str, ...]] = ()

    def open_folder(self, sweep_dir: Path) -> SharedFolder:
        """The sweep that this machine has, or will have, in `sweep_dir`. Nothing is read or written yet."""
        return SharedFolder(sweep_dir)

    def open_existing_sweep(self, name: str, runs_dir: Path) -> SharedFolder:
        """The records of its trials are then in `runs_dir`. Raises `ConfigError` if there is no such sweep."""
        return SharedFolder(runs_dir / require_sweep(name, runs_dir))

    def open_trial(self, path: Path, bases_dir: Path, stop_file: Path, job: str) -> TrialStorage:
        """Where a job writes. The paths are those of its runner."""
        return TrialStorage(path, bases_dir, stop_file, job)

    # --- checks -------------------------------------------------------------------------------------------------------

    def find_unsupported(self, config: TrialConfig) -> str | None:
        """Why a trial cannot run with this storage, as the rest of a sentence about its variant."""
        return None

    @contextmanager
    def temporary_marker(self, runs_dir: Path) -> Iterator[str]:
        """The address of a file that a node can see if it shares the storage. It exists while the block runs.

        If the runs folder does not exist yet, the file is in the nearest existing parent.
        """
        folder = next(parent for parent in (runs_dir.resolve(), *runs_dir.resolve().parents) if parent.is_dir())
        with tempfile.NamedTemporaryFile(prefix=".minrl-seen-", dir=folder) as marker:
            yield marker.name

    def describe_unseen_marker(self, runs_dir: Path, error: str | None) -> str:
        """The rest of a sentence about a node that does not see the marker."""
        path = runs_dir.resolve()
        return f"does not see the runs folder {path}: --runs-dir names one that all nodes share, or take --storage"

    # --- what it keeps ------------------------------------------------------------------------------------------------

    def find_uncopyable_files(self, files: Collection[Path], sweep_file: Path) -> set[str]:
        """The code files of which a submission must keep no copy."""
        return find_secret_files(files, sweep_file)

    def list_copyable_files(self, modes: Mapping[str, int]) -> list[str]:
        """The files of which a trial may keep a copy, given the permissions that their copies need."""
        return list(modes)

    def is_written_by_user(self, file: Path) -> bool:
        """Whether the owner of a file in the runs folder proves that this user has written it."""
        return file.stat().st_uid == os.getuid()

    def has_saved_models(self, trial: Path) -> bool:
        """Whether a finished trial can be evaluated. One without its weights cannot."""
        record = TrialRecord(trial)
        is_damaged = next(find_record_damage(record), None) is not None
        return is_damaged or self._has_weights(record)  # it is repaired first, and its job reports missing weights

    def _has_weights(self, record: TrialRecord) -> bool:
        folders = get_trial_trainer(record.config()).list_model_folders(record)
        return not is_restored_without_weights(record) and all((record.path / folder).is_dir() for folder in folders)


def is_restored_without_weights(record: TrialRecord) -> bool:
    environment = record.environment()
    return "restored_from" in environment and not environment.get("restored_weights")


SHARED_DISK = Storage()
