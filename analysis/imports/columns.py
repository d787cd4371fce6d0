"""Finds the columns of a table by name, ignoring case, and reads them as numbers or text."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterable, Sequence
from typing import Any

import numpy as np
import pandas as pd
import pyarrow as pa

from minrl.analysis.imports.words import VARIANTS, is_result, names_measure
from minrl.analysis.stores.points import Floats, Ints
from minrl.core.errors import ConfigError, nearest
from minrl.core.tables import name_key
from minrl.core.values import few

MOST_LISTED = 12
_WHOLE = re.compile(r"\d+\.0+")  # ``3.0``: spreadsheets write seeds like this


class Frame:
    """A table and its source. Rows are numbered as in the file. left_out: columns that it has lost on the way."""

    def __init__(self, frame: pd.DataFrame, source: str, left_out: Sequence[str] = ()) -> None:
        self.table, self.source, self.left_out = _plain(frame), source, left_out
        self.names = [str(name) for name in self.table.columns]
        self._by_key: dict[str, list[str]] = {}
        for name in self.names:
            self._by_key.setdefault(name_key(name), []).append(name)
        self._numbers: dict[str, Floats | None] = {}
        self._codes: dict[str, tuple[Ints, list[str]]] = {}

    def __len__(self) -> int:
        return len(self.table)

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
            if self._numbers[name] is None and is_result(name):
                self._numbers[name] = verdicts(self.table[name])
        return self._numbers[name]

    def holds_numbers(self, name: str) -> bool:
        """Whether the column has numbers, perhaps with a few other cells such as ``#DIV/0!``."""
        if self.numbers(name) is not None:
            return True
        cells = [str(cell) for cell in dict.fromkeys(self.table[name].to_numpy()[:5000]) if not is_missing(cell)][:100]
        found = [*map(is_number, cells)]
        return sum(found) > (0 if names_measure(name) else 2) and 2 * sum(found) >= len(found)

    def floats(self, name: str) -> Floats:
        """The column as numbers, with NaN for cells that are missing or are no number."""
        if (found := self.numbers(name)) is not None:
            return found
        codes, cells = self.codes(name)
        values = numbers(pd.Series([cell if is_number(cell) else None for cell in cells] + [None], dtype=object))
        if values is None:
            raise ConfigError(f"{self.first_text(name)}: correct or empty it")
        return values[codes]

    def first_text(self, name: str) -> str:
        """Names the first cell that is not a number, in a column that has one."""
        cells = self.table[name].reset_index(drop=True).drop_duplicates()
        place = next((at for at in cells.index if numbers(cells.loc[[at]]) is None), cells.index[0])
        return f"{self.row(place)} has {name} {cells[place]!r}, which is not a number"

    def has_values(self, name: str) -> bool:
        column = self.table[name]
        return bool(column.notna().any() if pd.api.types.is_numeric_dtype(column) else self.distinct(name))

    def codes(self, name: str) -> tuple[Ints, list[str]]:
        """The different texts of a column, and the position of each cell among them; -1 for a missing one."""
        if name not in self._codes:
            codes, values = pd.factorize(self.table[name])
            exact = name_key(name) in VARIANTS
            merged, texts = pd.factorize(np.array([_text(value, exact) for value in values], object))
            self._codes[name] = np.append(merged, -1)[codes], list(map(str, texts))
        return self._codes[name]

    def distinct(self, name: str) -> list[str]:
        """The different cells as text. Whole numbers lose their decimals, except as variants."""
        return self.codes(name)[1]

    def groups(self, names: Iterable[str | None], start: Ints | None = None) -> Ints:
        """A number from 0 for each row. It is equal for rows that agree in these columns, and in `start`."""
        found = np.zeros(len(self), np.int64) if start is None else start
        for name in filter(None, names):
            codes, texts = self.codes(name)
            found = pd.factorize(found * (len(texts) + 1) + codes + 1)[0]
        return found


def _plain(frame: pd.DataFrame) -> pd.DataFrame:
    """The table without the row numbers that pandas writes, and with text in place of lists and mappings."""
    unnamed = [name for name in frame.columns if str(name).startswith("Unnamed: ")]
    if unnamed and unnamed[0] == frame.columns[0] and numbers(frame[unnamed[0]]) is None and "name" not in frame:
        frame = frame.rename(columns={unnamed.pop(0): "name"})
    frame = frame.drop(columns=unnamed) if unnamed else frame
    mixed = [name for name, kind in frame.dtypes.items() if kind == np.dtype(object)]
    return frame.assign(**{str(name): _flat(frame[name]) for name in mixed}) if mixed else frame


