"""Checks all files of one trial. No repair deletes a file, or makes a finished trial train again."""

import shutil
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path

from minrl.core.errors import DamagedError
from minrl.core.files import find_free_path, read_checksummed_json
from minrl.records.abandoned import move_aside
from minrl.records.backup import read_backup
from minrl.records.checksums import (
    CHECKSUMS_FILE,
    find_checksum_mismatches,
    find_zip_corruption,
    record_known_mismatch,
    write_checksums,
)
from minrl.records.directory import (
    ENDS_DIR,
    ORIGIN_FILE,
    POLICIES_DIR,
    SUPERSEDED_DIR,
    LifecycleState,
    TrialRecord,
    list_saved_steps,
)
from minrl.records.earlier_ends import MODEL_DIRS, list_earlier_end_steps
from minrl.records.origin import Origin, write_origin
from minrl.records.owner import lock_trial_dir, resolve_state
from minrl.records.reevaluation import FINAL_EVAL_FILE
from minrl.records.repair import (
    back_up_records,
    find_record_damage,
    find_restorable_records,
    is_corrupted,
    read_status_despite_loss,
    restore_records,
)
from minrl.records.source import SOURCE_FILE
from minrl.sweeps.running.repair.faults import MOVED, FileFault, describe_loss

_NO_COPY = "it has no copy. The trial stays finished: restore the file from a backup, or use --retrain"


def find_trial_faults(trial: Path) -> Iterator[FileFault]:
    """The faults of a trial and of its earlier ends; none while it runs."""
    status = read_status_despite_loss(TrialRecord(trial))
    if status is not None and resolve_state(status, trial) is LifecycleState.running:
        return
    for folder in (trial, *(trial / ENDS_DIR / f"step_{step}" for step in list_earlier_end_steps(trial))):
        yield from _TrialCheck(TrialRecord(folder), trial).find_faults()


