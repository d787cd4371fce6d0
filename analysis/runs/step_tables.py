"""Reads tables that runs recorded at certain steps into one data frame, from their folders, MLflow or an archive."""

import io
import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import lru_cache, partial
from pathlib import Path
from typing import Any, Literal

import numpy as np
import numpy.typing as npt
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq

from minrl.analysis.runs import UNTRAINED_SUFFIX, Runs
from minrl.analysis.runs.archive import ARCHIVE_SUFFIX, name_end_table, read_extra_table
from minrl.analysis.runs.evaluations import find_stored_folder
from minrl.analysis.runs.problems import PROBLEMS_TABLE
from minrl.analysis.runs.replicates import BASE_SEED
from minrl.analysis.runs.stores import RunStore, StoredRun
from minrl.analysis.runs.stores.folders import FolderStore
from minrl.analysis.runs.stores.open import open_store, translate_store_errors
from minrl.core.errors import ConfigError, make_damaged_error
from minrl.core.terminal import with_progress_bar

StepSelector = int | Literal["last", "all"]
RunColumns = dict[Any, Any]  # the columns of a run table that identify a run
ReadersByStep = Mapping[int, Callable[[], pa.Table]]  # step: function that reads its table
RowIndices = Mapping[str, Mapping[int, npt.NDArray[np.intp]]]  # the positions of rows, by run_id and step

_STEP_FILE = re.compile(r".+/step_(\d+)\.parquet")


def read_step_tables(
    folder: str,
    description: str,
    sources: Sequence[Runs],
    seeds: Collection[int] | None = None,
    step: StepSelector = "last",
) -> pd.DataFrame:
    """The rows of ``<folder>/step_<k>.parquet`` of every run: at this step, at each run's last one, or at all.

    Columns: sweep, variant, one per axis, base (the base model's seed; NA if not recorded), seed and run_id; then those
    of the files, and step.

    description: what error messages call these rows.

    Raises `ConfigError` if there are no rows, for a step that no run recorded, and for a corrupted file.
    """
    tables: list[pd.DataFrame] = []
    recorded: set[int] = set()
    for runs in sources:
        run_tables: list[tuple[pa.Table, RunColumns]] = []
        with translate_store_errors(runs.source):
            for row, readers in _iter_table_readers(folder, runs, seeds):
                recorded |= readers.keys()
                run_tables += [
                    (_add_step_column(readers[selected](), selected), row)
                    for selected in _select_steps(list(readers), step)
                ]
        if run_tables:
            tables.append(_concat_with_run_columns(run_tables, runs.axes))
    if tables:
        return pd.concat(tables, ignore_index=True)
    if recorded:
        raise ConfigError(f"no run has {description} of step {step}: there are {', '.join(map(str, sorted(recorded)))}")
    if archives := [runs.source for runs in sources if runs.source.endswith(ARCHIVE_SUFFIX)]:
        name = Path(archives[0]).name  # without its folder, because the message may be on a page that is shared
        raise ConfigError(f"the archive {name} holds no {description}: `minrl export --samples` writes one that does")
    raise ConfigError(f"no run has {description}")


def read_step_tables_since(folder: str, runs: Runs, first_steps: Mapping[str, float]) -> pd.DataFrame:
    """The rows of one sweep's runs, for each run from the step in `first_steps` (by run_id), with step and run_id.

    Without recorded rows, the data frame has no columns.
    """
    chosen = replace(runs, runs=runs.runs[runs.runs["run_id"].isin(first_steps)])
    with translate_store_errors(runs.source):
        tables = [
            _add_run_id_column(_add_step_column(read(), step), row["run_id"]).to_pandas()
            for row, readers in _iter_table_readers(folder, chosen, None)
            for step, read in readers.items()
            if step >= first_steps[row["run_id"]]
        ]
    return pd.concat(tables, ignore_index=True) if tables else pd.DataFrame()


def get_step_table_readers(folder: str, runs: Runs, run_id: str) -> dict[int, Callable[[], pd.DataFrame]]:
    """For each step at which one run recorded such a table, a function that reads it."""

    def read_frame(read: Callable[[], pa.Table]) -> pd.DataFrame:
        with translate_store_errors(runs.source):
            rows: pd.DataFrame = read().to_pandas()
        return rows

    chosen = replace(runs, runs=runs.runs[runs.runs["run_id"] == run_id])
    with translate_store_errors(runs.source):
        recorded = _iter_table_readers(folder, chosen, None) if runs.source else ()
        return {step: partial(read_frame, read) for _, readers in recorded for step, read in readers.items()}


