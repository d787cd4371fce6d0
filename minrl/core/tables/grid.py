"""Turns the cells of a sheet into a table: finds the header below a title, and drops empty rows and columns. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any

from minrl.core.errors import ConfigError
from minrl.core.tables.table import Row, Table, name_key

Cells = Sequence[Sequence[Any]]

TOP = 30  # first rows, where the header is searched
UNNAMED = "Unnamed: "  # followed by the column's position, as in pandas


def table_of(cells: Cells, expected: Sequence[str] = ()) -> Table:
    """The table in `cells`. Raises `ConfigError` if there is no header, or if a row has more cells than it."""
    at = header_row(cells, expected)
    if at is None:
        raise ConfigError("it has no header row with the names of the columns")
    names = _names(cells[at])
    for number, row in enumerate(cells[at + 1 :], at + 2):
        if any(not _is_empty(cell) for cell in row[len(names) :]):
            raise ConfigError(
                f"row {number} has more cells than the header ({', '.join(names)}): "
                "put a text that holds the separator in double quotes"
            )
    used = {place for row in cells[at + 1 :] for place, cell in enumerate(row) if not _is_empty(cell)}
    kept = {name: at for at, name in enumerate(names) if at in used or not name.startswith(UNNAMED)}

    def read(columns: Sequence[str]) -> Iterator[tuple[int, Row]]:
        wanted = {name: kept[name] for name in columns if name in kept}
        for number, row in enumerate(cells[at + 1 :], at + 2):
            if any(not _is_empty(cell) for cell in row):
                yield number, {name: _cell(row, place) for name, place in wanted.items()}

    return Table(list(kept), read)


def table_without_header(cells: Cells) -> Table:
    """The table in which every row is data. The columns are named by their positions, from "0"."""
    places = {str(place): place for place in range(max(map(len, cells), default=0))}

    def read(columns: Sequence[str]) -> Iterator[tuple[int, Row]]:
        for number, row in enumerate(cells, 1):
            if any(not _is_empty(cell) for cell in row):
                yield number, {name: _cell(row, places[name]) for name in columns if name in places}

    return Table(list(places), read)


def header_row(cells: Cells, expected: Sequence[str] = ()) -> int | None:
    """The row with the `expected` names, or else the first with as many cells as most rows; a title has fewer."""
    top = cells[:TOP]
    for at, row in enumerate(top):
        names = {name_key(cell) for cell in row if isinstance(cell, str)}
        if expected and all(names & {name_key(name), name_key(name.partition(".")[0])} for name in expected):
            return at
    # The first name may be empty: pandas writes its column of row numbers like this.
    filled = [sum(not _is_empty(cell) for cell in row) + (len(row) > 2 and _is_empty(row[0])) for row in top]
    times = Counter(number for number in filled if number)
    usual = min((number for number in times if times[number] == max(times.values())), default=0)
    return next((at for at, number in enumerate(filled) if number >= usual > 0), None)


def _names(header: Sequence[Any]) -> list[str]:
    """The names of the columns. Columns without a name but with values are named as in pandas."""
    names = ["" if _is_empty(cell) else " ".join(str(cell).split()) for cell in header]
    while names and not names[-1]:
        names.pop()
    names = [name or f"{UNNAMED}{place}" for place, name in enumerate(names)]
    twice = next((name for place, name in enumerate(names) if name in names[:place]), None)
    if twice is not None:
        raise ConfigError(f"two columns are called {twice!r}: rename one of them")
    return names


def _cell(row: Sequence[Any], place: int) -> Any:
    return None if place >= len(row) or _is_empty(row[place]) else row[place]


def _is_empty(cell: object) -> bool:
    return cell is None or (isinstance(cell, str) and not cell.strip()) or cell != cell  # NaN