class _TrialCheck:
    """record: the trial, or one of its earlier ends. trial: the folder that a repair locks."""

    def __init__(self, record: TrialRecord, trial: Path) -> None:
        self._record, self._path, self._trial = record, record.path, trial
        status = read_status_despite_loss(record)
        self._has_ended = status is not None and status.state.final
        self._restorable = [record.path / name for name in find_restorable_records(record)]

    def find_faults(self) -> Iterator[FileFault]:
        faults = [
            self._fault(file, "it is restored from its copy", partial(restore_records, self._record))
            for file in self._restorable
        ]
        faults += self._find_records_without_copy()
        if not faults:
            yield from self._find_backup_fault()
        yield from faults
        if self._has_ended or not any(fault.path.name == "environment.json" for fault in faults):  # it may move
            yield from self._find_changed_results()
            yield from self._find_checkpoint_faults()

    def _fault(self, file: Path, remedy: str, repair: Callable[[], object]) -> FileFault:
        def repair_locked() -> None:
            with lock_trial_dir(self._trial):
                repair()

        return FileFault(file, describe_loss(file), remedy, repair_locked)

    def _move_aside(self, file: Path) -> None:
        move_aside(self._trial, [file], f"{file.name} was corrupted")

    def _find_records_without_copy(self) -> Iterator[FileFault]:
        """Trials from before minrl 0.9 have no copies."""
        lost = dict.fromkeys(error.path for error in find_record_damage(self._record))
        for file in (file for file in lost if file not in self._restorable):
            if file.name == "status.json":
                remedy = "it is restored from the trial's other files" if self._has_ended else MOVED
                yield self._fault(file, remedy, partial(restore_records, self._record))
            elif file.name == FINAL_EVAL_FILE:
                yield self._fault(file, f"{MOVED}; evaluate the trial again", partial(self._move_aside, file))
            elif file.name in ("trial.json", "config.yaml"):
                yield FileFault(file, describe_loss(file), "run the trial's command again to restore it", None)
            elif self._has_ended:
                yield FileFault(file, describe_loss(file), _NO_COPY, None)
            else:
                remedy = f"the trial's code is unknown, so the trial moves to {SUPERSEDED_DIR}, and starts again"
                yield self._fault(file, remedy, self._move_to_superseded)
                return
        if self._path / ORIGIN_FILE not in self._restorable:
            yield from self._find_origin_fault()
        if (source := self._path / SOURCE_FILE).exists() and is_corrupted(self._record, source):
            yield self._fault(source, f"{MOVED}; the trial's author is then unknown", partial(self._move_aside, source))

    def _move_to_superseded(self) -> None:
        target = find_free_path(self._trial.parent / SUPERSEDED_DIR / self._trial.name)
        target.parent.mkdir(exist_ok=True)
        shutil.move(self._trial, target)

    def _find_origin_fault(self) -> Iterator[FileFault]:
        file, digest = self._path / ORIGIN_FILE, None
        with suppress(DamagedError, FileNotFoundError):  # reported above
            digest = self._record.environment().get("origin")
        if _read_intact_origin(file) is not None or (digest is None and not file.exists()):
            return
        others = map(_read_intact_origin, sorted(self._trial.parent.glob(f"*/{ORIGIN_FILE}")))
        if equal := next((origin for origin in others if origin is not None and origin.digest == digest), None):
            remedy = "it is restored from a trial with the same origin"
            yield self._fault(file, remedy, partial(write_origin, self._record, equal))
        else:
            yield FileFault(file, describe_loss(file), _NO_COPY if self._has_ended else "it has no copy", None)

    def _find_backup_fault(self) -> Iterator[FileFault]:
        try:
            read_backup(self._path)
        except DamagedError as error:
            yield self._fault(error.path, "it is written again", partial(back_up_records, self._record))

    def _find_changed_results(self) -> Iterator[FileFault]:
        """Checks the models and responses. A user may delete a model to free the disk."""
        checksums = self._path / CHECKSUMS_FILE
        changed = []
        if checksums.exists() and is_corrupted(self._record, checksums):
            if checksums not in self._restorable:
                yield self._fault(checksums, "it is written again, for the files as they are now", self._write_sums)
        else:
            changed = find_checksum_mismatches(self._path, with_known=False)
        reported = {*self._restorable, *(error.path for error in find_record_damage(self._record))}
        for file in (file for file in changed if file not in reported):
            if (model := self._find_model_folder(file)) is None:
                remedy = f"{MOVED}; the trial keeps its result" if file.exists() else "the trial keeps its result"
                yield self._fault(file, remedy, partial(self._give_up_file, file))
            elif model.exists():
                remedy = "the trial keeps its result and its files, but minrl no longer loads this model"
                yield self._fault(file, remedy, partial(self._accept_change, file))
        without_checksums = self._record.final_files()
        if not checksums.exists():
            without_checksums += self._record.step_files()
        for file in without_checksums:
            if file not in reported and file.suffix == ".parquet" and is_corrupted(self._record, file):
                yield self._fault(file, f"{MOVED}; the trial keeps its metrics", partial(self._move_aside, file))

    def _find_model_folder(self, file: Path) -> Path | None:
        parts = file.relative_to(self._path).parts
        return self._path.joinpath(*parts[: 2 if parts[0] == POLICIES_DIR else 1]) if parts[0] in MODEL_DIRS else None

    def _write_sums(self) -> None:
        self._move_aside(self._path / CHECKSUMS_FILE)
        write_checksums(self._path, filter(Path.is_file, self._record.permanent_files()))

    def _give_up_file(self, file: Path) -> None:
        if file.parent != self._path:  # metrics.jsonl has a checksum on each line, and the intact ones still count
            self._move_aside(file)
        self._accept_change(file)

    def _accept_change(self, file: Path) -> None:
        record_known_mismatch(self._path, file)

    def _find_checkpoint_faults(self) -> Iterator[FileFault]:
        folder = self._path / "checkpoints"
        consequence = "keeps its result" if self._has_ended else "repeats the steps since the one before"
        for checkpoint in (folder / f"step_{step}" for step in list_saved_steps(folder)):
            files = sorted({checkpoint / "state.pt", *checkpoint.glob("*.pt")})
            if any(checkpoint.iterdir()) and (file := next(filter(find_zip_corruption, files), None)):
                remedy = "the checkpoint is moved to abandoned/; the trial " + consequence
                yield self._fault(file, remedy, partial(self._move_aside, checkpoint))
        step = self._record.checkpoint_step()
        if not self._has_ended and step is not None and not self._record.has_steps(step):
            remedy = "the checkpoints are moved to abandoned/, and the trial starts again"
            metrics = self._path / "metrics.jsonl"
            yield self._fault(metrics, remedy, partial(move_aside, self._trial, [folder], "metrics.jsonl lacked steps"))


def _read_intact_origin(file: Path) -> Origin | None:
    try:
        return Origin.from_dict(read_checksummed_json(file))
    except DamagedError, FileNotFoundError:
        return None
