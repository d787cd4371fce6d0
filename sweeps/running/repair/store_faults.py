"""Finds differences between MLflow's store and the trials' folders, for `minrl doctor`, like `minrl sync`.

MLflow is imported only if there is a store to check, because this takes seconds.
"""

import io
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache, partial
from pathlib import Path

from minrl.core.addresses import default_tracking_uri, make_sqlite_uri, parse_sqlite_path
from minrl.core.errors import ConfigError, DamagedError
from minrl.core.files import find_free_path
from minrl.core.keys import SINGLE
from minrl.core.terminal import open_console, with_progress_bar
from minrl.records.directory import TrialRecord
from minrl.records.tracking.contents import read_mirror_file
from minrl.records.tracking.database import has_older_schema, open_updated_copy
from minrl.records.tracking.missing import UnsyncedData, find_unsynced_data
from minrl.records.tracking.store import (
    DamagedStoreError,
    MlflowTarget,
    explain_store_errors,
    import_mlflow,
    prepare_mlflow_store,
)
from minrl.sweeps.running.repair.faults import FileFault
from minrl.sweeps.running.repair.syncing import list_syncable_sweeps, list_trial_records, sync_to_mlflow


def find_mlflow_faults(runs_dir: Path, tracking_uri: str | None) -> Iterator[FileFault]:
    """Finds faults of the store, or what it lacks of each finished trial. Changes nothing.

    Without `tracking_uri`, the store is the file in `runs_dir`, if there is or was one. Raises `ConfigError` if the
    store does not answer.
    """
    uri = tracking_uri or default_tracking_uri(runs_dir)
    file = parse_sqlite_path(uri)
    if tracking_uri is None and file is not None and not file.is_file():
        if any(
            _was_sent_to(file, record)
            for sweep in list_syncable_sweeps(runs_dir)
            for record in _list_records_or_empty(runs_dir / sweep)
        ):
            remedy = "it is filled again from the trials' folders"
            yield FileFault(
                file, "is gone, though trials were sent to it", remedy, partial(_rebuild_store, uri, file, runs_dir)
            )
        return
    try:
        with explain_store_errors(uri), _open_for_reading(uri) as readable_uri:
            for sweep in list_syncable_sweeps(runs_dir) or [SINGLE]:
                # A store can be corrupted before any trial is recorded.
                yield from _find_unsynced_trials(runs_dir / sweep, uri, readable_uri)
    except DamagedStoreError:
        assert file is not None
        remedy = "it is brought up to date, or moved aside and filled again from the trials' folders"
        yield FileFault(
            file,
            "is damaged, incomplete, or from an earlier MLflow",
            remedy,
            partial(_rebuild_store, uri, file, runs_dir),
        )


@contextmanager
def _open_for_reading(uri: str) -> Iterator[str]:
    """The store's address, or that of an updated copy. A store of an earlier MLflow is no fault."""
    import_mlflow(uri)
    file = parse_sqlite_path(uri)
    if file is not None and has_older_schema(file):
        with open_updated_copy(file) as copy:
            yield make_sqlite_uri(copy)
    else:
        yield uri


def _rebuild_store(uri: str, file: Path, runs_dir: Path) -> None:
    try:
        prepare_mlflow_store(uri)
    except DamagedStoreError:
        file.rename(find_free_path(file.with_name(f"{file.name}.damaged")))
        prepare_mlflow_store(uri)
    if list_syncable_sweeps(runs_dir):
        sync_to_mlflow((), runs_dir, uri, open_console(quiet=True))


def _was_sent_to(file: Path, record: TrialRecord) -> bool:
    """Whether the trial was sent to this database, possibly before the runs folder was moved."""
    uri = read_mirror_file(record.path).get("uri")
    sent_to = parse_sqlite_path(str(uri)) if uri else None
    if sent_to is None or sent_to.name != file.name:
        return False
    return sent_to.resolve() == file.resolve() or not sent_to.parent.is_dir()


def _list_records_or_empty(sweep_dir: Path) -> list[TrialRecord]:
    try:
        return list_trial_records(sweep_dir)
    except DamagedError:  # the corrupted plan is reported separately
        return []


def _find_unsynced_trials(sweep_dir: Path, uri: str, readable_uri: str) -> Iterator[FileFault]:
    sync_once = cache(partial(_sync_and_capture, sweep_dir, uri))
    records = with_progress_bar(_list_records_or_empty(sweep_dir), f"comparing {sweep_dir.name} with MLflow")
    for gap in find_unsynced_data(MlflowTarget(readable_uri), sweep_dir.name, records):
        if gap and not gap.only_newer:
            repair = partial(_repair_by_sync, gap.record, uri, sync_once)
            yield FileFault(gap.record.path, _describe_missing_data(gap), "it is sent again", repair)


def _describe_missing_data(gap: UnsyncedData) -> str:
    parts = (
        (gap.points, f"{gap.points} points"),
        (gap.files, f"{len(gap.files)} files"),
        (gap.settings, f"{len(gap.settings)} settings"),
    )
    missing_parts = [text for amount, text in parts if amount]
    problems = [f"MLflow lacks {' and '.join(missing_parts)} of it"] if missing_parts else []
    if gap.twins:
        problems.append(f"stands in MLflow {gap.twins + 1} times")
    if gap.other:
        problems.append("MLflow has other metric values for it")
    return "; ".join(problems)


def _sync_and_capture(sweep_dir: Path, uri: str) -> str:
    """Runs `minrl sync`, and returns what it prints."""
    output = io.StringIO()
    sync_to_mlflow([sweep_dir.name], sweep_dir.parent, uri, open_console(file=output))
    return output.getvalue().strip()


def _repair_by_sync(record: TrialRecord, uri: str, sync: Callable[[], str]) -> None:
    """Raises `ConfigError` with the output of `sync` if MLflow still lacks a part of the trial."""
    output = sync()
    with explain_store_errors(uri):
        if any(find_unsynced_data(MlflowTarget(uri), record.path.parent.name, [record])):
            raise ConfigError(output)
