"""Reads archives of sweeps, which `minrl export` writes. Every command accepts them in place of a sweep.

An archive is a zip file with a `manifest.json` and, for each sweep, `<sweep>/runs.parquet` and
`<sweep>/metrics.parquet`. If the runs recorded which problems they solved, there are also `<sweep>/eval.parquet` and
`<sweep>/final.parquet`, and on request `<sweep>/samples.parquet` and `<sweep>/groups.parquet`. Imported runs have
`<sweep>/problems.parquet` instead (`analysis.runs.problems`). Runs that have continued after an end have
their metrics and other tables of that end in `<sweep>/ends/step_<k>/`. `analysis.runs.archive_weights` describes the
models.

The manifest contains the SHA-256 of each file, each sweep's plan, and the versions that made the runs and the archive.
Equal runs give equal bytes, apart from the time of writing, which SOURCE_DATE_EPOCH can fix.
"""

import hashlib
import re
import zipfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from urllib.parse import quote

import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq

from minrl.analysis.runs import ALL_KEYS, Runs
from minrl.analysis.runs.assembly import assemble_runs
from minrl.analysis.runs.completeness import get_trial_states
from minrl.analysis.runs.frames import TEXT_COLUMNS, mask_run_table, parse_axes_tag
from minrl.analysis.runs.in_progress import add_earlier_ends
from minrl.analysis.runs.load import make_unknown_sweep_error
from minrl.analysis.runs.manifest import ZIP_READ_ERRORS, is_safe_folder_name, read_manifest, read_member
from minrl.analysis.runs.setups import add_setup_columns
from minrl.analysis.runs.stores.history import MetricHistory
from minrl.analysis.runs.upgrade import StoredSweep
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.limits import LimitError, check_unpacked_size, check_value_count
from minrl.core.tables.sizes import CELLS_PER_VALUE, measure_parquet_size
from minrl.records.archive import ArchivedSweep, split_archived_plan
from minrl.records.directory import ENDS_DIR
from minrl.records.masked_copies import mask_environment
from minrl.records.origin import Origin
from minrl.records.source import CODE_DIR, GRADERS_DIR

ARCHIVE_SUFFIX = ".zip"
BUILT_IN_ARCHIVES_DIR = Path(__file__).parents[1] / "shipped"  # archives that are part of minrl
METRICS_TABLE = "metrics"
AXES_COLUMN = "axes"  # column of runs.parquet: a JSON object, because an axis may mix numbers and strings
_READ_ERRORS = (*ZIP_READ_ERRORS, pa.ArrowException)


def read_archive(path: Path, sweep: str | None = None, metric_keys: Sequence[str] = ALL_KEYS) -> list[Runs]:
    """All sweeps of an archive in order, or only the one with this name.

    Raises `ConfigError` if the file is not an archive or has a newer format, if its contents do not match the manifest,
    and for an unknown sweep, with similar names.
    """
    with open_archive(path) as archive:
        manifest = read_manifest(path, archive)
        names = [entry["name"] for entry in manifest["sweeps"]]
        if sweep is not None and sweep not in names:
            raise make_unknown_sweep_error(sweep, names, str(path))
        entries = [entry for entry in manifest["sweeps"] if sweep in (None, entry["name"])]
        names = [name for entry in entries for name in (entry["runs"], entry["metrics"])]
        tables = _read_tables(path, archive, names, manifest["members"])
        return [_read_sweep(path, entry, next(tables), next(tables), metric_keys) for entry in entries]


def load_built_in_runs(sweep: str) -> Runs | None:
    """The runs of a built-in sweep that are part of minrl. None if there are none."""
    for path in sorted(BUILT_IN_ARCHIVES_DIR.glob(f"*{ARCHIVE_SUFFIX}")):
        with open_archive(path) as archive:
            names = [entry["name"] for entry in read_manifest(path, archive)["sweeps"]]
        if sweep in names:
            return read_archive(path, sweep)[0]
    return None


def read_extra_table(source: str, sweep: str, kind: str) -> pa.Table | None:
    """Another table of a sweep in the archive `source`, such as ``eval`` or ``samples``. None if there is none.

    It has the columns that the runs recorded, then step and run_id. Raises `ConfigError` like `read_archive`.
    """
    path = Path(source)
    with open_archive(path) as archive:
        manifest = read_manifest(path, archive)
        extra_tables = next((entry.get("beside") for entry in manifest["sweeps"] if entry["name"] == sweep), None)
        name = extra_tables.get(kind) if isinstance(extra_tables, dict) else None
        return None if name is None else next(_read_tables(path, archive, [str(name)], manifest["members"]))


def read_trial_code(path: Path, sweep: str) -> dict[tuple[str, bool], dict[str, bytes]]:
    """What `minrl export --code` has included, by a trial's folder and whether it is that of its evaluations.

    Raises `ConfigError` like `read_archive`, and for a path that could lead outside a folder.
    """
    code: dict[tuple[str, bool], dict[str, bytes]] = {}
    with open_archive(path) as archive:
        hashes = read_manifest(path, archive)["members"]
        trial = rf"{re.escape(sweep_folder_name(sweep))}/trials/([^/]+)"
        pattern = re.compile(rf"{trial}/(?:{CODE_DIR}|(?:[^/]+/[^/]+/)?({GRADERS_DIR}))/(.+)", re.DOTALL)
        matches = [match for name in hashes if (match := pattern.fullmatch(name))]
        sizes = {member.filename: member.file_size for member in archive.infolist()}
        with _translate_read_errors(path, "it"):
            check_unpacked_size(sum(sizes.get(match[0], 0) for match in matches))
        for match in matches:
            if not all(map(is_safe_folder_name, match[3].split("/"))):
                raise ConfigError(f"{path} has code with the path {match[3][:80]!r}, which minrl does not unpack")
            code.setdefault((match[1], bool(match[2])), {})[match[3]] = _read_verified_member(
                path, archive, match[0], hashes
            )
    return code


