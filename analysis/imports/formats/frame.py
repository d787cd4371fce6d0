"""Finds the columns of a table by name, ignoring case, and reads them as numbers or text."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any

import numpy as np
import pandas as pd

from minrl.analysis.imports.groups import TextColumn, compute_group_ids, group_into_lists
from minrl.analysis.imports.numbers import (
    is_missing,
    is_number,
    may_have_thousands_separator,
    parse_numeric_column,
    parse_verdicts,
)
from minrl.analysis.measures.name_words import FINAL_WORDS, VARIANT_COLUMNS, is_metric_name
from minrl.analysis.runs.stores.history import Floats, Ints
from minrl.core.errors import ConfigError
from minrl.core.tables import normalize_column_name
from minrl.core.values import join_truncated

ATTEMPT = "attempt"  # in place of a column: how often the step counter has started again
MAX_LISTED_COLUMNS = 12
_INTEGER_WITH_DECIMALS = re.compile(r"\d+\.0+")  # ``3.0``: spreadsheets write seeds like this
# In other columns, such as ``keep_all_correct``, yes and no are the values of a setting.
_VERDICT_COLUMN = re.compile(
    r"((is|was|answer|final|exact|judge|eval|test)_?)*(correct|correctness|pass|passed|success|solved|match|matched"
    r"|em|acc|accuracy|score)\W*"
)
_STEP = re.compile(r"(?:.*(?:step|checkpoint|ckpt|iter)[-_ =]?)?(\d{1,15})", re.IGNORECASE)


class SourceFrame:
    """A table and its source. Rows are numbered as in the file."""

    def __init__(self, frame: pd.DataFrame, source: str) -> None:
        self.table, self.source = _clean_frame(frame), source
        self.names = [str(name) for name in self.table.columns]
        self._by_key = group_into_lists((normalize_column_name(name), name) for name in self.names)
        self._numbers: dict[str, Floats | None] = {}
        self._cells: dict[str, TextColumn] = {}

    def __len__(self) -> int:
        return len(self.table)

    def with_table(self, table: pd.DataFrame) -> SourceFrame:
        return SourceFrame(table, self.source)

    def find_column(self, names: Iterable[str]) -> str | None:
        """The first column with one of these names. Raises `ConfigError` if several columns fit a name equally."""
        for name in names:
            if name in self.names:
                return name
            matching = self._by_key.get(normalize_column_name(name), [])
            if len(matching) > 1:
                raise ConfigError(
                    f"{self.source}: {name!r} may be the column {matching[0]!r} or {matching[1]!r}: rename one"
                )
            if matching:
                return matching[0]
        return None

    def format_column_names(self) -> str:
        return join_truncated(self.names, MAX_LISTED_COLUMNS)

    def describe_row(self, index: int) -> str:
        """``row 12`` of the file, for messages."""
        return f"{self.source}: row {self.table.index[index]}"

    def parse_numbers(self, name: str) -> Floats | None:
        """The column as numbers, with NaN for missing values; None if a cell is not a number."""
        if name not in self._numbers:
            values = parse_numeric_column(self.table[name])
            has_words = values is None and _VERDICT_COLUMN.fullmatch(normalize_column_name(name))
            self._numbers[name] = parse_verdicts(self.table[name]) if has_words else values
        return self._numbers[name]

    def holds_numbers(self, name: str) -> bool:
        """Whether the column has numbers, perhaps with a few other cells such as ``#DIV/0!``."""
        if self.parse_numbers(name) is not None:
            return True
        cells = [str(cell) for cell in dict.fromkeys(self.table[name].to_numpy()[:5000]) if not is_missing(cell)][:100]
        are_numbers = list(map(is_number, cells))
        return sum(are_numbers) > (0 if is_metric_name(name) else 2) and 2 * sum(are_numbers) >= len(are_numbers)

    def coerce_to_floats(self, name: str) -> Floats:
        """The column as numbers, with NaN for cells that are missing or are no number."""
        if (clean := self.parse_numbers(name)) is not None:
            return clean
        codes, cells = self.get_text_column(name)
        values = parse_numeric_column(
            pd.Series([cell if is_number(cell) else None for cell in cells] + [None], dtype=object)
        )
        if values is None:
            raise ConfigError(f"{self.describe_first_non_number(name)}: correct or empty it")
        return values[codes]

    def parse_steps(self, name: str) -> Floats | None:
        """The steps, also of ``checkpoint-100``. NaN for ``final``; None if the column has other values."""
        if not pd.api.types.is_numeric_dtype(self.table[name]):
            cells = self.table[name].unique()
            if any(map(may_have_thousands_separator, cells)) and any(str(cell).strip().isdecimal() for cell in cells):
                return None  # next to 500, the cell 1.000 is not step 1
        steps = self.parse_numbers(name)
        if steps is None:
            codes, texts = self.get_text_column(name)
            matches = list(map(_STEP.fullmatch, texts))
            if not all(match or text.lower() in FINAL_WORDS for match, text in zip(matches, texts, strict=True)):
                return None
            steps = np.array([*(match and match[1] for match in matches), None], np.float64)[codes]
        numbered = steps[~np.isnan(steps)]
        are_whole = (numbered == np.round(numbered)).all() and np.abs(numbered).max(initial=0) < 2**53
        return steps if are_whole else None

    def with_attempts(self, step: str, identity: Iterable[str]) -> SourceFrame:
        """Adds the column `ATTEMPT`, which numbers the runs that were written to one file, one after the other."""
        steps, runs = pd.Series(self.parse_steps(step)), self.group_rows_by(identity)
        goes_back = steps.groupby(runs).ffill().groupby(runs).diff().lt(0)
        numbers = (goes_back & steps.le(steps.groupby(runs).transform("max") / 4)).groupby(runs).cumsum() + 1
        return self.with_table(self.table.assign(**{ATTEMPT: [f"run{number}" for number in numbers]}))

    def describe_first_non_number(self, name: str) -> str:
        """Names the first cell that is not a number, in a column that has one."""
        cells = self.table[name].reset_index(drop=True).drop_duplicates()
        index = next((row for row in cells.index if parse_numeric_column(cells.loc[[row]]) is None), cells.index[0])
        cause = "may have a thousands separator" if may_have_thousands_separator(cells[index]) else "is not a number"
        return f"{self.describe_row(index)} has {name} {cells[index]!r}, which {cause}"

    def has_unclear_thousands(self, name: str) -> bool:
        """Whether cells like ``6,000`` keep the column from being read. They may mean 6 or 6000."""
        if self.parse_numbers(name) is not None or not any(
            map(may_have_thousands_separator, self.list_unique_values(name))
        ):
            return False
        other_cells = [cell for cell in self.list_unique_values(name) if not may_have_thousands_separator(cell)]
        return parse_numeric_column(pd.Series(other_cells, dtype=object)) is not None

    def has_values(self, name: str) -> bool:
        column = self.table[name]
        return bool(column.notna().any() if pd.api.types.is_numeric_dtype(column) else self.list_unique_values(name))

    def get_text_column(self, name: str) -> TextColumn:
        """The column as text. Words for a missing value count as empty cells, except ``none`` among names."""
        if name not in self._cells:
            codes, values = pd.factorize(self.table[name])
            exact = normalize_column_name(name) in VARIANT_COLUMNS
            texts = [_cell_to_text(value, exact) for value in values]
            if any(text is not None and not is_number(text) for text in texts):  # among names, this word is one
                texts = [
                    str(value).strip() if _is_word_none(value) else text
                    for value, text in zip(values, texts, strict=True)
                ]
            self._cells[name] = TextColumn.from_codes(codes, texts)
        return self._cells[name]

    def list_unique_values(self, name: str) -> list[str]:
        """The different cells as text. Whole numbers lose their decimals, except as variants."""
        return self.get_text_column(name).texts

    def group_rows_by(self, names: Iterable[str | None], start: Ints | None = None) -> Ints:
        """The `compute_group_ids` of the rows by these columns."""
        columns = map(self.get_text_column, filter(None, names))
        return compute_group_ids(columns, np.zeros(len(self), np.int64) if start is None else start)

    def count_groups(self, names: Iterable[str | None]) -> int:
        """The number of different combinations of values in these columns."""
        return int(self.group_rows_by(names).max(initial=-1)) + 1


