"""Reads a SQLite store directly, with the same results as MLflow's client in a tenth of the time and memory.

MLflow may change its tables, so only tested revisions are read. For others `open_sqlite` returns None, and the caller
uses MLflow's client. The file is opened read-only, with short transactions, so that a trial that writes waits only
milliseconds.
"""

from __future__ import annotations

import sqlite3
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

import numpy as np
from adbc_driver_sqlite import dbapi

from minrl.analysis.runs.stores import StoredRun
from minrl.analysis.runs.stores.artifacts import file_uri_to_path, list_local_artifacts, read_local_artifact
from minrl.analysis.runs.stores.history import MetricHistory, build_run_history
from minrl.core import keys

# Of MLflow 3.9, 3.17, 3.18 and 3.19, which have the same tables of runs.
SUPPORTED_REVISIONS = ("d3e4f5a6b7c8", "dc11669786a5", "f4a9b2c7d1e6", "a8f7c2d654e9")
BUSY_TIMEOUT_S = 30.0  # a trial locks the file for a much shorter time
_CACHE_KIB = 65_536

# Reads metrics in the order in which they were written, which is the order of the pages in the file. No column is ever
# NULL: a value that is NaN is stored as 0.
_HISTORY_SQL = (
    "SELECT key, step, value, is_nan, timestamp FROM metrics INDEXED BY index_metrics_run_uuid WHERE run_uuid = ?"
)
# Rows are only added, never changed, and the newest row has the highest number.
_STAMP_SQL = (
    "SELECT rowid FROM metrics INDEXED BY index_metrics_run_uuid WHERE run_uuid = ? ORDER BY rowid DESC LIMIT 1"
)
_IS_USED_SQL = (
    "(experiment.name = ? OR experiment.experiment_id IN "
    f"(SELECT experiment_id FROM experiment_tags WHERE key = '{keys.TAG_EXPERIMENT}'))"
)
_FROM_RUNS_SQL = (
    "FROM runs AS run "
    "JOIN experiments AS experiment ON experiment.experiment_id = run.experiment_id "
    "JOIN tags AS kind ON kind.run_uuid = run.run_uuid AND kind.key = ? AND kind.value = ? "
    "JOIN tags AS sweep ON sweep.run_uuid = run.run_uuid AND sweep.key = ? AND sweep.value = ? "
    f"WHERE {_IS_USED_SQL} AND run.lifecycle_stage = 'active' "
)
_RUNS_SQL = (
    f"SELECT run.run_uuid, run.start_time, run.artifact_uri {_FROM_RUNS_SQL} ORDER BY run.start_time DESC, run.run_uuid"
)
_TAGS_SQL, _PARAMS_SQL = (
    f"SELECT run_uuid, key, value FROM {table} WHERE run_uuid IN (SELECT run.run_uuid {_FROM_RUNS_SQL})"
    for table in ("tags", "params")
)
_SWEEPS_SQL = (
    "SELECT DISTINCT sweep.value FROM runs AS run "
    "JOIN experiments AS experiment ON experiment.experiment_id = run.experiment_id "
    "JOIN tags AS sweep ON sweep.run_uuid = run.run_uuid AND sweep.key = ? "
    f"WHERE {_IS_USED_SQL} AND run.lifecycle_stage = 'active'"
)


def open_sqlite(file: Path) -> SqliteStore | None:
    """The store in `file`, or None if it has an unknown revision."""
    try:
        database = sqlite3.connect(_read_only_uri(file), uri=True, timeout=BUSY_TIMEOUT_S, isolation_level=None)
        database.execute(f"PRAGMA cache_size = -{_CACHE_KIB}")
        revisions = database.execute("SELECT version_num FROM alembic_version").fetchall()
        namesakes = database.execute("SELECT name FROM experiments GROUP BY name HAVING count(*) > 1").fetchall()
    except sqlite3.DatabaseError:  # not a database, a missing table, or a journal that needs write access
        return None
    # Several experiments with one name belong to different workspaces.
    is_supported = len(revisions) == 1 and revisions[0][0] in SUPPORTED_REVISIONS and not namesakes
    return SqliteStore(file, database) if is_supported else None