def name_end_table(step: int, kind: str) -> str:
    """The kind under which an archive has a table of the runs' earlier ends at `step`."""
    return f"{ENDS_DIR}/step_{step}/{kind}"


def sweep_folder_name(sweep: str) -> str:
    """The folder of a sweep in an archive."""
    return quote(sweep, safe=" +")


def open_archive(path: Path) -> zipfile.ZipFile:
    if not path.is_file():
        archives = {
            file.name for folder in (path.parent, BUILT_IN_ARCHIVES_DIR) for file in folder.glob(f"*{ARCHIVE_SUFFIX}")
        }
        suggestion = did_you_mean(path.name, sorted(archives), most=3)
        raise ConfigError(f"archive {path} not found{suggestion}: give one that `minrl export` wrote")
    try:
        return zipfile.ZipFile(path)
    except (zipfile.BadZipFile, OSError) as error:
        raise ConfigError(f"{path} is not an archive: {error}; `minrl export` makes one") from error


def _read_sweep(path: Path, entry: ArchivedSweep, table: pa.Table, metrics: pa.Table, patterns: Sequence[str]) -> Runs:
    try:
        runs = _build_runs(entry, table, metrics, patterns, str(path))
        get_trial_states(runs)  # all commands need this first, and it checks the plan and the states of the runs
    except Exception as error:  # corrupted or fake tables can fail in many ways
        reason = f"{type(error).__name__}: {' '.join(str(error).split())[:200]}"
        raise ConfigError(f"{path} is damaged: sweep {entry['name']!r} is inconsistent ({reason})") from error
    return runs


def _read_tables(
    path: Path, archive: zipfile.ZipFile, names: Sequence[str], hashes: Mapping[str, str]
) -> Iterator[pa.Table]:
    """These tables, one at a time. Raises `LimitError` before unpacking if together they exceed a size limit."""
    sizes = {member.filename: member.file_size for member in archive.infolist()}
    with _translate_read_errors(path, "it"):
        check_unpacked_size(sum(sizes.get(name, 0) for name in names))
    num_cells = text_bytes = 0
    for name in names:
        content = pa.py_buffer(_read_verified_member(path, archive, name, hashes))
        with _translate_read_errors(path, name):
            size = measure_parquet_size(pa.BufferReader(content), keeps_dictionaries=name.endswith("metrics.parquet"))
            num_cells, text_bytes = num_cells + size.cells, text_bytes + size.text_bytes
            check_value_count(num_cells // CELLS_PER_VALUE, path.stat().st_size // CELLS_PER_VALUE)
            check_unpacked_size(text_bytes)
            table = pq.ParquetFile(pa.BufferReader(content)).read()  # `read_table` would import pyarrow.dataset
        yield table


@contextmanager
def _translate_read_errors(path: Path, name: str) -> Iterator[None]:
    try:
        yield
    except LimitError as error:
        raise LimitError(f"{path}: {error}") from error
    except _READ_ERRORS as error:
        raise ConfigError(f"{path}: {name} is not a table that this version reads: {error}") from error


def _build_runs(entry: ArchivedSweep, runs: pa.Table, metrics: pa.Table, patterns: Sequence[str], source: str) -> Runs:
    axes = tuple(entry["axes"])
    plan, imported = split_archived_plan(entry)
    table, history = _arrow_to_run_table(runs, axes), MetricHistory.from_arrow(metrics)
    stored = StoredSweep(table, history, axes, plan, imported=imported)
    origins = {digest: Origin.from_dict(content) for digest, content in entry.get("origins", {}).items()}
    assembled = assemble_runs(entry["name"], stored, patterns, origins)
    ends = {run_id: list(map(int, steps)) for run_id, steps in entry.get("ends", {}).items()}
    assembled = add_earlier_ends(assembled, ends)
    return replace(assembled, environments=tuple(map(mask_environment, entry["environments"])), source=source)


def _read_verified_member(path: Path, archive: zipfile.ZipFile, name: str, hashes: Mapping[str, str]) -> bytes:
    try:
        content = read_member(archive, name)
    except _READ_ERRORS as error:
        raise ConfigError(f"{path} is damaged: {name} cannot be read ({error}); get the archive again") from error
    digest, expected = hashlib.sha256(content).hexdigest(), str(hashes.get(name))
    if digest != expected:
        raise ConfigError(
            f"{path} is damaged: {name} has SHA-256 {digest[:12]}..., its manifest says {expected[:12]}..."
        )
    return content


def _arrow_to_run_table(table: pa.Table, axes: tuple[str, ...]) -> pd.DataFrame:
    frame: pd.DataFrame = table.to_pandas(
        types_mapper={pa.string(): pd.StringDtype(), pa.large_string(): pd.StringDtype()}.get
    )
    for name, dtype in (
        dict.fromkeys(TEXT_COLUMNS, "string") | {"seed": "int64", "started": "datetime64[ms, UTC]"}
    ).items():
        if frame[name].dtype != dtype:  # `DataFrame.astype` would take all columns apart
            frame[name] = frame[name].astype(pd.api.types.pandas_dtype(dtype))
    values = pd.DataFrame([parse_axes_tag(row) for row in frame.pop(AXES_COLUMN)], index=frame.index)
    position = len(TEXT_COLUMNS) + 3  # same order as in `build_run_table`: before the configuration
    for offset, name in enumerate(axes):
        frame.insert(position + offset, name, values[name])
    return add_setup_columns(mask_run_table(frame))