def _clean_frame(frame: pd.DataFrame) -> pd.DataFrame:
    """The table without the row numbers that pandas writes, and with text in place of lists and mappings.

    Also leaves out copies of the header, which a script writes again when it resumes.
    """
    if len(frame.columns) > 1 and not pd.api.types.is_numeric_dtype(frame.dtypes.iloc[0]):
        is_header = (frame.iloc[:, 0] == frame.columns[0]) & (frame.iloc[:, 1] == frame.columns[1])
        if is_header.any():
            frame = frame[~is_header.to_numpy(dtype=bool, na_value=False)]
    unnamed = [name for name in frame.columns if str(name).startswith("Unnamed: ")]
    if (
        unnamed
        and unnamed[0] == frame.columns[0]
        and parse_numeric_column(frame[unnamed[0]]) is None
        and "name" not in frame
    ):
        frame = frame.rename(columns={unnamed.pop(0): "name"})
    frame = frame.drop(columns=unnamed) if unnamed else frame
    mixed = [name for name, dtype in frame.dtypes.items() if dtype == np.dtype(object)]
    return frame.assign(**{str(name): _stringify_containers(frame[name]) for name in mixed}) if mixed else frame


def _stringify_containers(column: pd.Series[Any]) -> pd.Series[Any]:
    if pd.api.types.infer_dtype(column) == "string":
        return column
    cells = [str(cell) if isinstance(cell, list | dict | np.ndarray) else cell for cell in column]
    return pd.Series(cells, index=column.index, dtype=object)


def _is_word_none(value: Any) -> bool:
    return isinstance(value, str) and value.strip().lower() == "none"


def _cell_to_text(value: Any, exact: bool) -> str | None:
    if is_missing(value):
        return None
    if exact and isinstance(value, str):
        return value.strip()
    if isinstance(value, float | np.floating) and float(value).is_integer():
        return str(int(value))
    text = " ".join(str(value).split())
    return text.partition(".")[0] if _INTEGER_WITH_DECIMALS.fullmatch(text) else text
