"""Finds the columns of a table by name, ignoring case, and reads them as numbers or text."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any

import numpy as np
import pandas as pd

from analysis.imports.cells import VARIANTS, Asked
from analysis.imports.numbers import is_missing, numbers
from analysis.stores.points import Floats, Ints
from trainer.errors import ConfigError, nearest
from trainer.tables import name_key
from trainer.values import few

MOST_LISTED = 12
_WHOLE = re.compile(r"\d+\.0+")  # ``3.0``: spreadsheets write seeds like this


@dataclass(frozen=True)
class Columns:
    """The user's options for the columns of a table."""

    asked: Asked = field(default_factory=Asked)
    step: str | None = None
    metrics: tuple[str, ...] = ()


class Frame:
    """A table and its source. Rows are numbered as in the file. variant: the user's name of the column of variants."""

    def __init__(self, frame: pd.DataFrame, source: str, variant: str | None = None) -> None:
        unnamed = [name for name in frame.columns if str(name).startswith("Unnamed: ")]  # row numbers written by pandas
        self.table, self.source = frame.drop(columns=unnamed).apply(_flat), source
        self.names = [str(name) for name in self.table.columns]
        self._by_key: dict[str, list[str]] = {}
        for name in self.names:
            self._by_key.setdefault(name_key(name), []).append(name)
        self._variants = {name_key(name) for name in ((variant,) if variant else VARIANTS)}
        self._numbers: dict[str, Floats | None] = {}

    def first(self, known: Iterable[str]) -> str | None:
        """The first column with one of these names. Raises `ConfigError` if several columns fit a name equally."""
        for name in known:
            if name in self.names:
                return name
            found = self._by_key.get(name_key(name), [])
            if len(found) > 1:
                raise ConfigError(f"{self.source}: {name!r} may be the column {found[0]!r} or {found[1]!r}: rename one")
            if found:
                return found[0]
        return None

    def filled(self, known: Iterable[str]) -> str | None:
        """Like `first`, but prefers a column without empty cells."""
        found = [name for each in known if (name := self.first((each,))) is not None]
        return next((name for name in found if not self.table[name].map(is_missing).any()), found[0] if found else None)

    def named(self, name: str, option: str) -> str:
        """The column that the user named. Raises `ConfigError` if it does not exist."""
        if (found := self.first((name,))) is not None:
            return found
        near = nearest(name, self.names, most=3)
        raise ConfigError(f"{self.source} has no column {name!r} ({option}){near}; it has {self.listed()}")

    def listed(self) -> str:
        return few(self.names, MOST_LISTED)

    def row(self, place: int) -> str:
        """``row 12`` of the file, for messages."""
        return f"{self.source}: row {self.table.index[place]}"

    def numbers(self, name: str) -> Floats | None:
        """The column as numbers, with NaN for missing values; None if a cell is not a number."""
        if name not in self._numbers:
            self._numbers[name] = numbers(self.table[name])
        return self._numbers[name]

    def share_of_numbers(self, name: str) -> float:
        """The share of the column's first 100 cells that are numbers."""
        column = self.table[name]
        return float(np.mean([numbers(column.iloc[at : at + 1]) is not None for at in range(min(len(column), 100))]))

    def floats(self, name: str) -> Floats:
        """Like `numbers`, but raises `ConfigError` if a cell is not a number."""
        found = self.numbers(name)
        if found is None:
            raise ConfigError(self.first_text(name))
        return found

    def first_text(self, name: str) -> str:
        """Names the first cell that is not a number, in a column that has one."""
        cells = self.table[name].reset_index(drop=True).drop_duplicates()
        place = next((at for at in cells.index if numbers(cells.loc[[at]]) is None), cells.index[0])
        return f"{self.row(place)} has {name} {cells[place]!r}, which is not a number"

    def is_mostly_numbers(self, name: str) -> bool:
        """Whether most of its first different values are numbers, and more of them than a setting tends to have."""
        cells = self.table[name].drop_duplicates().head(100)
        found = [numbers(cells.iloc[[at]]) is not None for at, cell in enumerate(cells) if not is_missing(cell)]
        return sum(found) > max(2, len(found) / 2)

    def steps(self, name: str) -> Ints:
        """The column as steps. Raises `ConfigError` if a value is not a whole number."""
        found = self.floats(name)
        wrong = ~(np.isfinite(found) & (found == np.round(found)))
        if wrong.any():
            place = int(wrong.argmax())
            value = self.table[name].iloc[place]
            told = "no step" if is_missing(value) else f"{name} {value}"
            raise ConfigError(
                f"{self.row(place)} has {told}, and steps must be whole numbers: name their column with --step"
            )
        return found.astype(np.int64)

    def texts(self, name: str) -> np.ndarray[Any, np.dtype[np.object_]]:
        """The cells as text, with None for missing ones. Whole numbers lose their decimals, except as variants."""
        column = self.table[name]
        codes, values = pd.factorize(column)
        told = np.array([_text(value, name_key(name) in self._variants) for value in values] + [None], dtype=object)
        return np.asarray(told[codes])


def _flat(column: pd.Series[Any]) -> pd.Series[Any]:
    """The column with text in place of the lists and mappings that JSON and Parquet allow."""
    if column.dtype != object or pd.api.types.infer_dtype(column) == "string":
        return column
    cells = [str(cell) if isinstance(cell, list | dict | np.ndarray) else cell for cell in column]
    return pd.Series(cells, index=column.index, dtype=object)


def _text(value: Any, exact: bool) -> str | None:
    if is_missing(value):
        return None
    if exact and isinstance(value, str):
        return value.strip()
    if isinstance(value, float | np.floating) and float(value).is_integer():
        return str(int(value))
    text = " ".join(str(value).split())
    return text.partition(".")[0] if _WHOLE.fullmatch(text) else text
