"""Reads CSV and TSV files. Cells stay text, with their white space. Pure."""

import csv
import io
import re
from collections.abc import Iterator, Sequence
from itertools import islice

from minrl.core.errors import ConfigError
from minrl.core.limits import check_value_count
from minrl.core.tables.grid import find_header_row, table_from_cells, table_without_header
from minrl.core.tables.table import LazyTable

SEPARATOR_NAMES = {",": "commas", ";": "semicolons", "\t": "tabs", "|": "bars"}
SAMPLE_ROWS = 1000  # first rows, which the separator must fit

_SEPARATOR_LINE = re.compile(r"\"?sep=(.)\"?(?:\r\n?|\n)")  # Excel's way to state the separator


def read_delimited(text: str, usual: str, expected: Sequence[str] = (), has_header: bool = True) -> LazyTable:
    """The table in a text. usual: the separator of the file's suffix. Raises `ConfigError` if it is no table."""
    if text.startswith(("```", "~~~")):
        raise ConfigError("line 1 is a Markdown fence: keep only the text inside")
    csv.field_size_limit(max(csv.field_size_limit(), len(text)))  # Python's limit is too small for long solutions
    if stated := _SEPARATOR_LINE.match(text):
        separator, text = stated[1], "\n" + text[stated.end() :]
    else:
        separator = _find_separator(text, usual, has_header)
    is_spaced = has_header and _has_spaced_header(text, separator, expected)
    cells: list[list[str]] = []
    try:
        for row in _parse_rows(text, separator, is_spaced, is_strict=True):
            cells.append(row)
    except csv.Error:
        raise ConfigError(
            f"row {len(cells) + 1} has a cell that begins with a quote, but does not end with it: put the whole cell "
            "in double quotes, and double those inside it"
        ) from None
    check_value_count(len(cells) * max(map(len, cells), default=0), len(text))
    return table_from_cells(cells, expected) if has_header else table_without_header(cells)


def _find_separator(text: str, usual: str, has_header: bool) -> str:
    """The usual separator, unless another one splits the header and more rows. Raises `ConfigError` if two fit."""
    is_split = {separator: _mark_split_rows(text, separator) for separator in SEPARATOR_NAMES}
    counts = {separator: sum(marks) for separator, marks in is_split.items()}
    others = [
        separator
        for separator, count in counts.items()
        if separator != usual
        and count == max(counts.values()) > len(is_split[separator]) / 2
        and (has_header or separator != "|")  # questions have bars in formulas
    ]
    if not others:
        return usual
    other = others[0]
    may_be_one_column = not counts[usual] and not is_split[other][0]
    if has_header and len(others) == 1 and counts[other] > counts[usual] and not may_be_one_column:
        return other
    raise ConfigError(
        f"its cells may be separated by {SEPARATOR_NAMES[usual]} or by {SEPARATOR_NAMES[other]}: state the separator "
        f"in a new first line, such as sep={usual if other.isspace() else other}"
    )


def _mark_split_rows(text: str, separator: str) -> list[bool]:
    """For each of the first rows that is not empty, whether it has several cells."""
    rows = islice(_parse_rows(text, separator, is_spaced=True), SAMPLE_ROWS)
    return [len(row) > 1 for row in rows if "".join(row).strip()]


def _has_spaced_header(text: str, separator: str, expected: Sequence[str]) -> bool:
    """Whether the header has a space after each separator. Such spaces are then layout in all rows, and not text."""
    index = find_header_row(list(islice(_parse_rows(text, separator, is_spaced=True), SAMPLE_ROWS)), expected)
    header = [] if index is None else next(islice(_parse_rows(text, separator, is_spaced=False), index, None))
    return len(header) > 1 and all(name.startswith(" ") for name in header[1:])


def _parse_rows(text: str, separator: str, is_spaced: bool, is_strict: bool = False) -> Iterator[list[str]]:
    lines = io.StringIO(text, newline=None)
    return csv.reader(lines, delimiter=separator, skipinitialspace=is_spaced and separator != " ", strict=is_strict)
