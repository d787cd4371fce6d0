"""Keeps a finished trial as it was before it took more steps.

Each ``ends/step_<k>/`` in a trial's folder is itself the folder of a finished trial, without checkpoints.
"""

import shutil
from collections.abc import Collection
from dataclasses import replace
from pathlib import Path

from minrl.core import keys
from minrl.core.errors import DamagedError
from minrl.core.files import atomic_folder, link_or_copy, read_bytes, write_atomically
from minrl.records.backup import BACKUP_FILE, read_existing_files, update_backup
from minrl.records.checksums import CHECKSUMS_FILE, find_checksum_mismatches, write_checksums
from minrl.records.directory import (
    ENDS_DIR,
    ORIGIN_FILE,
    POLICIES_DIR,
    RESULT_FOLDERS,
    STEP_DIRS,
    TrialRecord,
    list_saved_steps,
)
from minrl.records.reevaluation import FINAL_EVAL_FILE
from minrl.records.system_metrics import SYSTEM_FILE

# These are copied, because a trial appends to its metrics, which would change a hard link, too.
_COPIED_FILES = (
    "config.yaml",
    "trial.json",
    "environment.json",
    "status.json",
    "metrics.jsonl",
    ORIGIN_FILE,
    FINAL_EVAL_FILE,
    SYSTEM_FILE,
    BACKUP_FILE,
)
_RESULT_DIRS = (*STEP_DIRS, *RESULT_FOLDERS, keys.EVALUATIONS)
MODEL_DIRS = ("policy", POLICIES_DIR)


def find_earlier_end(trial: Path, step: int) -> Path | None:
    """The folder of the trial as it had finished at `step`; None if it has not continued from there."""
    folder = trial / ENDS_DIR / f"step_{step}"
    return folder if TrialRecord(folder).exists else None


def list_earlier_end_steps(trial: Path) -> list[int]:
    """The steps at which the trial had finished before it continued, newest first."""
    return list_saved_steps(trial / ENDS_DIR)


def skip_earlier_ends(folders: list[str], files: Collection[str]) -> None:
    """Removes a trial's earlier ends from the `folders` of `os.walk`, because they are not further runs."""
    if ENDS_DIR in folders and "trial.json" in files:
        folders.remove(ENDS_DIR)


def save_earlier_end(record: TrialRecord, step: int, keep_models: bool) -> None:
    """Saves a trial that has finished at `step`. The caller must have locked it.

    An existing end stays: the process that saved it may have been killed after it began to change the trial.
    """
    if find_earlier_end(record.path, step) is not None:
        return
    for leftover in (record.path / ENDS_DIR).glob(".*.tmp"):  # left by a process that was killed
        shutil.rmtree(leftover)
    with atomic_folder(record.path / ENDS_DIR / f"step_{step}") as folder:
        _copy_trial_files(record.path, folder, keep_models)
        end = TrialRecord(folder)
        config = end.config()
        if config.trainer.steps != step:  # the setting has changed since the trial finished
            end.write_config(replace(config, trainer=replace(config.trainer, steps=step)))
        if not _has_current_checksums(folder):
            write_checksums(folder, end.permanent_files())
            update_backup(folder, read_existing_files(folder, [folder / CHECKSUMS_FILE]))


def _copy_trial_files(source: Path, target: Path, keep_models: bool) -> None:
    files, folders = list(_COPIED_FILES), list(_RESULT_DIRS)
    if keep_models:
        files.append(CHECKSUMS_FILE)  # new checksums would hide a model that is corrupted already
        folders += MODEL_DIRS
    for name in files:
        if (source / name).exists():
            write_atomically(target / name, read_bytes(source / name))
    for name in folders:
        if (source / name).exists():
            shutil.copytree(source / name, target / name, copy_function=link_or_copy)


def _has_current_checksums(folder: Path) -> bool:
    """Whether the folder has checksums, and no setting has changed since they were written."""
    try:
        return (folder / CHECKSUMS_FILE).exists() and not find_checksum_mismatches(folder, "config.yaml")
    except DamagedError:
        return False
