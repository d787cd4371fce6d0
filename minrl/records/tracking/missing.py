"""Finds what an MLflow store lacks of the trials that have ended.

This compares the store's actual content, not notes of what was sent: a store that was lost or restored from a backup no
longer matches such notes. For every sweep, one search returns the newest point of each metric of each run, which shows
whether the end of a run is missing. All points and files are compared on request.

MLflow is imported when a store is read, because it takes seconds.
"""

from __future__ import annotations

import json
import math
import sqlite3
from collections.abc import Iterable, Iterator, Mapping
from contextlib import nullcontext
from dataclasses import dataclass, field
from itertools import starmap
from pathlib import Path
from typing import TYPE_CHECKING, Any

from minrl.core import keys
from minrl.core.addresses import parse_sqlite_path, redact_credentials
from minrl.records.directory import TrialRecord
from minrl.records.masked_copies import read_masked_file
from minrl.records.planned_results import HEADLINE, read_planned_results
from minrl.records.reevaluation import read_all_metric_lines
from minrl.records.repair import find_record_damage
from minrl.records.tracking.contents import (
    RunEnd,
    final_state_tags,
    iter_metric_values,
    list_artifact_files,
    read_config_keys,
    read_final_status,
    read_mirror_file,
    read_run_params,
    read_run_tags,
)
from minrl.records.tracking.database import (
    find_artifact_folder,
    has_current_schema,
    query_metric_values,
    sqlite_transaction,
)
from minrl.records.tracking.run_state import choose_run_status
from minrl.records.tracking.sending import (
    clean_key,
    fetch_metric_values,
    select_changed_tags,
)
from minrl.records.tracking.store import (
    DamagedStoreError,
    FileStoreError,
    MlflowTarget,
    check_store_reachable,
    connect_to_mlflow,
    drop_superseded_runs,
    import_mlflow,
    open_run_files,
    search_runs_by_tags,
    wrap_file_store_errors,
)

if TYPE_CHECKING:
    from mlflow import MlflowClient
    from mlflow.entities import Run

MetricValueId = tuple[str, int, int]  # identifies a point: metric, step, timestamp


@dataclass(frozen=True)
class UnsyncedData:
    """What the store lacks of one trial that has ended. False if it lacks nothing.

    - `points`: the number of missing metric values
    - `files`: names of artifacts that are missing or have another size
    - `settings`: parameters and tags that are missing or differ
    - `twins`: the number of additional live runs of the same directory
    - `other`: the run holds points that are not in the directory. Only a new run can correct that.
    - `only_newer`: it lacks nothing but settings that were added after the release that ran the trial
    - `run`: the trial's live run, as it was compared
    """

    record: TrialRecord
    end: RunEnd
    points: int = 0
    files: tuple[str, ...] = ()
    settings: tuple[str, ...] = ()
    twins: int = 0
    other: bool = False
    only_newer: bool = False
    run: Run | None = field(default=None, compare=False, repr=False)

    def __bool__(self) -> bool:
        return bool(self.points or self.files or self.settings or self.twins or self.other)


def find_unsynced_data(
    tracking: MlflowTarget, sweep: str, records: Iterable[TrialRecord], thorough: bool = True
) -> list[UnsyncedData]:
    """What the store lacks of each trial in `records` that has started and ended. Changes nothing.

    All trials belong to one `sweep`. Damaged records are skipped, and `records.repair.find_record_damage`
    reports them.

    `thorough` compares every point and every file, otherwise only the newest point of each metric is compared. Raises
    one of `store_error_types` if the store does not answer, and `DamagedStoreError` for a database that must be updated
    first.
    """
    client, file = _connect_if_exists(tracking.uri), parse_sqlite_path(tracking.uri)
    runs = _fetch_runs_by_record(client, sweep) if client is not None else {}
    unsynced = []
    # Opened once for all trials, because SQLite reads the definitions of all tables each time.
    client = client if thorough else None
    with sqlite_transaction(file) if client is not None and file is not None else nullcontext() as database:
        for record in records:
            end = read_final_status(record) if next(find_record_damage(record), None) is None else None
            if end is not None:
                trial_runs = runs.get(str(read_mirror_file(record.path).get("record")), [])
                unsynced.append(_compare_with_store(client, database, trial_runs, record, end, tracking))
    return unsynced


