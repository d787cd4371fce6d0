"""Writes sweeps to an archive, which needs no MLflow store. `analysis.runs.archive` describes the format."""

import hashlib
import io
import json
import os
import platform
import time
import zipfile
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from importlib.metadata import PackageNotFoundError, version
from itertools import islice
from pathlib import Path

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq

from minrl.analysis.runs import ALL_KEYS, Runs
from minrl.analysis.runs.archive import AXES_COLUMN, METRICS_TABLE, name_end_table, sweep_folder_name
from minrl.analysis.runs.archive_weights import ModelFile, list_model_files, pack_model_file
from minrl.analysis.runs.contents import strip_plan_paths, strip_table_paths
from minrl.analysis.runs.earlier_ends import read_earlier_ends
from minrl.analysis.runs.evaluations import describe_evaluations_for_archive, list_evaluation_folders
from minrl.analysis.runs.frames import to_python_scalar
from minrl.analysis.runs.problems import PROBLEMS_TABLE
from minrl.analysis.runs.samples import RESPONSE_FOLDERS, SOLVED_FOLDER
from minrl.analysis.runs.step_tables import collect_step_tables
from minrl.analysis.runs.stores.cache import parquet_options, write_parquet
from minrl.analysis.runs.stores.history import (
    MetricHistory,
    concat_histories,
    matches_any_glob,
)
from minrl.core import keys
from minrl.core.addresses import redact_credentials
from minrl.core.errors import ConfigError
from minrl.core.files import atomic_path
from minrl.core.installation import installed_version
from minrl.core.notes import print_note_once
from minrl.core.terminal import escape_unprintable, with_progress_bar
from minrl.records.archive import ARCHIVE_FORMAT, MANIFEST_FILE, ArchivedSweep, ArchiveManifest, ImportedPlan
from minrl.records.directory import TrialRecord
from minrl.records.masked_copies import mask_plan_versions, read_masked_file
from minrl.records.source import list_private_files, list_withheld_code

RECORDED_PACKAGES = ("mlflow", "numpy", "pandas", "pyarrow")
_ZSTD_LEVEL = 19  # zstd level: slow, but an archive is written only once
_FAST_ZSTD_LEVEL = 3  # for studies that are written run by run: they are large
_RUNS_PER_ROW_GROUP = 50
_ZIP_EPOCH = (1980, 1, 1, 0, 0, 0)  # the earliest date that a zip file can hold


def write_archive(
    path: Path,
    sources: Sequence[Runs],
    metric_keys: Sequence[str] | None = None,
    samples: bool = False,
    replace: bool = True,
    logs: bool = False,
    code: bool = False,
    weights: Mapping[str, int | None] | None = None,
) -> ArchiveManifest:
    """Writes `sources` to `path` and returns the manifest. If writing fails, no file is left.

    metric_keys: shell patterns of the metrics to keep; by default all except ``timing_s/*``.
    samples: also includes the responses of the models.
    replace: if False, a file at `path` is an error, even one that appears during writing.
    logs, code: also includes these files of the trials.
    weights: also includes the models of these runs (`list_model_files`).

    Raises `ConfigError` if two sweeps have the same name, or if the patterns match no metric of a sweep.
    """
    names = [runs.sweep for runs in sources]
    for name in names:
        if names.count(name) > 1:
            raise ConfigError(f"two of the sweeps are called {name!r}: names in an archive must be unique")
    members: dict[str, bytes] = {}
    models: dict[str, ModelFile] = {}
    entries = []
    for runs in sources:
        entry, files = _serialize_sweep(runs, metric_keys, samples)
        members |= files | _read_private_files(runs, logs, code)
        if weights is not None:
            entry["weights"], model_files = list_model_files(runs, weights)
            models |= model_files
        entries.append(entry)
    return _write_zip_with_manifest(path, entries, members, models, replace)


def write_streamed_archive(
    path: Path, runs: Runs, histories: Iterator[MetricHistory], replace: bool = True
) -> ArchiveManifest:
    """Like `write_archive`, for one study whose points come run by run, so that they need not fit into memory.

    `runs` has no metrics. `histories` are in the order of its table.
    """
    folder = sweep_folder_name(runs.sweep)
    metrics, num_values = _stream_to_parquet(histories)
    members = {
        f"{folder}/runs.parquet": _to_parquet_bytes(_run_table_to_arrow(runs)),
        f"{folder}/metrics.parquet": metrics,
    }
    problems = runs.problems() if runs.problems else None
    recorded = {} if problems is None else {f"{folder}/{PROBLEMS_TABLE}.parquet": _list_table_to_parquet(problems)}
    return _write_zip_with_manifest(
        path, [_build_manifest_entry(runs, num_values, recorded)], members | recorded, {}, replace
    )


