"""Caches the logged values of a sweep on disk or in memory, so that they are read from the store only once.

Only values are cached. The list of runs, their parameters and their states always come from the store. Each run is
cached with the stamp that the store gave it. A run with a new stamp, or without one, is read again, so results of a
running sweep are never outdated. The cache contains all metrics, whichever were requested first.
"""

import hashlib
import json
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq

from minrl.analysis.runs.stores import StoredRun
from minrl.analysis.runs.stores.history import MetricHistory, concat_histories
from minrl.core.files import atomic_path

CACHE_FOLDER = ".cache"
CACHE_FORMAT = 1
_STAMPS_KEY = b"minrl.stamps"

HistoryReader = Callable[[Sequence[StoredRun]], MetricHistory]


class DiskHistoryCache:
    """Caches the logged values of one sweep in a file in the runs folder. The file is read in the background."""

    def __init__(self, runs_dir: Path, store: str, sweep: str) -> None:
        digest = hashlib.sha256(json.dumps([CACHE_FORMAT, store, sweep]).encode()).hexdigest()[:16]
        self._file = runs_dir / CACHE_FOLDER / f"{digest}.parquet"
        reader = ThreadPoolExecutor(1)
        self._loading = reader.submit(_load_cache_file, self._file)
        reader.shutdown(wait=False)

    def get_history(self, runs: Sequence[StoredRun], read: HistoryReader) -> MetricHistory:
        """The points of `runs`. Those that are missing or outdated in the cache come from `read`, and update it."""
        cached, stamps = self._loading.result()
        history, current_stamps = _refresh_history(cached, stamps, runs, read)
        if current_stamps.keys() != stamps.keys() or any(
            stamps[run_id] != stamp for run_id, stamp in current_stamps.items()
        ):
            _save_cache_file(self._file, history.select_runs(current_stamps), current_stamps)
        return history


class MemoryHistoryCache:
    """Caches logged values in memory, for a process that reads one sweep repeatedly."""

    def __init__(self) -> None:
        self._history: MetricHistory | None = None
        self._stamps: Mapping[str, str] = {}

    def get_history(self, runs: Sequence[StoredRun], read: HistoryReader) -> MetricHistory:
        """The points of `runs`. Only runs with new points are read again."""
        self._history, self._stamps = _refresh_history(self._history, self._stamps, runs, read)
        return self._history


def _refresh_history(
    cached: MetricHistory | None, stamps: Mapping[str, str], runs: Sequence[StoredRun], read: HistoryReader
) -> tuple[MetricHistory, Mapping[str, str]]:
    """The points of `runs` and their current stamps. Runs whose stamp is still that in `stamps` come from `cached`."""
    fresh = {run.run_id for run in runs if run.stamp is not None and stamps.get(run.run_id) == run.stamp}
    missing = [run for run in runs if run.run_id not in fresh]
    current_stamps = {run.run_id: run.stamp for run in runs if run.stamp is not None}
    if cached is None or not fresh:
        return read(missing), current_stamps
    if not missing:
        return cached, current_stamps
    return concat_histories(
        [cached.select_runs(run.run_id for run in runs if run.run_id in fresh), read(missing)]
    ), current_stamps


def _load_cache_file(file: Path) -> tuple[MetricHistory | None, Mapping[str, str]]:
    """The cached points and stamps. Nothing if the file is missing or corrupted, because it is only a copy."""
    try:
        with pq.ParquetFile(file, page_checksum_verification=True) as parquet:
            table = parquet.read(use_threads=False)
        stamps: dict[str, str] = json.loads((table.schema.metadata or {})[_STAMPS_KEY])
        return MetricHistory.from_arrow(table), stamps
    except OSError, KeyError, ValueError, pa.ArrowException:
        return None, {}


def _save_cache_file(file: Path, history: MetricHistory, stamps: Mapping[str, str]) -> None:
    """Writes the cache. If the folder is not writable, the next call only takes longer."""
    table = history.to_arrow().replace_schema_metadata({_STAMPS_KEY: json.dumps(dict(stamps))})
    with suppress(OSError), atomic_path(file) as temporary:
        write_parquet(table, temporary)


def write_parquet(table: pa.Table, target: object, level: int = 1) -> None:
    """Writes a table. Equal tables result in equal bytes."""
    pq.write_table(table, target, **parquet_options(table.schema, level))


def parquet_options(schema: pa.Schema, level: int) -> dict[str, Any]:
    """Options for Parquet. float64 columns are split by bytes, which compresses noisy numbers best."""
    float_columns = [field.name for field in schema if pa.types.is_floating(field.type)]
    dictionary_columns = [
        field.name for field in schema if field.name not in float_columns and not pa.types.is_boolean(field.type)
    ]
    return {
        "compression": "zstd",
        "compression_level": level,
        "use_dictionary": dictionary_columns,
        "column_encoding": {name: "BYTE_STREAM_SPLIT" for name in float_columns},
        "write_page_checksum": True,
        "write_statistics": False,
    }