def _flat(column: pd.Series[Any]) -> pd.Series[Any]:
    if pd.api.types.infer_dtype(column) == "string":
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


# --- numbers ----------------------------------------------------------------------------------------------------------
# Reads numbers as people write them in tables: with a decimal comma, in percent, or with a word for missing values.


_MISSING = frozenset(("", "-", "--", "na", "n/a", "#n/a", "nan", "none", "null", "?", "\N{EN DASH}", "\N{EM DASH}"))
_VERDICTS = dict.fromkeys(("yes", "y", "correct", "right", "pass", "passed", "✓", "✅"), 1.0)
_VERDICTS |= dict.fromkeys(("no", "n", "incorrect", "wrong", "fail", "failed", "✗", "❌"), 0.0)
_FRACTION = re.compile(r"(\d{1,9}) ?/ ?([1-9]\d{0,8})")
_COMMA = re.compile(r"[-+]?\d*,\d+(?:[eE][-+]?\d+)?")
_THOUSANDS = re.compile(r"[-+]?[1-9]\d{0,2}(?:,\d{3})+(?:\.\d+)?")


def numbers(column: pd.Series[Any]) -> Floats | None:
    """The column as numbers, with NaN for missing cells; None if a cell is not a number.

    ``0,675`` and ``67.5%`` become 0.675, and true becomes 1. ``1,234`` without other such numbers is ambiguous and
    not accepted.
    """
    if pd.api.types.is_numeric_dtype(column):
        return column.to_numpy(np.float64, na_value=np.nan)
    first = next((cell for cell in column.to_numpy()[:100] if not is_missing(cell)), None)
    if isinstance(first, str) and not is_number(first):
        return None
    if column.dtype != object or pd.api.types.infer_dtype(column) == "string":
        try:  # plain numbers as text, ten times faster than cell by cell
            return np.asarray(pa.array(column, pa.string()).cast(pa.float64()).to_numpy(zero_copy_only=False))
        except pa.ArrowException:
            pass
    cells = [None if is_missing(value) else value for value in column]
    texts = [value.strip() for value in cells if isinstance(value, str)]
    commas = [text for text in texts if "," in text]
    decimal = bool(commas) and all(map(_COMMA.fullmatch, commas)) and not all(map(_THOUSANDS.fullmatch, commas))
    found = np.empty(len(cells))
    for place, cell in enumerate(cells):
        try:
            found[place] = np.nan if cell is None else _number(cell, decimal)
        except (TypeError, ValueError):
            return None
    return found


def is_number(text: str) -> bool:
    """Whether a single cell is a number, with a decimal point or comma."""
    try:
        _number(text, _COMMA.fullmatch(text.strip()) is not None)
    except ValueError:
        return False
    return True


def verdicts(column: pd.Series[Any]) -> Floats | None:
    """A column of results such as ``yes``, ``wrong`` or ``40/100`` as shares; None if it has other cells."""
    found = np.full(len(column), np.nan)
    for place, cell in enumerate(column):
        text = str(cell).strip().lower()
        if text in _VERDICTS:
            found[place] = _VERDICTS[text]
        elif (match := _FRACTION.fullmatch(text)) and int(match[1]) <= int(match[2]):
            found[place] = int(match[1]) / int(match[2])
        elif not is_missing(cell):
            return None
    return found


def is_missing(value: object) -> bool:
    """Whether a cell is empty or contains a word for a missing value."""
    if isinstance(value, str):
        return value.strip().lower() in _MISSING
    return value is None or value is pd.NA or value is pd.NaT or (isinstance(value, float) and np.isnan(value))


def _number(cell: Any, decimal: bool) -> float:
    if not isinstance(cell, str):
        return float(cell)
    text = unicodedata.normalize("NFKC", cell).strip().replace("\N{MINUS SIGN}", "-")
    if text.lower() in ("true", "false"):
        return float(text.lower() == "true")
    share = text.endswith("%")
    text = text.removesuffix("%").strip()
    if "_" in text:
        raise ValueError("Python's own way to write a number")
    if decimal:
        text = text.replace(",", ".")
    elif _THOUSANDS.fullmatch(text) and ("." in text or text.count(",") > 1):
        text = text.replace(",", "")
    return float(text) / 100 if share else float(text)