def _write_zip_with_manifest(
    path: Path, entries: list[ArchivedSweep], members: dict[str, bytes], models: Mapping[str, ModelFile], replace: bool
) -> ArchiveManifest:
    manifest: ArchiveManifest = {
        "format": ARCHIVE_FORMAT,
        "created": _get_creation_time().isoformat(timespec="seconds"),
        "packages": {"python": platform.python_version(), **_get_package_versions()},
        "members": {name: hashlib.sha256(content).hexdigest() for name, content in members.items()},
        "sweeps": entries,
    }
    with _create_zip(path, replace) as archive:
        for name, file in with_progress_bar(models.items(), "packing weights"):
            manifest["members"][name] = pack_model_file(file, archive, _make_member(name))
        archive.writestr(_make_member(MANIFEST_FILE), json.dumps(manifest, indent=1), zipfile.ZIP_DEFLATED)
        for name, content in members.items():  # Parquet is compressed
            archive.writestr(_make_member(name), content)
    return manifest


def _serialize_sweep(
    runs: Runs, metric_keys: Sequence[str] | None, samples: bool
) -> tuple[ArchivedSweep, dict[str, bytes]]:
    metrics = _extract_metric_history(runs, metric_keys)
    folder = sweep_folder_name(runs.sweep)
    files = {f"{folder}/runs.parquet": _run_table_to_arrow(runs), f"{folder}/metrics.parquet": metrics.to_arrow()}
    tables = _collect_tables(runs, samples)
    ends: dict[str, list[int]] = {}
    for step, at_end in read_earlier_ends(runs).items():
        if not any(_is_metric_selected(name, metric_keys) for name in at_end.logged):
            continue
        of_end = _collect_tables(at_end, samples)
        of_end[METRICS_TABLE] = _extract_metric_history(at_end, metric_keys).to_arrow()
        tables |= {name_end_table(step, kind): table for kind, table in of_end.items()}
        for run_id in at_end.earlier_ends:
            ends.setdefault(run_id, []).append(step)
    recorded = {f"{folder}/{kind}.parquet": table for kind, table in tables.items()}
    members = {
        name: _to_parquet_bytes(content)
        for name, content in with_progress_bar(files.items(), f"compressing {runs.sweep}")
    }
    entry = _build_manifest_entry(runs, len(metrics), recorded)
    if ends:
        entry["ends"] = ends
    return entry, members | {name: _list_table_to_parquet(content) for name, content in recorded.items()}


def _collect_tables(runs: Runs, samples: bool) -> dict[str, pa.Table]:
    """The tables that the runs have recorded besides their metrics, by kind."""
    kinds = [SOLVED_FOLDER, PROBLEMS_TABLE]
    if samples:
        kinds += RESPONSE_FOLDERS
    kinds += list_evaluation_folders(runs, samples)
    return {kind: table for kind in kinds if (table := collect_step_tables(kind, runs))}


def _read_private_files(runs: Runs, logs: bool, code: bool) -> dict[str, bytes]:
    if (logs or code) and not set(runs.runs["run_id"]) <= set(runs.folders):
        raise ConfigError(
            f"logs and code come from trial folders, which {runs.sweep!r} lacks here: export without them"
        )
    if code and (names := {file.name for trial in runs.folders.values() for file in list_withheld_code(trial)}):
        files = escape_unprintable(", ".join(sorted(names)))
        print_note_once(f"left out, because private, ignored by git, or with a short secret: {files}")
    folder = f"{sweep_folder_name(runs.sweep)}/trials"
    return {
        f"{folder}/{record.identity().folder}/{file.relative_to(record.path).as_posix()}": read_masked_file(
            record, file
        )
        for record in map(TrialRecord, sorted(runs.folders.values()))
        for file in list_private_files(record.path, logs, code)
    }


def _build_manifest_entry(runs: Runs, num_values: int, recorded: Collection[str]) -> ArchivedSweep:
    """The sweep's entry in the manifest."""
    table, folder = runs.runs, sweep_folder_name(runs.sweep)
    plan = (
        runs.plan and mask_plan_versions(runs.plan) if runs.imported is None else ImportedPlan(imported=runs.imported)
    )
    entry: ArchivedSweep = {
        "name": runs.sweep,
        "runs": f"{folder}/runs.parquet",
        "metrics": f"{folder}/metrics.parquet",
        "beside": {name.removeprefix(f"{folder}/").removesuffix(".parquet"): name for name in recorded},
        "axes": list(runs.axes),
        "trials": len(table),
        "points": num_values,
        # Only the name: archives are shared, so they must not contain paths or logins.
        "source": redact_credentials(runs.source).rpartition("/")[2],
        "git_commits": sorted(set(table["git_commit"].dropna())),
        "git_dirty": bool(table["git_dirty"].any()),
        "code_hashes": sorted(set(table["code_hash"].dropna())),
        "environments": list(runs.environments),
        "plan": strip_plan_paths(plan),
    }
    if runs.origins:
        entry["origins"] = {digest: origin.to_masked_dict() for digest, origin in runs.origins.items()}
    return entry