def _connect_if_exists(uri: str) -> MlflowClient | None:
    """A client for the store. None if its SQLite file does not exist, because MLflow would create it."""
    file = parse_sqlite_path(uri)
    import_mlflow(uri)
    if file is not None and not file.is_file():
        return None
    if file is not None and not has_current_schema(file):
        raise DamagedStoreError(f"the MLflow store {redact_credentials(uri)} is not up to date: run `minrl sync`")
    check_store_reachable(uri)
    return connect_to_mlflow(uri)


def _fetch_runs_by_record(client: MlflowClient, sweep: str) -> dict[str, list[Run]]:
    """The sweep's runs, by the id in the `MIRROR_FILE` file of the directory that they copy."""
    runs: dict[str, list[Run]] = {}
    for run in search_runs_by_tags(client, None, {keys.TAG_SWEEP: sweep}):
        runs.setdefault(run.data.tags.get(keys.TAG_RECORD, ""), []).append(run)
    return runs


def _compare_with_store(
    client: MlflowClient | None,
    database: sqlite3.Connection | None,
    runs: list[Run],
    record: TrialRecord,
    end: RunEnd,
    tracking: MlflowTarget,
) -> UnsyncedData:
    """What the store lacks of one trial. With a `client`, all points and files are compared.

    database: the store, if it is SQLite.
    """
    parent = tracking.parent_run_id
    points = iter_metric_values(read_all_metric_lines(record))
    local = {(clean_key(key), step, time): value for key, step, time, value in points}
    if not runs:
        files = tuple(_artifact_path(record, file) for file in list_artifact_files(record))
        return UnsyncedData(record, end, len(local), files, (*read_run_params(record), *read_run_tags(record, parent)))
    live_runs = drop_superseded_runs(runs)
    if not live_runs:  # a newer directory of the same trial has replaced these runs
        return UnsyncedData(record, end)
    run = live_runs[0]
    num_missing, has_conflict = (
        _compare_all_values(client, run, local, database) if client is not None else _compare_newest_values(run, local)
    )
    has_conflict = has_conflict or _shows_unplanned_result(run, record, local)
    files = _unsynced_files(client, run, record, parse_sqlite_path(tracking.uri)) if client is not None else ()
    settings = tuple(_unsynced_settings(run, record, end, parent))
    duplicates = len(live_runs) - 1
    only_newer = not (num_missing or files or duplicates or has_conflict) and all(
        _is_newer_setting(name, run, record) for name in settings
    )
    return UnsyncedData(record, end, num_missing, files, settings, duplicates, has_conflict, only_newer, run)


def _shows_unplanned_result(run: Run, record: TrialRecord, local: Iterable[MetricValueId]) -> bool:
    """Whether the run has a result whose evaluation the plan has since dropped, renamed or changed."""
    logged = {key for key, _, _ in local}
    if all(key in logged for key in run.data.metrics if key.startswith(keys.AFTER_TRAINING)):
        return False
    planned = read_planned_results(record.path)
    try:
        tagged = json.loads(run.data.tags.get(keys.TAG_EVALUATIONS, "{}"))
        shown = {name: str(entry.get("result") or entry["fingerprint"]) for name, entry in tagged.items()}
    except ValueError, KeyError, AttributeError:  # someone has edited the tag
        return True
    shown = {name: key for name, key in shown.items() if key}
    if HEADLINE in planned.keys:
        shown.setdefault(HEADLINE, "")  # earlier releases did not tag it
    return not all(starmap(planned.shows, shown.items()))