def list_recorded_steps(folder: str, runs: Runs, seeds: Collection[int] | None = None) -> list[int]:
    """All steps at which a run of the sweep recorded such a table, in order. seeds: only these; None for all."""
    with translate_store_errors(runs.source):
        return sorted({step for _, readers in _iter_table_readers(folder, runs, seeds) for step in readers})


def collect_step_tables(folder: str, runs: Runs) -> pa.Table | None:
    """Everything that the runs recorded, as an archive stores it, with step and run_id as last columns.

    None if there is nothing.
    """
    with translate_store_errors(runs.source):
        recorded = with_progress_bar(
            _iter_table_readers(folder, runs, None), f"reading {folder} of {runs.sweep}", len(runs.runs)
        )
        tables = [
            _add_run_id_column(_add_step_column(read(), step), row["run_id"])
            for row, readers in recorded
            for step, read in readers.items()
        ]
    return pa.concat_tables(tables, promote_options="default") if tables else None


def _iter_table_readers(
    folder: str, runs: Runs, seeds: Collection[int] | None
) -> Iterator[tuple[RunColumns, ReadersByStep]]:
    """The identifying columns and the recorded tables of each run. seeds: only these; None for all."""
    if runs.pooled_from:
        for part in runs.pooled_from:
            part_runs = part.runs[part.runs["run_id"].isin(runs.runs["run_id"])]
            yield from _iter_table_readers(folder, replace(part, runs=part_runs), seeds) if len(part_runs) else ()
        return
    chosen = runs.runs if seeds is None else runs.runs[runs.runs["seed"].isin(list(seeds))]
    id_columns = dict.fromkeys(["run_id", "sweep", "variant", "seed", *runs.axes, BASE_SEED])
    rows = chosen[[name for name in id_columns if name in chosen]].to_dict("records")
    if runs.source.endswith(ARCHIVE_SUFFIX):
        file = Path(runs.source)
        modified_ns = file.stat().st_mtime_ns if file.is_file() else 0
        for row in rows:
            stored = find_archived_table(folder, runs, row["run_id"])
            yield from _iter_indexed_readers(*_index_archive_table(runs.source, modified_ns, runs.sweep, stored), [row])
    elif runs.problems is not None:  # the files were read directly, and have no other tables
        if folder == PROBLEMS_TABLE:
            yield from _iter_indexed_readers(*_index_imported_table(runs.problems), rows)
    elif folder != PROBLEMS_TABLE and runs.source:
        yield from _iter_store_readers(folder, runs, rows)


def find_archived_table(folder: str, runs: Runs, run_id: str) -> str:
    """The kind of the archive's table that has this run's tables of `folder`, at the end at which it is read."""
    stored = find_stored_folder(folder, runs, run_id)
    return stored if runs.until is None or run_id not in runs.earlier_ends else name_end_table(runs.until, stored)


def _iter_store_readers(
    folder: str, runs: Runs, rows: Sequence[RunColumns]
) -> Iterator[tuple[RunColumns, ReadersByStep]]:
    # The store has no copies of the untrained model.
    rows = [row for row in rows if not row["run_id"].endswith(UNTRAINED_SUFFIX)]
    remote_runs: dict[str, tuple[RunStore, StoredRun]] = {}
    if remote := [row["run_id"] for row in rows if row["run_id"] not in runs.folders]:
        store: RunStore = open_store(runs.source)
        remote_runs = {run_id: (store, run) for run_id, run in _get_stored_runs(store, runs.sweep, remote).items()}
    for row in rows:
        run_id = row["run_id"]
        store, run = _open_folder_run(run_id, runs.folders[run_id]) if run_id in runs.folders else remote_runs[run_id]
        files = store.list_artifacts(run, find_stored_folder(folder, runs, run_id))
        paths = {int(match[1]): path for path in files if (match := _STEP_FILE.fullmatch(path))}
        yield row, {step: partial(_read_parquet_artifact, store, run, path) for step, path in sorted(paths.items())}


def _open_folder_run(run_id: str, folder: Path) -> tuple[RunStore, StoredRun]:
    return FolderStore(folder.parents[1]), StoredRun(run_id, {}, {}, None, str(folder))


_STORED_RUNS: dict[tuple[str, str], dict[str, StoredRun]] = {}  # by store and sweep, oldest first
_MAX_CACHED_SWEEPS = 8  # maximum number of sweeps in `_STORED_RUNS`


