"""Reads an MLflow store through MLflow's client, and never changes it.

The client needs one request for each metric of a run. So trial folders are read first, and ended runs are cached.
"""

from __future__ import annotations

import atexit
import logging
import os
import tempfile
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import cache, partial
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import quote

from minrl.analysis.runs.stores import StoredRun
from minrl.analysis.runs.stores.artifacts import list_local_artifacts, read_local_artifact
from minrl.analysis.runs.stores.history import MetricHistory, build_history_from_rows, matches_any_glob
from minrl.core import keys
from minrl.core.addresses import describe_store_error, make_sqlite_uri, parse_sqlite_path
from minrl.core.file_hashes import hash_json
from minrl.records.tracking.database import find_artifact_folder, has_current_schema, open_updated_copy
from minrl.records.tracking.store import (
    check_store_reachable,
    check_store_schema,
    check_tracking_uri,
    import_mlflow,
    open_run_files,
    search_runs_by_tags,
)

if TYPE_CHECKING:
    from mlflow import MlflowClient
    from mlflow.entities import Run

log = logging.getLogger(__name__)

NUM_SERVER_THREADS = 4
_ENDED_STATUSES = ("FINISHED", "FAILED", "KILLED")


class ClientStore:
    """minrl's experiments in the store at `uri`. Use it within `translate_store_errors`."""

    def __init__(self, uri: str) -> None:
        self._file = parse_sqlite_path(uri)
        self.identity = uri if self._file is None else str(self._file.resolve())
        self.client = _connect_for_reading(uri)

    def list_sweeps(self) -> list[str]:
        runs = search_runs_by_tags(self.client, None, {})
        return sorted({run.data.tags[keys.TAG_SWEEP] for run in runs if keys.TAG_SWEEP in run.data.tags})

    def runs(self, sweep: str, kind: str) -> list[StoredRun]:
        tags = {keys.TAG_KIND: kind, keys.TAG_SWEEP: sweep.replace("'", "")}
        return [to_stored_run(run) for run in search_runs_by_tags(self.client, None, tags)]

    def read_histories(self, runs: Sequence[StoredRun], patterns: Sequence[str]) -> Iterator[MetricHistory]:
        with ThreadPoolExecutor(NUM_SERVER_THREADS if self._file is None else 1) as pool:
            yield from pool.map(partial(self._read_history, patterns=patterns), runs)

    def list_artifacts(self, run: StoredRun, folder: str) -> list[str]:
        """The sorted paths of a run's artifacts in `folder`. Empty, with a warning, if they cannot be reached."""
        if (local := self._find_local_artifacts(run)) is not None:
            return list_local_artifacts(local, folder)
        try:
            artifacts = open_run_files(self.client, run.artifact_uri).list_artifacts(folder)
            return sorted(artifact.path for artifact in artifacts if not artifact.is_dir)
        except Exception as error:  # each kind of artifact store raises its own errors
            self._warn_unreadable(f"{folder}/", run, error)
            return []

    def read_artifact(self, run: StoredRun, path: str) -> bytes | None:
        """An artifact of a run. None if it cannot be read, with a warning unless a local folder only lacks it."""
        if (local := self._find_local_artifacts(run)) is not None:
            return read_local_artifact(local, path)
        try:
            with tempfile.TemporaryDirectory() as folder:
                file = open_run_files(self.client, run.artifact_uri).download_artifacts(path, folder)
                return Path(file).read_bytes()
        except Exception as error:  # each kind of artifact store raises its own errors
            self._warn_unreadable(path, run, error)
            return None

    def _find_local_artifacts(self, run: StoredRun) -> Path | None:
        return None if self._file is None else find_artifact_folder(self._file.resolve(), run.artifact_uri)

    def _read_history(self, run: StoredRun, patterns: Sequence[str]) -> MetricHistory:
        rows = [
            (key, point.step, point.value, point.timestamp)
            for key in run.keys
            if matches_any_glob(key, patterns)
            for point in self.client.get_metric_history(run.run_id, key)
        ]
        return build_history_from_rows(run.run_id, rows)

    def _warn_unreadable(self, path: str, run: StoredRun, error: Exception) -> None:
        reason = describe_store_error(error, self.identity).partition("\n")[0]
        log.warning("%s of run %s cannot be read: %s", path, run.run_id, reason)


def to_stored_run(run: Run) -> StoredRun:
    """Only a run that has ended gets a stamp. The newest values of its metrics differ if it was resumed."""
    info, latest = run.info, {key: str(value) for key, value in sorted(run.data.metrics.items())}
    stamp = hash_json([info.status, info.end_time, latest]) if info.status in _ENDED_STATUSES else None
    return StoredRun(
        info.run_id, run.data.tags, run.data.params, info.start_time, info.artifact_uri or "", list(latest), stamp
    )


def _connect_for_reading(uri: str) -> MlflowClient:
    """MLflow would add its newest tables to a SQLite file. So it gets the file read-only, or an updated copy."""
    os.environ.setdefault("MLFLOW_ENABLE_ARTIFACTS_PROGRESS_BAR", "false")
    check_tracking_uri(uri)
    import_mlflow(uri)
    from mlflow import MlflowClient  # after its environment is set

    file = parse_sqlite_path(uri)
    if file is None:
        check_store_reachable(uri)
        check_store_schema(uri)
        return MlflowClient(uri)
    file = file.resolve()
    if not has_current_schema(file):
        return MlflowClient(make_sqlite_uri(_get_updated_copy(file, file.stat().st_mtime_ns)))
    return MlflowClient(f"sqlite+pysqlite:///{quote(file.as_uri())}?mode=ro&uri=true")


@cache
def _get_updated_copy(file: Path, modified_ns: int) -> Path:
    """A copy of this version of the file, until the process ends."""
    stack = ExitStack()
    atexit.register(stack.close)
    return stack.enter_context(open_updated_copy(file))
