"""Writes sweeps to an archive, which needs no MLflow store. `analysis.runs.archive` describes the format."""

from __future__ import annotations

import hashlib
import io
import json
import os
import platform
import time
import zipfile
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from importlib.metadata import PackageNotFoundError, version
from itertools import islice
from pathlib import Path
from typing import Any
from urllib.parse import quote

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq

from minrl.analysis.runs import ALL_KEYS, Runs, is_custom
from minrl.analysis.runs.archive import AXES
from minrl.analysis.runs.frames import plain_value
from minrl.analysis.runs.manifest import FORMAT, MANIFEST
from minrl.analysis.runs.problems import PROBLEMS
from minrl.analysis.runs.recorded import recorded_table
from minrl.analysis.runs.samples import AVERAGED, FINAL, SAMPLES, SOLVED
from minrl.analysis.runs.stores.cache import parquet_options, write_parquet
from minrl.analysis.runs.stores.points import Points, join, matches
from minrl.core import keys
from minrl.core.addresses import public
from minrl.core.errors import ConfigError
from minrl.core.files import atomic_path
from minrl.core.installation import installed_version
from minrl.core.terminal import followed

PACKAGES = ("mlflow", "numpy", "pandas", "pyarrow")
_LEVEL = 19  # zstd level: slow, but an archive is written only once
_FAST_LEVEL = 3  # for studies that are written run by run: they are large
_RUNS_AT_ONCE = 50
_FOLDER = "program.folder"
_EPOCH = (1980, 1, 1, 0, 0, 0)  # the earliest date that a zip file can hold


def write_archive(
    path: Path,
    sources: Sequence[Runs],
    metric_keys: Sequence[str] | None = None,
    samples: bool = False,
    replace: bool = True,
) -> dict[str, Any]:
    """Writes `sources` to `path` and returns the manifest. If writing fails, no file is left.

    metric_keys: shell patterns of the metrics to keep; by default all except ``timing_s/*``.
    samples: also includes the responses of the models.
    replace: if False, a file at `path` is an error, even one that appears during writing.

    Raises `ConfigError` if two sweeps have the same name, or if the patterns match no metric of a sweep.
    """
    names = [runs.sweep for runs in sources]
    for name in names:
        if names.count(name) > 1:
            raise ConfigError(f"two of the sweeps are called {name!r}: names in an archive must be unique")
    folders = [SOLVED, FINAL, AVERAGED, PROBLEMS]
    if samples:
        folders.append(SAMPLES)
    members: dict[str, bytes] = {}
    entries = []
    for runs in sources:
        entry, files = _entry_and_files(runs, metric_keys, folders)
        members |= files
        entries.append(entry)
    return _write_all(path, entries, members, replace)


def write_study(path: Path, runs: Runs, histories: Iterator[Points], replace: bool = True) -> dict[str, Any]:
    """Like `write_archive`, for one study whose points come run by run, so that they need not fit into memory.

    `runs` has no metrics. `histories` are in the order of its table.
    """
    folder = _folder(runs)
    metrics, num_values = _streamed(histories)
    members = {f"{folder}/runs.parquet": _parquet(_runs_table(runs)), f"{folder}/metrics.parquet": metrics}
    problems = runs.problems() if runs.problems else None
    recorded = {} if problems is None else {f"{folder}/{PROBLEMS}.parquet": _parquet_with_lists(problems)}
    return _write_all(path, [_manifest_entry(runs, num_values, recorded)], members | recorded, replace)


def _write_all(
    path: Path, entries: Sequence[Mapping[str, Any]], members: dict[str, bytes], replace: bool
) -> dict[str, Any]:
    manifest = {
        "format": FORMAT,
        "created": _now().isoformat(timespec="seconds"),
        "packages": {"python": platform.python_version(), **_versions()},
        "members": {name: hashlib.sha256(content).hexdigest() for name, content in members.items()},
        "sweeps": entries,
    }
    _write_zip(path, {MANIFEST: json.dumps(manifest, indent=1).encode()} | members, replace)
    return manifest


def _entry_and_files(
    runs: Runs, metric_keys: Sequence[str] | None, kinds: Sequence[str]
) -> tuple[dict[str, Any], dict[str, bytes]]:
    metrics = _points(runs, metric_keys)
    folder = _folder(runs)
    files = {f"{folder}/runs.parquet": _runs_table(runs), f"{folder}/metrics.parquet": metrics.to_arrow()}
    recorded = {f"{folder}/{kind}.parquet": table for kind in kinds if (table := recorded_table(kind, runs))}
    members = {name: _parquet(content) for name, content in followed(files.items(), f"compressing {runs.sweep}")}
    entry = _manifest_entry(runs, len(metrics), recorded)
    return entry, members | {name: _parquet_with_lists(content) for name, content in recorded.items()}


def _folder(runs: Runs) -> str:
    """A folder name that is unique to the sweep."""
    return quote(runs.sweep, safe=" +")


