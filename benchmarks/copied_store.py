"""Fills an MLflow store with the trials of a copied sweep. Sending them through MLflow would take a second for each.

The first trial is sent as usual. The others get similar rows in the database, and links to their files.
"""

import contextlib
import math
import os
import sqlite3
import uuid
from collections.abc import Iterator, Mapping
from itertools import groupby
from operator import itemgetter
from pathlib import Path
from typing import Any

from minrl.core import keys
from minrl.core.addresses import default_tracking_uri
from minrl.core.files import write_checksummed_json
from minrl.records.directory import MIRROR_FILE, TrialRecord
from minrl.records.plan import EMPTY_PLAN, read_plan
from minrl.records.reevaluation import read_all_metric_lines
from minrl.records.tracking.contents import (
    final_state_tags,
    iter_metric_values,
    list_artifact_files,
    read_final_status,
    read_mirror_file,
    read_run_params,
    read_run_tags,
)
from minrl.records.tracking.database import ARTIFACTS_DIR
from minrl.records.tracking.parent import ensure_sweep_run, finish_sweep_run, sync_sweep_to_mlflow
from minrl.records.tracking.store import MlflowTarget, prepare_mlflow_store
from minrl.sweeps.planning.ledger import read_ledger

DatabaseRow = Mapping[str, Any]


def fill_mlflow_store(runs_dir: Path, sweep: str) -> None:
    """Adds all trials of the sweep to the store of `runs_dir`."""
    uri, rows = default_tracking_uri(runs_dir), read_ledger(runs_dir / sweep)
    prepare_mlflow_store(uri)
    parent = ensure_sweep_run(uri, sweep, read_plan(runs_dir / sweep) or EMPTY_PLAN)
    first, *others = (TrialRecord(row.path) for row in rows)
    sync_sweep_to_mlflow(MlflowTarget(uri, parent), sweep, [first])
    with contextlib.closing(sqlite3.connect(runs_dir / "mlflow.db")) as database, database:
        template = _read_template_run(database, str(read_mirror_file(first.path)["run_id"]))
        for record in others:
            for table, rows_of_table in groupby(
                _mirror_trial_as_rows(record, parent, uri, *template), key=itemgetter(0)
            ):
                values = [row for _, row in rows_of_table]
                names = ", ".join(f'"{name}"' for name in values[0])
                placeholders = ", ".join("?" * len(values[0]))
                inserted = (tuple(row.values()) for row in values)
                database.executemany(f"INSERT INTO {table} ({names}) VALUES ({placeholders})", inserted)
    finish_sweep_run(uri, parent, {row.path.name: str(row.state) for row in rows})


def _read_template_run(database: sqlite3.Connection, run_id: str) -> tuple[DatabaseRow, DatabaseRow]:
    """The row of a run that MLflow has written, and its tags."""
    cursor = database.execute("SELECT * FROM runs WHERE run_uuid = ?", (run_id,))
    names = [column[0] for column in cursor.description]
    tags = dict(database.execute("SELECT key, value FROM tags WHERE run_uuid = ?", (run_id,)).fetchall())
    return dict(zip(names, cursor.fetchone(), strict=True)), tags


def _mirror_trial_as_rows(
    record: TrialRecord, parent: str, uri: str, run: DatabaseRow, tags: DatabaseRow
) -> Iterator[tuple[str, DatabaseRow]]:
    """Yields each table with a row for the trial. Also links the trial's files, and marks its folder as sent."""
    run_id, record_id, end = uuid.uuid4().hex, uuid.uuid4().hex, read_final_status(record)
    assert end is not None
    artifact_uri = str(run["artifact_uri"]).replace(run["run_uuid"], run_id)
    identity = record.identity()
    yield "runs", {**run, "run_uuid": run_id, "name": identity.run_name, "artifact_uri": artifact_uri}
    trial_tags = read_run_tags(record, parent) | final_state_tags(end.state, end.reason) | {keys.TAG_RECORD: record_id}
    for key, value in {**tags, **trial_tags, "mlflow.runName": identity.run_name}.items():
        yield "tags", {"run_uuid": run_id, "key": key, "value": value}
    for key, value in read_run_params(record).items():
        yield "params", {"run_uuid": run_id, "key": key, "value": value}
    latest = {}
    for metric in iter_metric_values(read_all_metric_lines(record)):
        is_nan = math.isnan(metric.value)
        value = {"value": 0.0 if is_nan else metric.value, "is_nan": is_nan}
        latest[metric.key] = {
            "run_uuid": run_id,
            "key": metric.key,
            "step": metric.step,
            "timestamp": metric.timestamp_ms,
        }
        latest[metric.key] |= value
        yield "metrics", latest[metric.key]
    yield from (("latest_metrics", row) for row in latest.values())
    for file in list_artifact_files(record):
        target = record.path.parents[1] / ARTIFACTS_DIR / run_id / "artifacts" / file.relative_to(record.path)
        target.parent.mkdir(parents=True, exist_ok=True)
        os.link(file, target)
    write_checksummed_json(record.path / MIRROR_FILE, {"record": record_id, "run_id": run_id, "uri": uri})
