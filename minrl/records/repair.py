"""Finds the corrupted and missing records of a trial, and restores them from their copies.

A repair deletes nothing, and never makes a finished trial train again. An unfinished trial repeats the steps whose
lines of metrics are lost, bit for bit.

A finished trial stays finished: `TrialRecord` keeps copies of the records that it writes. An I/O error fails the
attempt, and is no corruption.
"""

import json
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from minrl.config import TrialConfig
from minrl.core.errors import DamagedError, make_damaged_error
from minrl.core.files import CHECKSUM_KEY, read_bytes, read_checksummed_json, read_json, write_atomically
from minrl.records.abandoned import copy_aside, move_aside
from minrl.records.backup import read_existing_files, read_intact_backup, update_backup
from minrl.records.checksums import CHECKSUMS_FILE, read_checksums
from minrl.records.directory import (
    END_FILES,
    MIRROR_FILE,
    ORIGIN_FILE,
    RESULT_FOLDERS,
    LifecycleState,
    TrialIdentity,
    TrialRecord,
    TrialStatus,
    parse_status,
)
from minrl.records.reevaluation import FINAL_EVAL_FILE, read_final_eval_settings
from minrl.records.temporary_files import remove_leftover_files

START_FILES = ("environment.json", "config.yaml", "trial.json", ORIGIN_FILE)
_RECORD_FILES = (*START_FILES, *END_FILES, FINAL_EVAL_FILE)
_SOLVED_FILE = re.compile(rf"({'|'.join(RESULT_FOLDERS)})/step_\d+\.parquet")


# --- finding ----------------------------------------------------------------------------------------------------------


def find_record_damage(record: TrialRecord) -> Iterator[DamagedError]:
    """Finds small files of a trial that cannot be read, and steps that a finished trial lacks. Reads no weights."""
    status = read_status_despite_loss(record)
    has_ended = status is not None and status.state.final
    readers: list[Callable[[], object]] = [record.status]
    if record.exists or (status is not None and status.step):
        readers[:0] = [record.environment, record.identity, record.config_text]
        readers.append(lambda: read_final_eval_settings(record))
    for read in readers:
        if error := _try_to_read(read):
            yield error
    if has_ended and not (record.path / "status.json").exists():
        yield make_damaged_error(record.path / "status.json", "it is gone")
    if (
        has_ended
        and not (record.path / FINAL_EVAL_FILE).exists()
        and read_intact_backup(record.path, [FINAL_EVAL_FILE])
    ):
        yield make_damaged_error(record.path / FINAL_EVAL_FILE, "it is gone")
    is_done = status is not None and status.state is LifecycleState.done
    # Only the settings show whether the steps may have gaps.
    if status is not None and is_done and not record.has_steps(status.step) and not _try_to_read(record.config):
        yield make_damaged_error(record.path / "metrics.jsonl", "steps are missing")


def _try_to_read(read: Callable[[], object]) -> DamagedError | None:
    """What is wrong with the file that `read` reads. An I/O error is raised, because it shows no corruption."""
    try:
        read()
    except DamagedError as error:
        return error
    except FileNotFoundError as error:
        return make_damaged_error(Path(error.filename), "it is gone")
    return None


def read_status_despite_loss(record: TrialRecord) -> TrialStatus | None:
    """The trial's status. If status.json is lost, that is the end that other files show, or None without an end."""
    with suppress(DamagedError):
        if (status := record.status()) is not None:
            return status
    if copy := read_intact_backup(record.path, ["status.json"]):
        return parse_status(json.loads(copy["status.json"]))
    return _infer_end(record) if (record.path / CHECKSUMS_FILE).exists() else None


def _infer_end(record: TrialRecord) -> TrialStatus:
    """The status of a trial without a copy of it. Only a trial that has ended has checksums."""
    lines = record.metric_lines()
    step = steps = max((line.step for line in lines), default=0)
    with suppress(DamagedError, FileNotFoundError):
        steps = record.config().trainer.steps or step
    ended_at = (record.path / CHECKSUMS_FILE).stat().st_mtime
    started_at = lines[0].timestamp_ms / 1000 if lines else ended_at
    metrics = {key: value for line in lines for key, value in line.metrics.items() if abs(value) < float("inf")}
    state, reason = (LifecycleState.stopped, "its reason is lost") if step < steps else (LifecycleState.done, None)
    return TrialStatus(state, step, steps, started_at, ended_at, 0, "", reason, metrics)


