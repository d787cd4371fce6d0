"""Reads JSON that has an object for each row: in a list, or on a line each."""

import json
from collections.abc import Callable, Iterable, Iterator
from decimal import Decimal
from functools import lru_cache
from itertools import chain
from pathlib import Path
from typing import Any

from minrl.core.errors import ConfigError
from minrl.core.limits import LimitError, parse_json
from minrl.core.tables.table import LazyTable, Row
from minrl.core.tables.text_files import iter_text_lines, read_text

QUOTED_CHARS = 30  # of invalid JSON in a message


class SeveralDocumentsError(ConfigError):
    """A text has more JSON after its first value. The package `datasets` writes JSON Lines to ``.json`` files."""


def read_jsonl_table(path: Path) -> LazyTable:
    """Reads an object per line, without loading the whole file."""
    status = path.stat()
    columns = _list_jsonl_keys(path.absolute(), status.st_size, status.st_ctime_ns)
    return LazyTable(list(columns), lambda columns: _iter_jsonl_rows(path))


def read_json_table(path: Path) -> LazyTable:
    try:
        document = parse_json_text(read_text(path, is_lines=False), parse_float=Decimal)
    except SeveralDocumentsError:
        return read_jsonl_table(path)
    rows = [(number, _require_json_object(row, number)) for number, row in enumerate(_find_rows(document), 1)]
    return LazyTable(_list_keys(rows), lambda columns: rows)


def parse_json_text(text: str, line: int | None = None, parse_float: Callable[[str], Any] | None = None) -> Any:
    """Parses a document, or the `line` of a file with that number. Raises `ConfigError` with the place of a mistake."""
    try:
        return parse_json(text, parse_float)
    except LimitError as error:
        raise error if line is None else LimitError(f"line {line}: {error}") from None
    except json.JSONDecodeError as error:
        found = text[error.pos : error.pos + QUOTED_CHARS].partition("\n")[0]
        message = f"line {line or error.lineno} is not JSON: {error.msg}: character {error.colno}, at {found!r}"
        if line == 1 and text.strip() in ("{", "["):
            message += ". A file with one indented document must end in .json"
        if error.msg == "Extra data" and found.startswith("{"):
            raise SeveralDocumentsError(message) from None
        raise ConfigError(message) from None
    except ValueError as error:  # a number with thousands of digits
        raise ConfigError(f"{'it' if line is None else f'line {line}'} is not JSON: {error}") from None


def _find_rows(document: Any) -> list[Any]:
    """A list, or the only list of objects in an object. Any other object is one row, as in the files of MATH."""
    if isinstance(document, list):
        return document
    fields = document if isinstance(document, dict) else {}
    lists = [key for key, value in fields.items() if isinstance(value, list) and value and isinstance(value[0], dict)]
    if len(lists) > 1:
        raise ConfigError(f"it has several lists of rows ({', '.join(lists)}): save each as its own file")
    if lists:
        return list(fields[lists[0]])
    if all(isinstance(value, list | dict) for value in fields.values()):
        raise ConfigError("it must be a list with an object for each row: in pandas, use to_json(orient='records')")
    return [document]


def _iter_jsonl_rows(path: Path) -> Iterator[tuple[int, Row]]:
    for number, line in enumerate(iter_text_lines(path), 1):
        if text := line.strip():
            yield number, _require_json_object(parse_json_text(text, number, Decimal), number)  # floats lose digits


@lru_cache(64)  # a dataset is opened several times
def _list_jsonl_keys(path: Path, size: int, changed_ns: int) -> list[str]:
    return _list_keys(_iter_jsonl_rows(path))


def _list_keys(rows: Iterable[tuple[int, Row]]) -> list[str]:
    """The keys of all rows, because JSON omits missing values."""
    keys = list(dict.fromkeys(chain.from_iterable(row for _, row in rows)))
    if not keys:
        raise ConfigError("it has no rows")
    return keys


def _require_json_object(row: object, number: int) -> Row:
    if not isinstance(row, dict):
        advice = ". A file with one list of all rows must end in .json" if isinstance(row, list) else ""
        raise ConfigError(
            f"row {number} is a JSON {type(row).__name__}, not an object with the names of the columns{advice}"
        )
    return row
