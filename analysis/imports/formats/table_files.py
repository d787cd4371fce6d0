"""Opens tables and JSON, without a look at what their columns mean. Large files get a faster method."""

import json
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import pandas as pd
import pyarrow as pa
from pyarrow import csv, parquet

from minrl.analysis.imports.formats.markdown import read_markdown_tables
from minrl.core.errors import ConfigError
from minrl.core.limits import MAX_LINE_BYTES, MAX_NESTING, LimitError
from minrl.core.tables import read_table, table_to_frame
from minrl.core.tables.columnar import read_sheets
from minrl.core.tables.json_rows import SeveralDocumentsError, parse_json_text
from minrl.core.tables.kinds import JSON_LINES_SUFFIXES, WORKBOOK_SUFFIXES
from minrl.core.tables.sizes import check_parquet_size, check_text_size
from minrl.core.tables.text_files import find_format_suffix, iter_text_lines, name_file_in_errors, read_text

JSON_SUFFIXES = (".json", *JSON_LINES_SUFFIXES)
LARGE_FILE_BYTES = 20e6  # bytes; smaller files are read in a few seconds in any format


def read_file_tables(file: Path, expected: Sequence[str] = ()) -> dict[str, pd.DataFrame]:
    """The sheets of a workbook by name, the tables in Markdown by number, or the one table of another file."""
    if file.suffix.lower() in (".md", ".markdown"):
        if not (sheets := read_markdown_tables(file)):
            raise ConfigError(f"{file} has no table")
        return {sheet.part: pd.DataFrame(sheet.rows) for sheet in sheets}
    if file.suffix.lower() not in WORKBOOK_SUFFIXES:
        return {"": read_frame(file, expected)}
    with name_file_in_errors(file):
        tables = read_sheets(file)
    if len(tables) == 1:
        return {"": read_frame(file, expected)}
    return {name: table_to_frame(table) for name, table in tables.items()}


def read_frame(path: Path, expected: Sequence[str] = ()) -> pd.DataFrame:
    """The table in a file. The index is the row number in the file. Raises `ConfigError` if it cannot be read."""
    frame = _read_with_arrow(path) if path.is_file() and path.stat().st_size > LARGE_FILE_BYTES else None
    if frame is None:
        frame = read_table(path, expected)
    if frame.empty:
        raise ConfigError(f"{path} has no rows")
    return frame


def _read_with_arrow(path: Path) -> pd.DataFrame | None:
    """Reads the file with Arrow, which needs a tenth of the time and memory. None if the file is not simple enough."""
    try:
        if path.suffix.lower() == ".parquet":
            check_parquet_size(path)
            table = parquet.read_table(path)
        elif path.suffix.lower() in (".csv", ".tsv"):
            with open(path, "rb") as opened:
                check_text_size(opened, is_packed=False, is_lines=True)
            separator = "\t" if path.suffix.lower() == ".tsv" else ","
            table = csv.read_csv(path, parse_options=csv.ParseOptions(delimiter=separator))
        else:
            return None
    except pa.ArrowException, OSError, LimitError:  # the other reader reports it with the file's name
        return None
    num_numeric = sum(pa.types.is_floating(dtype) or pa.types.is_integer(dtype) for dtype in table.schema.types)
    if any(map(pa.types.is_binary, table.schema.types)):  # not UTF-8, which the other reader reports
        return None
    if not num_numeric or "" in table.column_names or len(set(table.column_names)) < table.num_columns:
        return None
    frame: pd.DataFrame = table.to_pandas(self_destruct=True, split_blocks=True)
    frame.index = pd.RangeIndex(1, len(frame) + 1)
    return frame


def read_json_or_jsonl(file: Path) -> Any:
    """The content of a file of JSON, or the list of its JSON lines. Raises `ConfigError` if it is neither."""
    with name_file_in_errors(file):
        if find_format_suffix(file) not in JSON_LINES_SUFFIXES:
            with suppress(SeveralDocumentsError):
                return parse_json_text(read_text(file, is_lines=False))
        return _read_jsonl(file)


def read_json_documents(file: Path) -> list[Any]:
    """The lines of JSON, the items of a list, or the one object."""
    return content if isinstance(content := read_json_or_jsonl(file), list) else [content]


def _read_jsonl(file: Path) -> list[Any]:
    """The objects of all lines. An incomplete last line, as from a killed run, is skipped."""
    if file.stat().st_size <= MAX_LINE_BYTES and (bulk_rows := _parse_lines_in_bulk(file.read_bytes().splitlines())):
        return bulk_rows
    rows: list[Any] = []
    pending_error = None
    for number, line in enumerate(iter_text_lines(file), 1):
        if not line.strip():
            continue
        if pending_error is not None:
            raise pending_error
        try:
            rows.append(parse_json_text(line, number))
        except ConfigError as error:
            if not rows or line.rstrip()[-1] in "}]," or isinstance(error, LimitError):
                raise
            pending_error = error
    if not all(isinstance(row, dict) for row in rows) or not rows:
        raise ConfigError("it must have an object in each line. A file with one list of all rows must end in .json")
    return rows


def _parse_lines_in_bulk(lines: Sequence[bytes]) -> list[Any]:
    """Parses all lines as one list, which is twice as fast. Returns nothing unless each is a plain object."""
    if any(line[:1] != b"{" or line.count(b"{") + line.count(b"[") > MAX_NESTING for line in lines):
        return []
    try:
        rows: list[Any] = json.loads(b"[" + b",".join(lines) + b"]")
    except ValueError, RecursionError:
        return []
    return rows if len(rows) == len(lines) else []
