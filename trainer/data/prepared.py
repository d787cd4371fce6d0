"""Reads and writes prepared datasets: folders with problems.parquet and manifest.json.

The manifest records where the problems come from, what they ask for, what was left out and why, and which versions
checked the answers. It also has the SHA-256 of the Parquet file, which represents the dataset in ids.
"""

import hashlib
import json
import math
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq

from minrl.core.errors import ConfigError, MissingError, first_error_line
from minrl.core.files import atomic_path, write_json
from minrl.core.rollout import Turn

DEFAULT_INSTRUCTION = "\nLet's think step by step and output the final answer within \\boxed{}."  # as in the paper
PROBLEMS_FILE, MANIFEST_FILE = "problems.parquet", "manifest.json"
REQUIRED_COLUMNS = ("id", "prompt", "answer", "source", "difficulty")
TOLERANCE_COLUMN = "tolerance"  # a column that custom and older files may lack
SCHEMA = pa.schema([(name, pa.string()) for name in (*REQUIRED_COLUMNS, TOLERANCE_COLUMN)])
# Columns that exist only if a row has a value, so that other datasets keep their hashes. Turns are messages in JSON.
SYSTEM_COLUMN, TURNS_COLUMN = "system", "turns"
KNOWN_COLUMNS = (*SCHEMA.names, SYSTEM_COLUMN, TURNS_COLUMN)
NUMBER, EXPRESSION = "number", "expression"  # the kinds of answers that a dataset asks for
READ_BATCH_ROWS = 8192  # rows that are read at a time
PREPARE_HINT = "make it with `minrl data prepare`"
ARROW_READ_ERRORS = (pa.ArrowException, OSError, UnicodeDecodeError)  # raised for a damaged Parquet file


@dataclass(frozen=True, slots=True)
class PreparedProblem:
    """One row. `prompt` is the published question; instructions and chat templates are added before sampling.

    `tolerance` is how far a numerical answer may be from the reference, like ``1e-1``. Empty if the dataset has none.
    `system` and `turns` are the messages before the question.
    """

    id: str
    prompt: str
    answer: str
    source: str
    difficulty: str
    tolerance: str = ""
    system: str | None = None
    turns: tuple[Turn, ...] = ()


def write_prepared_dataset(folder: Path, problems: Sequence[PreparedProblem], manifest: Mapping[str, Any]) -> None:
    """Writes both files atomically. Adds the number of problems and the hash to `manifest`.

    Both files record what the questions ask for. It changes verdicts, so datasets that differ in it must have
    different hashes.
    """
    columns = {name: [getattr(problem, name) for problem in problems] for name in SCHEMA.names}
    if any(problem.system is not None for problem in problems):
        columns[SYSTEM_COLUMN] = [problem.system for problem in problems]
    if any(problem.turns for problem in problems):
        columns[TURNS_COLUMN] = [json.dumps([turn._asdict() for turn in problem.turns]) for problem in problems]
    schema = pa.schema([(name, pa.string()) for name in columns], {"expects": manifest.get("expects", EXPRESSION)})
    with atomic_path(folder / PROBLEMS_FILE) as temporary:
        pq.write_table(pa.table(columns, schema=schema), temporary, compression="zstd")
        sha256 = _hash_file(temporary)
    write_json(folder / MANIFEST_FILE, {**manifest, "problems": len(problems), "sha256": sha256})


def require_prepared_file(path: Path) -> Path:
    """The Parquet file of a prepared folder, or `path` itself if it is such a file. Reads no rows.

    Raises `MissingError` if there is none, and `ConfigError` for one with other columns or without rows.
    """
    if not path.exists():
        raise MissingError(f"there is no {path}: {PREPARE_HINT}")
    file = path / PROBLEMS_FILE if path.is_dir() else path
    if not file.is_file():
        raise ConfigError(f"{path} holds no {PROBLEMS_FILE}: {PREPARE_HINT}")
    try:
        parquet = pq.ParquetFile(file)
    except ARROW_READ_ERRORS as error:
        raise ConfigError(f"{file} is no Parquet file ({first_error_line(error)}): {PREPARE_HINT}") from error
    missing = [name for name in REQUIRED_COLUMNS if name not in parquet.schema_arrow.names]
    if missing:
        raise ConfigError(
            f"{file} has no column {', '.join(missing)}; it needs {', '.join(REQUIRED_COLUMNS)}: {PREPARE_HINT}"
        )
    present = [name for name in KNOWN_COLUMNS if name in parquet.schema_arrow.names]
    non_text = [name for name in present if not _is_string_type(parquet.schema_arrow.field(name).type)]
    if non_text:
        raise ConfigError(
            f"{file}: column {non_text[0]} holds {parquet.schema_arrow.field(non_text[0]).type}, not text: "
            f"{PREPARE_HINT}"
        )
    if parquet.metadata.num_rows == 0:
        raise ConfigError(f"{file} has no rows: {PREPARE_HINT}")
    return file


