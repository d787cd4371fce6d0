"""Reads files that any script may have written. Large tables of plain numbers get a faster method."""

from __future__ import annotations

import gzip
import shutil
import tempfile
import zlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import pandas as pd
import pyarrow as pa
from pyarrow import csv, parquet

from minrl.analysis.imports.documents import read_json
from minrl.analysis.imports.formats import console
from minrl.analysis.imports.options import ReadOptions
from minrl.analysis.imports.sheet import Sheet, named_part
from minrl.analysis.imports.tables import NoNumbersError
from minrl.analysis.imports.texts import read_markdown, read_printed
from minrl.core.errors import ConfigError
from minrl.core.limits import LimitError
from minrl.core.tables import frame_of, read_table
from minrl.core.tables.columnar import read_sheets
from minrl.core.tables.sizes import check_parquet, check_text

TABLES = (".csv", ".tsv", ".parquet", ".json", ".jsonl", ".ndjson", ".xlsx", ".xls", ".arrow", ".feather")
LARGE = 20e6  # bytes; smaller files are read in a few seconds in any format


def is_table(path: Path) -> bool:
    """Whether the file name has the ending of a table."""
    return path.suffix.lower() in TABLES


def read_frame(path: Path, expected: Sequence[str] = ()) -> pd.DataFrame:
    """The table in a file. The index is the row number in the file. Raises `ConfigError` if it cannot be read."""
    frame = _read_large(path) if path.is_file() and path.stat().st_size > LARGE else None
    if frame is None:
        frame = read_table(path, expected)
    if frame.empty:
        raise ConfigError(f"{path} has no rows")
    return frame


def _read_large(path: Path) -> pd.DataFrame | None:
    """Reads the file with Arrow, which needs a tenth of the time and memory. None if the file is not simple enough."""
    try:
        if path.suffix.lower() == ".parquet":
            check_parquet(path)
            table = parquet.read_table(path)
        elif path.suffix.lower() in (".csv", ".tsv"):
            with open(path, "rb") as opened:
                check_text(opened, is_packed=False, is_lines=True)
            separator = "\t" if path.suffix.lower() == ".tsv" else ","
            table = csv.read_csv(path, parse_options=csv.ParseOptions(delimiter=separator))
        else:
            return None
    except (pa.ArrowException, OSError, LimitError):  # the other reader reports it with the file's name
        return None
    numbers = sum(pa.types.is_floating(kind) or pa.types.is_integer(kind) for kind in table.schema.types)
    if not numbers or "" in table.column_names or len(set(table.column_names)) < table.num_columns:
        return None
    frame: pd.DataFrame = table.to_pandas(self_destruct=True, split_blocks=True)
    frame.index = pd.RangeIndex(1, len(frame) + 1)
    return frame


def _table(file: Path, options: ReadOptions) -> list[Sheet]:
    expected = [name for name in (options.variant, options.seed, options.step) if name is not None]
    first = Sheet(read_frame(file, expected), file)
    tables = read_sheets(file) if file.suffix.lower() in (".xlsx", ".xls") else {}
    if len(tables) < 2:
        return [first]
    return [Sheet(frame_of(table), file, named_part(file, name), part=name) for name, table in tables.items()]


def _text(file: Path, options: ReadOptions) -> list[Sheet]:
    """Printed numbers. A ``.txt`` file may also be a table or JSON."""
    sheets = read_printed(file)
    if sheets or file.suffix.lower() != ".txt":
        return sheets
    try:
        return read_markdown(file) or _table(file, options)
    except LimitError:
        raise
    except ConfigError as error:
        raise NoNumbersError(str(error)) from error


def read_packed_log(file: Path) -> list[Sheet]:
    """Reads console output in a ``.gz`` file. Raises `ConfigError` if it is corrupted or too large."""
    with tempfile.TemporaryDirectory() as folder:
        plain = Path(folder, "unpacked.log")
        try:
            with gzip.open(file) as packed, open(plain, "wb") as copy:
                check_text(packed, is_packed=True, is_lines=True)
                packed.seek(0)
                shutil.copyfileobj(packed, copy)
        except LimitError as error:
            raise LimitError(f"{file}: {error}") from None
        except (OSError, EOFError, zlib.error) as error:
            raise ConfigError(f"{file} cannot be unpacked: {error}") from error
        known = console.FORMAT.read([plain])[0]
        sheets = [*known, *read_printed(plain, only_results=bool(known))]
    return [replace(sheet, file=file) for sheet in sheets]


READERS: Mapping[str, Callable[[Path, ReadOptions], Sequence[Sheet]]] = {
    "table": _table,
    "jsonl": lambda file, _: read_json(file),
    "json": lambda file, _: read_json(file),
    "markdown": lambda file, _: read_markdown(file),
    "console": _text,
}
