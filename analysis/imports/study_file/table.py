"""The rows of all files of one source as one table, which knows where each row is from."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from copy import copy
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt
import pandas as pd

from minrl.analysis.imports.formats.sheet import shown
from minrl.analysis.imports.numbers import numbers
from minrl.analysis.imports.study_file.rows import Table
from minrl.analysis.imports.study_file.templates import fields_of, filled, pattern
from minrl.analysis.runs.stores.points import Floats, Ints
from minrl.core.errors import ConfigError, nearest
from minrl.core.values import few, only_spelling, written

Mask = npt.NDArray[np.bool_]
_LISTED = 12
_MOST_DIFFERENT = 100  # columns are ordered by their number of values; more are all alike


class Cells(NamedTuple):
    """A column as text. codes: the position of each cell among `texts`; -1 for an empty one."""

    codes: Ints
    texts: list[str]

    @staticmethod
    def of(codes: Ints, texts: Sequence[str | None]) -> Cells:
        """Joins equal texts."""
        merged, different = pd.factorize(np.array(texts, object))
        return Cells(np.append(merged, -1)[codes], [*map(str, different)])

    def at(self, row: int) -> str | None:
        return self.texts[self.codes[row]] if self.codes[row] >= 0 else None

    def only(self, rows: Mask) -> Cells:
        return Cells(self.codes[rows], self.texts)

    def renamed(self, values: Mapping[str, str]) -> Cells:
        """The key ``null`` stands for empty cells."""
        texts = [*(values.get(text, text) for text in self.texts), values.get("null")]
        return Cells.of(np.where(self.codes < 0, len(self.texts), self.codes), texts) if values else self


class Rows:
    """logged: the columns with a cell in each row. The others are settings and placeholders of a whole file."""

    def __init__(self, tables: Sequence[Table], named: Collection[str], keeps: Callable[[str], bool]) -> None:
        self._tables, sizes = tables, [len(table.rows) for table in tables]
        self._frame = pd.concat([table.rows for table in tables])
        self._table_of = np.repeat(np.arange(len(tables)), sizes)
        self._settings = dict.fromkeys(name for table in tables for name in table.settings)
        self._cells: dict[str, Cells] = {}
        self.logged = [str(name) for name in self._frame.columns if name not in self._settings]

    def __len__(self) -> int:
        return len(self._frame)

    def __contains__(self, name: str) -> bool:
        return name in self._frame.columns or name in self._settings or name in self._cells

    @property
    def names(self) -> list[str]:
        return [*dict.fromkeys([*self.logged, *self._settings, *self._cells])]

    def file(self, row: int) -> Path:
        return self._tables[int(self._table_of[row])].file

    def where(self, row: int) -> str:
        return f"{shown(self.file(row))} (row {self._frame.index[row]})"

    def lacks(self, row: int, role: str) -> ConfigError:
        other = f", or write `{role}: null`" * (role in ("step", "benchmark"))
        return ConfigError(
            f"{self.where(row)} has no {role}: fill it in, or leave such rows out with `exclude` and null{other}"
        )

    def only(self, rows: Mask) -> Rows:
        found = copy(self)
        found._frame, found._table_of = self._frame[rows], self._table_of[rows]
        found._cells = {name: cells.only(rows) for name, cells in self._cells.items()}
        return found

    def with_column(self, name: str, cells: Cells) -> Rows:
        found = copy(self)
        found._frame, found._cells = self._frame.drop(columns=name, errors="ignore"), self._cells | {name: cells}
        return found

    def cells(self, name: str, key: str = "") -> Cells:
        """A setting or a placeholder replaces a column of its name. key: of the study file, for the error."""
        if name not in self:
            raise ConfigError(
                f"{key}: no file has the column {name!r}{nearest(name, self.names, most=3)}; they have "
                f"{few(self.names, _LISTED)}"
            )
        if name not in self._cells:
            codes, values = pd.factorize(self._frame.get(name, pd.Series(index=range(len(self)))))
            texts = [*map(_text, values)]
            if name in self._settings:
                is_set = np.array([name in table.settings for table in self._tables])[self._table_of]
                codes = np.where(is_set, len(texts) + self._table_of, codes)
                texts += [_text(table.settings.get(name)) for table in self._tables]
            self._cells[name] = Cells.of(codes, texts)
        return self._cells[name]

    def groups(self, columns: Sequence[Ints]) -> tuple[Ints, list[int]]:
        """A number from 0 for each row, equal for rows that agree in these columns, and the first row of each."""
        found = np.zeros(len(self), np.int64)
        for each in columns:
            codes, values = pd.factorize(each)
            found = pd.factorize(found * len(values) + codes)[0]
        return found, np.unique(found, return_index=True)[1].tolist()

    def filled(self, text: str, key: str) -> Cells:
        """A column, or a template with the values of its columns. It is empty where one of them is."""
        if not (fields := fields_of(text)) or text in self:
            return self.cells(text, key)
        columns = {name: self.cells(name, key) for name in fields}
        groups, firsts = self.groups([each.codes for each in columns.values()])
        values = [{name: it for name, each in columns.items() if (it := each.at(at)) is not None} for at in firsts]
        return Cells.of(groups, [filled(text, each) if len(each) == len(fields) else None for each in values])

    def parsed(self, name: str, template: str) -> tuple[Rows, Mask]:
        """With a column for each placeholder, and the rows that have another form."""
        cells, form, found = self.cells(name, "parse"), pattern(template), self
        matches = [*map(form.match, cells.texts)]
        for field in form.fields:
            found = found.with_column(
                field, Cells.of(cells.codes, [(each and each[field]) or None for each in matches])
            )
        return found, np.array([*(each is None for each in matches), True])[cells.codes]

    def having(self, name: str, wanted: Sequence[str | None], key: str) -> Mask:
        """The rows with one of these values. Raises `ConfigError` for a value that no row has, as after a typo."""
        cells, found = self.cells(name, key), np.zeros(len(self), np.bool_)
        for each in wanted:
            fits = np.array([*(each is not None and _fits(text, each) for text in cells.texts), each is None])[
                cells.codes
            ]
            if not fits.any() and key != "exclude":
                there = few([cells.texts[code] for code in pd.unique(cells.codes) if code >= 0], _LISTED)
                raise ConfigError(
                    f"{key}: no row has {name} {'null' if each is None else repr(each)}; there are {there}"
                )
            found |= fits
        return found

    def whole_numbers(self, cells: Cells, role: str) -> Ints:
        """-1 for empty cells."""
        found = np.full(len(cells.texts) + 1, -1, np.int64)
        for code in (code for code in pd.unique(cells.codes) if code >= 0):
            text = written(cells.texts[code].lstrip("0") or "0")
            if not (text.isascii() and text.isdecimal() and len(text) < 19):
                other = "name the column as `repeat`" if role == "seed" else f"count the rows with `{role}: row`"
                raise ConfigError(
                    f"{self.where(int((cells.codes == code).argmax()))} has the {role} {cells.texts[code]!r}, which is "
                    f"no whole number: use `parse` or `rename`, or {other}"
                )
            found[code] = int(text)
        return found[cells.codes]

    def holds_numbers(self, name: str) -> bool:
        return name in self._frame.columns and numbers(self._frame[name]) is not None

    def numbers(self, name: str, metric: str, rows: Mask, is_percent: bool) -> Floats:
        """The column in these rows, and NaN in others. is_percent: ``52%`` stays 52."""
        found, is_plain = np.full(len(self), np.nan), name in self._frame.columns and name not in self._settings
        if is_plain and not is_percent and (values := numbers(self._frame[name][rows])) is not None:
            found[rows] = values
            return found
        cells = self.cells(name, f"the metric {metric}")
        codes, own = pd.factorize(cells.codes[rows])
        texts = pd.Series(
            [cells.texts[at].removesuffix("%" * is_percent) if at >= 0 else None for at in own], dtype=object
        )
        if (values := numbers(texts)) is None:
            bad = own[next((at for at in range(len(own)) if numbers(texts.iloc[at : at + 1]) is None), 0)]
            raise ConfigError(
                f"{self.where(int((rows & (cells.codes == bad)).argmax()))} has {name} {cells.texts[bad][:60]!r}, "
                "which is not a number: correct it, or use `parse`, `rename` or `exclude`"
            )
        found[rows] = values[codes]
        return found

    def constant(self, names: Sequence[str], groups: Ints, count: int) -> list[dict[str, str]]:
        """For each group of rows, those of the columns that have one value in it."""
        found: list[dict[str, str]] = [{} for _ in range(count)]
        for name in names:
            cells = self.cells(name)
            ends = pd.Series(cells.codes[cells.codes >= 0]).groupby(groups[cells.codes >= 0]).agg(["min", "max"])
            for group, low, high in zip(ends.index, ends["min"], ends["max"], strict=True):
                if low == high:
                    found[group][name] = cells.texts[low]
        return found

    def differing(self, one: int, other: int) -> list[str]:
        """The columns in which two rows differ. Those with few values come first, because they tell runs apart."""
        found = [name for name in self.names if self.cells(name).at(one) != self.cells(name).at(other)]
        return sorted(found, key=lambda name: min(len(self.cells(name).texts), _MOST_DIFFERENT))


def _text(value: Any) -> str | None:
    if isinstance(value, bool | np.bool_):
        return str(value).lower()
    if isinstance(value, float | np.floating) and float(value).is_integer() and abs(float(value)) < 2**53:
        return str(int(value))
    return None if value is None else str(value).strip() or None


def _fits(cell: str, wanted: str) -> bool:
    """``1e-6`` fits ``0.000001``, and ``True`` fits ``true``."""
    if "*" in wanted and "{" not in wanted:
        return pattern(wanted).match(cell) is not None
    return cell == wanted or (only_spelling(cell) and only_spelling(wanted) and written(cell) == written(wanted))