def _manifest_entry(runs: Runs, num_values: int, recorded: Collection[str]) -> dict[str, Any]:
    """The sweep's entry in the manifest."""
    table, folder = runs.runs, _folder(runs)
    return {
        "name": runs.sweep,
        "runs": f"{folder}/runs.parquet",
        "metrics": f"{folder}/metrics.parquet",
        "beside": {Path(name).stem: name for name in recorded},
        "axes": list(runs.axes),
        "trials": len(table),
        "points": num_values,
        # Only the name: archives are shared, so they must not contain paths or logins.
        "source": public(runs.source).rpartition("/")[2],
        "git_commits": sorted(set(table["git_commit"].dropna())),
        "git_dirty": bool(table["git_dirty"].any()),
        "code_hashes": sorted(set(table["code_hash"].dropna())),
        "environments": [dict(environment) for environment in runs.environments],
        "plan": _without_folders(runs.plan),
    }


def _without_folders(content: Any) -> Any:
    """A plan with only the name of each custom trainer's folder. Its path is of no use on other machines."""
    if not isinstance(content, Mapping):
        return content
    stripped = {key: _without_folders(value) for key, value in content.items()}
    if isinstance(program := stripped.get("program"), dict) and program.get("folder"):
        program["folder"] = _base_name(program["folder"])
    return stripped


def _base_name(path: str) -> str:
    return Path(path).name


def _streamed(histories: Iterator[Points]) -> tuple[bytes, int]:
    """Returns the histories as Parquet, with a row group for every few runs, and the number of values."""
    buffer, writer, num_values = io.BytesIO(), None, 0
    while batch := list(islice(histories, _RUNS_AT_ONCE)):
        table = join(batch).to_arrow()
        num_values += len(table)
        if writer is None:
            writer = pq.ParquetWriter(buffer, table.schema, **parquet_options(table.schema, _FAST_LEVEL))
        writer.write_table(table)
    assert writer is not None, "a study has runs"
    writer.close()
    return buffer.getvalue(), num_values


def _points(runs: Runs, metric_keys: Sequence[str] | None) -> Points:
    metrics = runs.metrics
    names = list(metrics["key"].cat.categories)
    selected = [name for name in names if _is_selected(name, metric_keys)]
    metrics = metrics[metrics["key"].isin(selected)]
    if metrics.empty:
        raise ConfigError(f"sweep {runs.sweep!r} has no metric that matches {', '.join(metric_keys or ALL_KEYS)}")
    run, key = (metrics[name].cat.remove_unused_categories().cat for name in ("run_id", "key"))
    return Points(
        tuple(run.categories),
        tuple(key.categories),
        run.codes.to_numpy().astype(np.int32),
        key.codes.to_numpy().astype(np.int32),
        metrics["step"].to_numpy(),
        metrics["value"].to_numpy(),
        metrics["timestamp"].to_numpy("datetime64[ms]").astype("int64"),
    )


def _is_selected(name: str, metric_keys: Sequence[str] | None) -> bool:
    if metric_keys is None:
        return not name.startswith(f"{keys.TIMING}/")
    return matches(name, metric_keys) or any(
        matches(old, metric_keys) for old, new in keys.FORMER.items() if new == name
    )


def _runs_table(runs: Runs) -> pa.Table:
    values = runs.runs[list(runs.axes)].to_dict("records") if runs.axes else [{}] * len(runs.runs)
    axes_json = [json.dumps({name: plain_value(value) for name, value in row.items()}) for row in values]
    table = runs.runs.drop(columns=list(runs.axes)).assign(**{AXES: pd.array(axes_json, dtype="string")})
    if is_custom(runs) and _FOLDER in table:
        table[_FOLDER] = table[_FOLDER].map(_base_name, na_action="ignore").astype("string")
    return pa.Table.from_pandas(table, preserve_index=False).replace_schema_metadata(None)


def _parquet(table: pa.Table) -> bytes:
    buffer = io.BytesIO()
    write_parquet(table, buffer, _LEVEL)
    return buffer.getvalue()


def _parquet_with_lists(table: pa.Table) -> bytes:
    """Parquet for tables with list columns."""
    buffer = io.BytesIO()
    pq.write_table(table, buffer, compression="zstd", write_page_checksum=True, write_statistics=False)
    return buffer.getvalue()


def _write_zip(path: Path, members: Mapping[str, bytes], replace: bool) -> None:
    if not path.parent.is_dir():
        raise ConfigError(f"no folder {path.parent}: create it, or write elsewhere")
    try:
        with atomic_path(path, replace) as temporary, zipfile.ZipFile(temporary, "w") as archive:
            for name, content in members.items():
                compression = zipfile.ZIP_DEFLATED if name == MANIFEST else zipfile.ZIP_STORED  # parquet is compressed
                member = zipfile.ZipInfo(name, _EPOCH)
                member.external_attr = 0o644 << 16
                archive.writestr(member, content, compression)
    except FileExistsError:
        raise ConfigError(f"{path} exists: give --force to replace it, or another name") from None
    except OSError as error:
        raise ConfigError(f"{path} cannot be written: {error.strerror}") from error


def _now() -> datetime:
    return datetime.fromtimestamp(int(os.environ.get("SOURCE_DATE_EPOCH") or time.time()), UTC)


def _versions() -> dict[str, str]:
    versions = {"minrl": installed} if (installed := installed_version()) else {}
    for name in PACKAGES:
        with suppress(PackageNotFoundError):  # the small installation has no MLflow
            versions[name] = version(name)
    return versions