def _unsynced_settings(run: Run, record: TrialRecord, end: RunEnd, parent: str | None) -> Iterator[str]:
    """The settings that are missing or differ.

    Parameters count by name only, because MLflow cannot change them and some may differ within one trial.
    """
    yield from (key for key in read_run_params(record) if clean_key(key) not in run.data.params)
    tags = read_run_tags(record, parent) | final_state_tags(end.state, end.reason and record.mask_message(end.reason))
    yield from select_changed_tags(run, tags)
    if run.info.status != choose_run_status(run.data.tags | tags):
        yield "status"


def _is_newer_setting(setting: str, run: Run, record: TrialRecord) -> bool:
    """Whether the release that ran the trial did not have this setting yet."""
    if setting in read_run_params(record):
        return setting not in read_config_keys(record)
    return keys.TAG_POINT not in run.data.tags and setting not in run.data.tags and setting != "status"


# --- points and files -------------------------------------------------------------------------------------------------


def _compare_newest_values(run: Run, local: Mapping[MetricValueId, float]) -> tuple[int, bool]:
    """Counts the local values after the store's newest ones, and returns whether those conflict with local ones."""
    newest = run.data.to_proto().metrics  # `run.data.metrics` has only values
    stored = {point.key: ((point.key, point.step, point.timestamp), point.value) for point in newest}
    num_missing = sum(value_id[0] not in stored or value_id > stored[value_id[0]][0] for value_id in local)
    return num_missing, _has_conflicting_values(local, dict(stored.values()))


def _compare_all_values(
    client: MlflowClient, run: Run, local: Mapping[MetricValueId, float], database: sqlite3.Connection | None
) -> tuple[int, bool]:
    """Like `_compare_newest_values`, but compares all points."""
    if database is not None:
        stored = query_metric_values(database, run.info.run_id)
    else:
        stored = fetch_metric_values(client, run.info.run_id, {key for key, _, _ in local} & run.data.metrics.keys())
    # Usually the run has all values, and a few for its page. This is much faster than comparing one by one.
    if local.items() <= stored.items() and all(keys.is_page_metric(key) for key, _, _ in stored.keys() - local.keys()):
        return 0, False
    return len(local.keys() - stored.keys()), _has_conflicting_values(local, stored)


def _has_conflicting_values(local: Mapping[MetricValueId, float], stored: Mapping[MetricValueId, float]) -> bool:
    """Whether the store has a value of one of the trial's metrics that the trial's directory does not have."""
    logged = {key for key, _, _ in local if not keys.is_page_metric(key)}
    return any(not _is_close(local.get(value_id), value) for value_id, value in stored.items() if value_id[0] in logged)


def _is_close(local: float | None, stored: float) -> bool:
    """Whether two values are equal, apart from a database's rounding."""
    if local is None:
        return False
    return (math.isnan(local) and math.isnan(stored)) or math.isclose(local, stored, rel_tol=1e-6, abs_tol=1e-300)


def _unsynced_files(client: MlflowClient, run: Run, record: TrialRecord, database: Path | None) -> tuple[str, ...]:
    """The files that are missing in the store or have another size."""
    local_sizes = {
        _artifact_path(record, file): len(read_masked_file(record, file))
        if file.parent == record.path
        else file.stat().st_size
        for file in list_artifact_files(record)
    }
    artifact_dir = None if database is None else find_artifact_folder(database, run.info.artifact_uri)
    if artifact_dir is not None:
        return tuple(path for path, size in local_sizes.items() if not _has_size(artifact_dir / path, size))
    stored: dict[str, int | None] = {}
    for folder in {path.rpartition("/")[0] for path in local_sizes}:
        try:
            with wrap_file_store_errors():
                listed = open_run_files(client, run.info.artifact_uri).list_artifacts(folder or None)
        except FileStoreError:  # sending the files reports the cause, and the metrics are still compared
            return tuple(local_sizes)
        stored |= {file.path: file.file_size for file in listed}
    return tuple(path for path, size in local_sizes.items() if path not in stored or stored[path] not in (None, size))


def _has_size(file: Path, size: int) -> bool:
    return file.is_file() and file.stat().st_size == size


def _artifact_path(record: TrialRecord, file: Any) -> str:
    return str(file.relative_to(record.path).as_posix())
