"""Reads a table as lists of plain values.

A run table has few rows and more than 100 columns. One call of pandas takes longer than a loop over such a column.
"""

from typing import Any

import numpy as np
import pandas as pd


def read_columns(table: pd.DataFrame) -> dict[str, list[Any]]:
    """The values of each column, by its name. Missing values are None."""
    cells = table.to_numpy(dtype=object)
    return dict(zip(table.columns.tolist(), np.where(pd.isna(cells), np.array(None), cells).T.tolist(), strict=True))