class SqliteStore:
    """minrl's experiments in one SQLite file."""

    def __init__(self, file: Path, database: sqlite3.Connection) -> None:
        self.identity = str(file.resolve())
        self._file, self._database = file, database

    def list_sweeps(self) -> list[str]:
        return sorted(name for (name,) in self._database.execute(_SWEEPS_SQL, (keys.TAG_SWEEP, keys.EXPERIMENT)))

    def runs(self, sweep: str, kind: str) -> list[StoredRun]:
        arguments = (keys.TAG_KIND, kind, keys.TAG_SWEEP, sweep, keys.EXPERIMENT)
        execute = self._database.execute
        execute("BEGIN")  # so that everything read about a run is consistent
        try:
            rows = execute(_RUNS_SQL, arguments).fetchall()
            tags = _group_by_run(execute(_TAGS_SQL, arguments))
            params = _group_by_run(execute(_PARAMS_SQL, arguments))
            stamps = {run_id: execute(_STAMP_SQL, (run_id,)).fetchone() for run_id, *_ in rows}
        finally:
            execute("COMMIT")
        return [
            StoredRun(
                run_id,
                tags.get(run_id, {}),
                params.get(run_id, {}),
                started_ms,
                artifact_uri or "",
                stamp=str(stamps[run_id][0] if stamps[run_id] else 0),
            )
            for run_id, started_ms, artifact_uri in rows
        ]

    def read_histories(self, runs: Sequence[StoredRun], patterns: Sequence[str]) -> Iterator[MetricHistory]:
        """The points of each run, in the given order, read as columns to avoid a Python object for each value."""
        with dbapi.connect(_read_only_uri(self._file)) as database, database.cursor() as cursor:
            cursor.execute(f"PRAGMA busy_timeout = {round(1000 * BUSY_TIMEOUT_S)}")
            for run in runs:
                yield self._read_history(run, cursor).select_metrics(patterns)

    def list_artifacts(self, run: StoredRun, folder: str) -> list[str]:
        """The sorted paths of a run's artifacts in `folder`; empty if there are none."""
        return list_local_artifacts(self._find_artifact_dir(run), folder)

    def read_artifact(self, run: StoredRun, path: str) -> bytes | None:
        """An artifact of a run; None if it does not exist."""
        return read_local_artifact(self._find_artifact_dir(run), path)

    def _find_artifact_dir(self, run: StoredRun) -> Path:
        """The folder of a run's artifacts.

        A folder next to the store comes first, because a copied store still has the address of the original.
        """
        local = self._file.resolve().parent / "mlartifacts" / run.run_id / "artifacts"
        return local if local.is_dir() else file_uri_to_path(run.artifact_uri)

    def _read_history(self, run: StoredRun, cursor: dbapi.Cursor) -> MetricHistory:
        cursor.execute(_HISTORY_SQL, (run.run_id,))
        rows = cursor.fetch_arrow_table()
        names = rows["key"].combine_chunks().dictionary_encode()
        step, value, is_nan, timestamp = (rows.column(index).to_numpy() for index in range(1, 5))
        unsorted = names.dictionary.to_pylist()
        metrics = tuple(sorted(unsorted))
        sorted_codes = np.array([metrics.index(name) for name in unsorted], np.int32)
        key = sorted_codes[names.indices.to_numpy()]
        return build_run_history(run.run_id, metrics, key, step, np.where(is_nan, np.nan, value), timestamp)


def _group_by_run(rows: Iterable[tuple[str, str, str]]) -> dict[str, dict[str, str]]:
    by_run: dict[str, dict[str, str]] = defaultdict(dict)
    for run_id, key, value in rows:
        by_run[run_id][key] = value
    return by_run


def _read_only_uri(file: Path) -> str:
    return f"{file.resolve().as_uri()}?mode=ro"