def read_prepared_dataset(path: Path) -> list[PreparedProblem]:
    """All problems, in order. Raises `ConfigError` like `require_prepared_file`, and for incomplete rows."""
    file = require_prepared_file(path)
    manifest = read_manifest(path)
    if manifest is not None and manifest.get("sha256") != _hash_file(file):
        raise ConfigError(f"{file} is not the file that its {MANIFEST_FILE} describes: {PREPARE_HINT} once more")
    problems: list[PreparedProblem] = []
    try:
        present = [name for name in KNOWN_COLUMNS if name in pq.read_schema(file).names]
        for batch in pq.ParquetFile(file).iter_batches(batch_size=READ_BATCH_ROWS, columns=present):
            for row in batch.to_pylist():
                problems.append(_row_to_problem(row, file, len(problems)))
    except ARROW_READ_ERRORS as error:
        raise ConfigError(f"{file} is damaged ({first_error_line(error)}): {PREPARE_HINT}") from error
    return problems


def _row_to_problem(row: Mapping[str, Any], file: Path, number: int) -> PreparedProblem:
    if not (row["id"] and row["prompt"] and row["answer"]):
        raise ConfigError(f"{file}, row {number}: id, prompt and answer must not be empty")
    tolerance = row.get(TOLERANCE_COLUMN) or ""
    if tolerance and not is_tolerance(tolerance):
        raise ConfigError(f"{file}, row {number}: {tolerance!r} is no tolerance: 1e-1 is one, 2% too, empty is none")
    return PreparedProblem(
        id=row["id"],
        prompt=row["prompt"],
        answer=row["answer"],
        source=sys.intern(row["source"] or "unknown"),  # a million rows share a few of these texts
        difficulty=sys.intern(row["difficulty"] or "unknown"),
        tolerance=tolerance,
        system=row.get(SYSTEM_COLUMN),
        turns=_parse_turns(row[TURNS_COLUMN], f"{file}, row {number}") if row.get(TURNS_COLUMN) else (),
    )


def _parse_turns(text: str, row_label: str) -> tuple[Turn, ...]:
    try:
        return tuple(Turn(str(message["role"]), str(message["content"])) for message in json.loads(text))
    except ValueError, TypeError, KeyError:
        raise ConfigError(
            f"{row_label}: {TURNS_COLUMN} must be a JSON list of messages with role and content: {PREPARE_HINT}"
        ) from None


def dataset_sha256(path: Path) -> str | None:
    """The hash of a data file or of a prepared set; None if there is neither."""
    if path.is_file():
        return _hash_file(path)
    return (read_manifest(path) or {}).get("sha256")


def was_excluded(held_out: Path, training: Path) -> bool:
    """Whether the set `training` was prepared without the questions that the set `held_out` has now."""
    sha256 = dataset_sha256(held_out)
    excluded = (read_manifest(training) or {}).get("excluded")
    return sha256 is not None and isinstance(excluded, dict) and sha256 in excluded.values()


def read_answer_type(path: Path) -> str:
    """What the questions of a prepared set ask for: NUMBER, or EXPRESSION, which is also the default.

    Raises `ConfigError` for any other value, and if the manifest differs from the Parquet file.
    """
    file = require_prepared_file(path)
    metadata = pq.read_schema(file).metadata or {}
    manifest = read_manifest(path) or {}
    in_file = metadata.get(b"expects", b"").decode(errors="replace") or None
    expects = check_answer_type(manifest.get("expects") or in_file or EXPRESSION, f"{path / MANIFEST_FILE}: expects")
    if in_file not in (None, expects):
        raise ConfigError(
            f"{path / MANIFEST_FILE} says that {expects} is expected, {file.name} says {in_file}: {PREPARE_HINT} again"
        )
    return expects


def check_answer_type(value: object, setting: str) -> str:
    if value not in (NUMBER, EXPRESSION):
        raise ConfigError(f"{setting} {value!r} is unknown: write {NUMBER} or {EXPRESSION}")
    return str(value)


def is_tolerance(text: str) -> bool:
    """Whether the text is a positive number as in Python, or a percentage of the reference."""
    try:
        return 0 < float(text.removesuffix("%")) < math.inf
    except ValueError:
        return False


def read_manifest(path: Path) -> dict[str, Any] | None:
    """The manifest of a prepared folder; None for a file or a folder without one.

    Raises `ConfigError` for a broken one.
    """
    file = path / MANIFEST_FILE
    if not file.is_file():
        return None
    try:
        content = json.loads(file.read_text())
    except ValueError as error:
        raise ConfigError(f"{file} is not JSON: {PREPARE_HINT} once more") from error
    if not isinstance(content, dict):
        raise ConfigError(f"{file} is not the manifest of a dataset: {PREPARE_HINT} once more")
    return content


def _is_string_type(kind: pa.DataType) -> bool:
    kinds = (pa.types.is_string, pa.types.is_large_string, pa.types.is_string_view, pa.types.is_null)
    return any(is_kind(kind) for is_kind in kinds)


def _hash_file(file: Path) -> str:
    with open(file, "rb") as content:
        return hashlib.file_digest(content, "sha256").hexdigest()
