"""Reads CSV and TSV files with any separator. pandas is imported when there is one to read."""

from __future__ import annotations

import csv
import io
import re
from collections import Counter
from collections.abc import Iterator, Sequence

from minrl.core.errors import ConfigError
from minrl.core.limits import check_value_count
from minrl.core.tables.grid import find_header_row, table_from_cells, table_without_header
from minrl.core.tables.table import LazyTable, normalize_column_name

SEPARATORS = (",", "\t", ";", "|")
SAMPLE_ROWS = 200  # rows that decide the separator

_SEPARATOR_HINT = re.compile(r"\s*\"?sep=(.)\"?\s*(?:\r\n?|\n)")  # a first line for Excel only


def read_delimited(text: str, expected: Sequence[str] = (), has_header: bool = True) -> LazyTable:
    """The table, with every cell as text. Raises `ConfigError` if the text is not a table."""
    import pandas as pd

    hint = _SEPARATOR_HINT.match(text)
    separator = hint[1] if hint else detect_separator(text, expected)
    text = text[hint.end() :] if hint else text
    try:
        widths = Counter(map(len, _parse_csv_rows(text, separator)))
        width = max(widths, default=0)
        check_value_count(width * widths.total(), len(text))  # pandas fills all rows up to the widest
        frame = pd.read_csv(
            io.StringIO(text),
            sep=separator,
            header=None,
            names=range(width),
            index_col=False,
            dtype=str,
            keep_default_na=False,
            skip_blank_lines=False,
            skipinitialspace=True,
        )
    except pd.errors.EmptyDataError:
        raise ConfigError("it has no rows") from None
    except (csv.Error, pd.errors.ParserError) as error:
        raise ConfigError(f"not a table: {str(error).strip()}") from error
    cells = frame.to_numpy(dtype=object).tolist()
    return table_from_cells(cells, expected) if has_header else table_without_header(cells)


def detect_separator(text: str, expected: Sequence[str] = ()) -> str:
    """The separator that fits best.

    With it, the header has the most expected names, and the most rows have the same number of cells, more than one.
    """

    def score_separator(separator: str) -> tuple[int, int, int]:
        rows = [row for row, _ in zip(_parse_csv_rows(text, separator), range(SAMPLE_ROWS), strict=False) if any(row)]
        widths = Counter(len(row) for row in rows if len(row) > 1)
        width, num_rows = widths.most_common(1)[0] if widths else (1, 0)
        header_index = find_header_row(rows, expected)
        header_names = (
            {normalize_column_name(cell) for cell in rows[header_index]} if header_index is not None else set()
        )
        return sum(normalize_column_name(name) in header_names for name in expected), num_rows, width

    return max(SEPARATORS, key=score_separator)


def find_stray_quote(text: str) -> int | None:
    """The first line in which a cell continues after its closing quote. Reading that cell removes its quotes."""
    hint = _SEPARATOR_HINT.match(text)
    detected = detect_separator(text)
    lines = io.StringIO(re.sub('" +(?!")', '"', text), newline="")
    reader = csv.reader(lines, delimiter=hint[1] if hint else detected, skipinitialspace=True, strict=True)
    try:
        for _ in reader:
            pass
    except csv.Error:
        return reader.line_num
    return None


def _parse_csv_rows(text: str, separator: str) -> Iterator[list[str]]:
    csv.field_size_limit(max(csv.field_size_limit(), len(text)))  # Python's limit is too small for long solutions
    return csv.reader(io.StringIO(text, newline=""), delimiter=separator, skipinitialspace=True)