def _stream_to_parquet(histories: Iterator[MetricHistory]) -> tuple[bytes, int]:
    """Returns the histories as Parquet, with a row group for every few runs, and the number of values."""
    buffer, writer, num_values = io.BytesIO(), None, 0
    while batch := list(islice(histories, _RUNS_PER_ROW_GROUP)):
        table = concat_histories(batch).to_arrow()
        num_values += len(table)
        if writer is None:
            writer = pq.ParquetWriter(buffer, table.schema, **parquet_options(table.schema, _FAST_ZSTD_LEVEL))
        writer.write_table(table)
    assert writer is not None, "a study has runs"
    writer.close()
    return buffer.getvalue(), num_values


def _extract_metric_history(runs: Runs, metric_keys: Sequence[str] | None) -> MetricHistory:
    metrics = runs.metrics
    names = list(metrics["key"].cat.categories)
    selected = [name for name in names if _is_metric_selected(name, metric_keys)]
    metrics = metrics[metrics["key"].isin(selected)]
    if metrics.empty:
        raise ConfigError(f"sweep {runs.sweep!r} has no metric that matches {', '.join(metric_keys or ALL_KEYS)}")
    run, key = (metrics[name].cat.remove_unused_categories().cat for name in ("run_id", "key"))
    return MetricHistory(
        tuple(run.categories),
        tuple(key.categories),
        run.codes.to_numpy().astype(np.int32),
        key.codes.to_numpy().astype(np.int32),
        metrics["step"].to_numpy(),
        metrics["value"].to_numpy(),
        metrics["timestamp"].to_numpy("datetime64[ms]").astype("int64"),
    )


def _is_metric_selected(name: str, metric_keys: Sequence[str] | None) -> bool:
    if metric_keys is None:
        return not name.startswith(f"{keys.TIMING}/")
    return matches_any_glob(name, metric_keys)


def _run_table_to_arrow(runs: Runs) -> pa.Table:
    values = runs.runs[list(runs.axes)].to_dict("records") if runs.axes else [{}] * len(runs.runs)
    axes_json = [json.dumps({name: to_python_scalar(value) for name, value in row.items()}) for row in values]
    table = (
        describe_evaluations_for_archive(runs)
        .drop(columns=list(runs.axes))
        .assign(**{AXES_COLUMN: pd.array(axes_json, dtype="string")})
    )
    return pa.Table.from_pandas(strip_table_paths(table), preserve_index=False).replace_schema_metadata(None)


def _to_parquet_bytes(table: pa.Table) -> bytes:
    buffer = io.BytesIO()
    write_parquet(table, buffer, _ZSTD_LEVEL)
    return buffer.getvalue()


def _list_table_to_parquet(table: pa.Table) -> bytes:
    """Parquet for tables with list columns."""
    buffer = io.BytesIO()
    pq.write_table(table, buffer, compression="zstd", write_page_checksum=True, write_statistics=False)
    return buffer.getvalue()


def _make_member(name: str) -> zipfile.ZipInfo:
    member = zipfile.ZipInfo(name, _ZIP_EPOCH)
    member.external_attr = 0o644 << 16
    return member


@contextmanager
def _create_zip(path: Path, replace: bool) -> Iterator[zipfile.ZipFile]:
    if not path.parent.is_dir():
        raise ConfigError(f"no folder {path.parent}: create it, or write elsewhere")
    try:
        with atomic_path(path, replace) as temporary, zipfile.ZipFile(temporary, "w") as archive:
            yield archive
    except FileExistsError:
        raise ConfigError(f"{path} exists: give --force to replace it, or another name") from None
    except OSError as error:
        raise ConfigError(f"{path} cannot be written: {error.strerror}") from error


def _get_creation_time() -> datetime:
    return datetime.fromtimestamp(int(os.environ.get("SOURCE_DATE_EPOCH") or time.time()), UTC)


def _get_package_versions() -> dict[str, str]:
    versions = {"minrl": installed} if (installed := installed_version()) else {}
    for name in RECORDED_PACKAGES:
        with suppress(PackageNotFoundError):  # the small installation has no MLflow
            versions[name] = version(name)
    return versions
