"""Reads JSON in all common forms: an object per line, an array, columns, or a list inside an object."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator, Sequence
from decimal import Decimal
from functools import partial
from itertools import chain, islice
from pathlib import Path
from typing import Any

from minrl.core.encodings import decode_text
from minrl.core.errors import ConfigError
from minrl.core.limits import MAX_LINE_BYTES, LimitError, make_long_line_error, parse_json
from minrl.core.tables.table import LazyTable, Row

WRAPPER_KEYS = ("data", "rows", "examples", "records", "items", "train", "test")  # keys of an object around the rows
SCHEMA_SAMPLE_ROWS = 100  # first rows, whose keys become the columns


def read_jsonl_table(path: Path) -> LazyTable:
    """Reads an object per line, in UTF-8, without loading the whole file."""

    def read() -> Iterator[tuple[int, Row]]:
        with open(path, "rb") as file:
            yield from _parse_json_lines(iter(partial(file.readline, MAX_LINE_BYTES + 1), b""))

    return _build_table(read)


def parse_json_table(text: str, is_lines: bool = False) -> LazyTable:
    """The table in a JSON text. `is_lines`: the file's name says that there is an object per line."""
    first, _, rest = text.lstrip().partition("\n")
    if first.startswith("{") and (is_lines or (first.rstrip().endswith("}") and rest.lstrip().startswith("{"))):
        return _build_table(lambda: _parse_json_lines(text.split("\n")))
    try:
        rows = extract_rows(parse_json_with_decimals(text))
    except ValueError as error:
        if isinstance(error, ConfigError):
            raise
        raise ConfigError(f"it is not JSON: {_describe_json_error(error, text)}") from error
    return _build_table(lambda: ((number, _require_json_object(row, number)) for number, row in enumerate(rows, 1)))


def extract_rows(document: Any) -> Sequence[Any]:
    """The rows of a parsed file. One object is one row: MATH was released as a file for each problem."""
    if isinstance(document, list):
        return document
    if not isinstance(document, dict) or not document:
        raise ConfigError("it holds no rows: write a JSON object for each of them")
    columns, data = document.get("columns"), document.get("data")
    if isinstance(columns, list) and isinstance(data, list):  # pandas' orient="split"
        return [dict(zip(columns, row, strict=False)) for row in data]
    for key in WRAPPER_KEYS:
        rows = document.get(key)
        if isinstance(rows, list) and rows and all(isinstance(row, dict) for row in rows):
            nested = [row.get("row") for row in rows]  # the hub's server sends rows like this
            return nested if all(isinstance(row, dict) for row in nested) else rows
    values = list(document.values())
    if all(isinstance(value, list) for value in values) and len({len(value) for value in values}) == 1:
        return [dict(zip(document, row, strict=True)) for row in zip(*values, strict=True)]
    if all(isinstance(value, dict) and value for value in values):
        if all(key.isdigit() for key in document):  # pandas' orient="index"
            return values
        if all(key.isdigit() for value in values for key in value):  # pandas' default: values by row number
            return [{name: column.get(row) for name, column in document.items()} for row in values[0]]
    return [document]


def parse_json_with_decimals(text: str) -> Any:
    return parse_json(text, parse_float=Decimal)  # a float would lose digits of long numbers


def _build_table(read: Callable[[], Iterator[tuple[int, Row]]]) -> LazyTable:
    """A table whose columns are all keys of the first rows, because JSON omits missing values."""
    first_rows = [row for _, row in islice(read(), SCHEMA_SAMPLE_ROWS)]
    if not first_rows:
        raise ConfigError("it has no rows")
    return LazyTable(list(dict.fromkeys(chain.from_iterable(first_rows))), lambda columns: read())


def _parse_json_lines(lines: Iterable[str | bytes]) -> Iterator[tuple[int, Row]]:
    for number, line in enumerate(lines, 1):
        if len(line) > MAX_LINE_BYTES:
            raise make_long_line_error(number)
        text = ""
        try:
            text = (line if isinstance(line, str) else _decode_line(line)).strip()
            row = parse_json_with_decimals(text) if text else None
        except LimitError as error:
            raise LimitError(f"line {number}: {error}") from error
        except ValueError as error:
            raise ConfigError(f"line {number} is not JSON in UTF-8: {_describe_json_error(error, text)}") from error
        if text:
            yield number, _require_json_object(row, number)


def _decode_line(line: bytes) -> str:
    try:
        return line.decode().removeprefix("\ufeff")
    except UnicodeDecodeError:
        return decode_text(line)  # in Windows-1252, if possible


def _require_json_object(row: object, number: int) -> Row:
    if not isinstance(row, dict):
        raise ConfigError(f"row {number} is a JSON {type(row).__name__}, not an object with the names of the columns")
    return row


def _describe_json_error(error: Exception, text: str) -> str:
    if isinstance(error, json.JSONDecodeError):
        position = f"line {error.lineno}, character {error.colno}" if "\n" in text else f"character {error.pos}"
        return f"{error.msg} ({position})"
    return str(error)
