"""Reads tables from CSV, Excel, JSON, Parquet and Arrow files. The suffix gives the format.

`read_table` returns a pandas frame. `open_table` reads the rows of a large file one at a time.

Nothing is guessed: text is UTF-8, and if two readings fit, the error names both.
"""

from __future__ import annotations

from collections.abc import Sequence
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING

from minrl.core.tables.kinds import open_table
from minrl.core.tables.table import LazyTable, normalize_column_name

if TYPE_CHECKING:
    import pandas as pd

__all__ = ["LazyTable", "normalize_column_name", "open_table", "read_table", "table_to_frame"]


def read_table(path: Path, expected: Sequence[str] = ()) -> pd.DataFrame:
    """All rows of a file in any of these formats. The index is each row's number in the file, from 1.

    Cells of CSV files stay text (``007``, ``1-5``, ``NA``), and empty cells are missing. `expected` column names help
    to find the header below a title, and the right sheet of a workbook. Raises a one-line `ConfigError` with the path
    if the file is not a table.
    """
    return table_to_frame(open_table(path, expected))


def table_to_frame(table: LazyTable) -> pd.DataFrame:
    """All rows of a table, as `read_table` returns them."""
    import pandas as pd  # here, because commands import this module before they know whether they need a table

    numbers, rows = [], []
    for number, row in table.rows():
        numbers.append(number)
        cells = (row.get(name) for name in table.columns)
        rows.append([float(cell) if isinstance(cell, Decimal) else cell for cell in cells])
    return pd.DataFrame(rows, index=numbers, columns=list(table.columns))