def _get_stored_runs(store: RunStore, sweep: str, run_ids: Sequence[str]) -> Mapping[str, StoredRun]:
    """The stored runs by id. Cached, because the dashboard requests one variant at a time."""
    by_id = _STORED_RUNS.get((store.identity, sweep), {})
    if not by_id.keys() >= set(run_ids):
        by_id = {run.run_id: replace(run, tags={}, params={}) for run in store.runs(sweep, "trial")}
        while len(_STORED_RUNS) >= _MAX_CACHED_SWEEPS:
            _STORED_RUNS.pop(next(iter(_STORED_RUNS)), None)
        _STORED_RUNS[store.identity, sweep] = by_id
    return by_id


def _iter_indexed_readers(
    columns: pa.Table | None, row_indices: RowIndices, rows: Sequence[RunColumns]
) -> Iterator[tuple[RunColumns, ReadersByStep]]:
    if columns is None:
        return
    for row in rows:
        steps = row_indices.get(row["run_id"], {})
        yield row, {step: partial(columns.take, indices) for step, indices in sorted(steps.items())}


@lru_cache(maxsize=4)  # the dashboard requests one variant at a time
def _index_archive_table(source: str, _modified_ns: int, sweep: str, folder: str) -> tuple[pa.Table | None, RowIndices]:
    """Reads and indexes a table. `_modified_ns` is in the cache key, so that a replaced archive is read again."""
    return _index_by_run_and_step(read_extra_table(source, sweep, folder))


@lru_cache(maxsize=1)
def _index_imported_table(build_table: Callable[[], pa.Table | None]) -> tuple[pa.Table | None, RowIndices]:
    return _index_by_run_and_step(build_table())


def _index_by_run_and_step(table: pa.Table | None) -> tuple[pa.Table | None, RowIndices]:
    """A table of several runs without its column run_id, and the positions of their rows."""
    if table is None:
        return None, {}
    row_indices: dict[str, dict[int, npt.NDArray[np.intp]]] = {}
    for (run_id, step), indices in (
        table.select(["run_id", "step"]).to_pandas().groupby(["run_id", "step"]).indices.items()
    ):
        row_indices.setdefault(str(run_id), {})[int(step)] = indices
    return table.drop_columns(["run_id"]), row_indices


def _select_steps(steps: list[int], step: StepSelector) -> list[int]:
    if step == "all":
        return steps
    if step == "last":
        return steps[-1:]
    return [recorded for recorded in steps if recorded == step]


def _read_parquet_artifact(store: RunStore, run: StoredRun, path: str) -> pa.Table:
    content = store.read_artifact(run, path)
    if content is None:
        raise ConfigError(f"{path} of run {run.run_id} cannot be read from {run.artifact_uri}")
    try:
        return pq.ParquetFile(io.BytesIO(content), page_checksum_verification=True).read()
    except (pa.ArrowException, OSError) as error:
        if isinstance(store, FolderStore):
            raise ConfigError(
                str(make_damaged_error(Path(run.artifact_uri, path), "it is no intact Parquet file"))
            ) from error
        raise ConfigError(
            f"{path} of run {run.run_id} is damaged: remove it from {run.artifact_uri}, and `minrl sync` sends it again"
        ) from error


def _add_step_column(table: pa.Table, step: int) -> pa.Table:
    if "step" in table.column_names:
        return table
    return table.append_column("step", pa.array([step] * table.num_rows, pa.int32()))


def _add_run_id_column(table: pa.Table, run_id: str) -> pa.Table:
    return table.append_column("run_id", pa.array([run_id] * table.num_rows, pa.string()))


def _concat_with_run_columns(run_tables: Sequence[tuple[pa.Table, RunColumns]], axes: Sequence[str]) -> pd.DataFrame:
    """The rows of all tables, after columns that identify the run."""
    tables, rows = [table for table, _ in run_tables], [row for _, row in run_tables]
    table: pd.DataFrame = pa.concat_tables(tables, promote_options="default").to_pandas()
    counts = [step_table.num_rows for step_table in tables]
    names = ["sweep", "variant", *(axis for axis in axes if axis != BASE_SEED)]
    columns = {name: [row[name] for row in rows] for name in names}
    columns["base"] = [row.get(BASE_SEED, pd.NA) for row in rows]
    columns |= {name: [row[name] for row in rows] for name in ("seed", "run_id")}
    runs = pd.DataFrame(columns).loc[np.repeat(np.arange(len(rows)), counts)].reset_index(drop=True)
    return pd.concat([runs, table], axis=1)
