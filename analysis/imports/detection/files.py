"""Reads files that any script may have written. Large tables of plain numbers get a faster method."""

from __future__ import annotations

import gzip
import shutil
import tempfile
import zlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from minrl.analysis.imports.detection.documents import read_json
from minrl.analysis.imports.detection.tables import NoNumbersError
from minrl.analysis.imports.detection.texts import read_printed
from minrl.analysis.imports.formats import console
from minrl.analysis.imports.formats.markdown import read_markdown
from minrl.analysis.imports.formats.sheet import Sheet, named_part
from minrl.analysis.imports.formats.table_files import tables_in
from minrl.analysis.imports.options import ReadOptions
from minrl.core.errors import ConfigError
from minrl.core.limits import LimitError
from minrl.core.tables.sizes import check_text

TABLES = (".csv", ".tsv", ".parquet", ".json", ".jsonl", ".ndjson", ".xlsx", ".xls", ".arrow", ".feather")


def is_table(path: Path) -> bool:
    """Whether the file name has the ending of a table."""
    return path.suffix.lower() in TABLES


def _table(file: Path, options: ReadOptions) -> list[Sheet]:
    tables = tables_in(file, [name for name in (options.variant, options.seed, options.step) if name is not None])
    if len(tables) < 2:
        return [Sheet(rows, file) for rows in tables.values()]
    return [Sheet(rows, file, named_part(file, name), part=name) for name, rows in tables.items()]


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