def find_restorable_records(record: TrialRecord) -> dict[str, bytes]:
    """The copies of the records that are corrupted or missing, by their paths in the trial's folder."""
    status = read_status_despite_loss(record)
    has_ended = status is not None and status.state.final
    return {
        name: copy
        for name, copy in read_intact_backup(record.path).items()
        if name in START_FILES or (has_ended and _is_record_name(name))
        if _is_lost(record, name, copy)
    }


def _is_record_name(name: str) -> bool:
    """A runs folder may come from someone else, so a copy must not choose where it is written."""
    return name in _RECORD_FILES or _SOLVED_FILE.fullmatch(name) is not None


def _is_lost(record: TrialRecord, name: str, copy: bytes) -> bool:
    """A file that differs from its copy may be newer, so its own checksum decides."""
    file = record.path / name
    if not file.exists():
        return True
    if (content := read_bytes(file)) == copy:
        return False
    if name == "metrics.jsonl":
        return not content.startswith(copy) or record.count_corrupted_lines() > 0
    return is_corrupted(record, file) or (file.suffix == ".json" and CHECKSUM_KEY not in read_json(file))


def is_corrupted(record: TrialRecord, file: Path) -> bool:
    """Whether a record other than metrics.jsonl fails its checksum."""
    if file.suffix == ".parquet":
        from minrl.records.samples import read_parquet_rows  # only here, because it brings pyarrow

        return _try_to_read(lambda: read_parquet_rows(file)) is not None
    readers: Mapping[str, Callable[[], object]] = {
        "config.yaml": record.config_text,
        CHECKSUMS_FILE: lambda: read_checksums(record.path),
    }
    return _try_to_read(readers.get(file.name, lambda: read_checksummed_json(file))) is not None


# --- repairing --------------------------------------------------------------------------------------------------------
# The caller must have locked the trial.


def restore_records(record: TrialRecord) -> None:
    """Restores the records that have a copy, and the status of a finished trial. Keeps the corrupted files."""
    copies = find_restorable_records(record)
    copy_aside(record.path, [record.path / name for name in copies], f"restored {', '.join(copies)}")
    for name, content in copies.items():
        write_atomically(record.path / name, content)
    status_file = record.path / "status.json"
    if not status_file.exists() or _try_to_read(record.status):
        status = read_status_despite_loss(record)
        move_aside(record.path, [status_file], "status.json was corrupted")
        if status is not None:
            record.write_status(status)


def back_up_records(record: TrialRecord) -> None:
    """Copies all records again. None of them may be lost."""
    status = record.status()
    names = _RECORD_FILES if status is not None and status.state.final else START_FILES
    solved = record.final_files() if FINAL_EVAL_FILE in names else []
    files = [*(record.path / name for name in names), *solved]
    update_backup(record.path, read_existing_files(record.path, files), drop=lambda name: True)


def repair_trial_record(record: TrialRecord, config: TrialConfig, identity: TrialIdentity) -> None:
    """Restores what is lost of a trial that is about to resume, or that has finished. Removes what a kill has left.

    Raises `DamagedError` if the record no longer shows which code ran the trial.
    """
    remove_leftover_files(record.path)
    restore_records(record)
    if not record.exists and not all((record.path / name).exists() for name in ("environment.json", "metrics.jsonl")):
        return
    if error := _try_to_read(record.environment):
        raise error
    if _try_to_read(record.identity):
        copy_aside(record.path, [record.path / "trial.json"], "trial.json was corrupted")
        record.write_identity(identity)
    if _try_to_read(record.config_text):
        copy_aside(record.path, [record.path / "config.yaml"], "config.yaml was corrupted")
        record.write_config(config)
    status = record.status()
    if status is None or not status.state.final:
        _prepare_for_repeated_steps(record, status)


def _prepare_for_repeated_steps(record: TrialRecord, status: TrialStatus | None) -> None:
    """Keeps corrupted results, which the trial computes again.

    Repeated steps get new timestamps, which would not match the points in MLflow. So a new run replaces the old one.
    """
    if _try_to_read(lambda: read_final_eval_settings(record)):
        move_aside(record.path, [record.path / FINAL_EVAL_FILE], f"{FINAL_EVAL_FILE} was corrupted")
    metrics_file = record.path / "metrics.jsonl"
    # A kill cuts off only the last line, which is no work that could be kept.
    if (lost := record.count_corrupted_lines()) and (lost > 1 or read_bytes(metrics_file).endswith(b"\n")):
        copy_aside(record.path, [metrics_file], "metrics.jsonl had corrupted lines")
    has_logged = status is not None and (status.step > 0 or bool(status.metrics))  # it may have only been evaluated
    if status is not None and has_logged and not record.has_steps(status.step):
        (record.path / MIRROR_FILE).unlink(missing_ok=True)
