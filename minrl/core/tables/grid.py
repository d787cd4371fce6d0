"""Turns the cells of a sheet into a table: finds the header below a title, and drops empty rows and columns. Pure."""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any

from minrl.core.errors import ConfigError
from minrl.core.tables.table import LazyTable, Row, normalize_column_name

Cells = Sequence[Sequence[Any]]

HEADER_SEARCH_ROWS = 30  # first rows, where the header is searched
UNNAMED = "Unnamed: "  # followed by the column's position, as in pandas


def table_from_cells(cells: Cells, expected: Sequence[str] = ()) -> LazyTable:
    """The table in `cells`. Raises `ConfigError` if there is no header, or if a row has more cells than it."""
    header_index = find_header_row(cells, expected)
    if header_index is None:
        raise ConfigError("it has no header row with the names of the columns")
    names = _parse_column_names(cells[header_index])
    for number, row in enumerate(cells[header_index + 1 :], header_index + 2):
        if any(not _is_empty(cell) for cell in row[len(names) :]):
            raise ConfigError(
                f"row {number} has more cells than the header ({', '.join(names)}): "
                "put a text that holds the separator in double quotes"
            )
    used = {index for row in cells[header_index + 1 :] for index, cell in enumerate(row) if not _is_empty(cell)}
    column_indices = {name: index for index, name in enumerate(names) if index in used or not name.startswith(UNNAMED)}

    def read(columns: Sequence[str]) -> Iterator[tuple[int, Row]]:
        wanted = {name: column_indices[name] for name in columns if name in column_indices}
        for number, row in enumerate(cells[header_index + 1 :], header_index + 2):
            if any(not _is_empty(cell) for cell in row):
                yield number, {name: _get_cell(row, index) for name, index in wanted.items()}

    return LazyTable(list(column_indices), read)


def table_without_header(cells: Cells) -> LazyTable:
    """The table in which every row is data. The columns are named by their positions, from "0"."""
    column_indices = {str(index): index for index in range(max(map(len, cells), default=0))}

    def read(columns: Sequence[str]) -> Iterator[tuple[int, Row]]:
        for number, row in enumerate(cells, 1):
            if any(not _is_empty(cell) for cell in row):
                yield number, {name: _get_cell(row, column_indices[name]) for name in columns if name in column_indices}

    return LazyTable(list(column_indices), read)


def find_header_row(cells: Cells, expected: Sequence[str] = ()) -> int | None:
    """Returns the index of the header row, or None.

    The header is the row with the `expected` names, or else the first with as many cells as most rows. A title has
    fewer.
    """
    first_rows = cells[:HEADER_SEARCH_ROWS]
    for index, row in enumerate(first_rows):
        names = {normalize_column_name(cell) for cell in row if isinstance(cell, str)}
        if expected and all(
            names & {normalize_column_name(name), normalize_column_name(name.partition(".")[0])} for name in expected
        ):
            return index
    # The first name may be empty: pandas writes its column of row numbers like this.
    widths = [sum(not _is_empty(cell) for cell in row) + (len(row) > 2 and _is_empty(row[0])) for row in first_rows]
    width_counts = Counter(width for width in widths if width)
    usual_width = min((width for width in width_counts if width_counts[width] == max(width_counts.values())), default=0)
    first = next((index for index, width in enumerate(widths) if width >= usual_width > 0), None)
    if first and widths[first - 1] > 2 and 2 * sum(map(_is_whole_number, cells[first])) > widths[first]:
        return first - 1  # decimal commas without quotes have split the cells of all rows
    return first


def _is_whole_number(cell: object) -> bool:
    return isinstance(cell, str) and cell.isdecimal()


def _parse_column_names(header: Sequence[Any]) -> list[str]:
    """The names of the columns. Columns without a name but with values are named as in pandas."""
    names = ["" if _is_empty(cell) else " ".join(str(cell).split()) for cell in header]
    while names and not names[-1]:
        names.pop()
    names = [name or f"{UNNAMED}{index}" for index, name in enumerate(names)]
    duplicate = next((name for index, name in enumerate(names) if name in names[:index]), None)
    if duplicate is not None:
        raise ConfigError(f"two columns are called {duplicate!r}: rename one of them")
    return names


def _get_cell(row: Sequence[Any], index: int) -> Any:
    return None if index >= len(row) or _is_empty(row[index]) else row[index]


def _is_empty(cell: object) -> bool:
    return cell is None or (isinstance(cell, str) and not cell.strip()) or cell != cell  # NaN
