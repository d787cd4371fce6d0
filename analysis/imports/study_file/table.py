"""The rows of all files of one source as one table, which knows where each row is from."""

from collections.abc import Mapping, Sequence
from copy import copy
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd

from minrl.analysis.imports.formats.sheet import format_relative_path
from minrl.analysis.imports.groups import Mask, TextColumn, compute_group_ids, group_into_lists
from minrl.analysis.imports.numbers import parse_numeric_column, parse_seed, parse_verdicts, strip_spread
from minrl.analysis.imports.study_file.description import Assignment
from minrl.analysis.imports.study_file.templates import compile_template, fill_template, list_placeholders
from minrl.analysis.runs.stores.history import Floats, Ints
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.values import format_scalar, is_lossless_to_format, join_truncated

FINAL = "final"  # in a column of steps
# The steps of rows whose cell is empty or `FINAL`. Real steps may be negative.
NO_STEP, FINAL_STEP = -(2**62), 1 - 2**62
_MAX_LISTED = 12
_MAX_DISTINCT_VALUES = 100  # when columns are sorted by their number of values, larger numbers count as this one


@dataclass(frozen=True)
class FileTable:
    """A table of a file. The index of `rows` is each row's number in it.

    settings: columns with one value for all rows. fixed: those that the study file has set.
    names: what the key ``assign`` may call it.
    """

    file: Path
    rows: pd.DataFrame
    settings: Mapping[str, str]
    fixed: frozenset[str]
    names: tuple[str, ...]


class StudyFileRows:
    """The rows of all files of one source.

    logged: the columns that the files have. The others are settings or placeholders, one value for each file.
    table_of, position: for each row, the number of its table, and its place there.
    """

    def __init__(self, tables: Sequence[FileTable]) -> None:
        self._tables, sizes = tables, [len(table.rows) for table in tables]
        self._frame = pd.concat([table.rows for table in tables])
        self.table_of = np.repeat(np.arange(len(tables)), sizes)
        self.position = np.concatenate(list(map(np.arange, sizes)))
        self._settings = dict.fromkeys(name for table in tables for name in table.settings)
        self._cells: dict[str, TextColumn] = {}
        self.logged = [str(name) for name in self._frame.columns if name not in self._settings]

    def __len__(self) -> int:
        return len(self._frame)

    def __contains__(self, name: str) -> bool:
        return name in self._frame.columns or name in self._settings or name in self._cells

    @property
    def names(self) -> list[str]:
        return list(dict.fromkeys([*self.logged, *self._settings, *self._cells]))

    def get_file(self, row: int) -> Path:
        return self._tables[int(self.table_of[row])].file

    def describe_row(self, row: int) -> str:
        return f"{format_relative_path(self.get_file(row))} (row {self._frame.index[row]})"

    def make_empty_cell_error(self, row: int, role: str) -> ConfigError:
        alternative = f", or write `{role}: null`" if role in ("step", "benchmark") else ""
        return ConfigError(
            f"{self.describe_row(row)} has no {role}: fill it in, or leave such rows out with `exclude` and "
            f"null{alternative}"
        )

    def select_rows(self, rows: Mask) -> StudyFileRows:
        if rows.all():
            return self
        selected = copy(self)
        selected._frame, selected.table_of = self._frame[rows], self.table_of[rows]
        selected.position = self.position[rows]
        selected._cells = {name: cells.select_rows(rows) for name, cells in self._cells.items()}
        return selected

    def with_column(self, name: str, cells: TextColumn) -> StudyFileRows:
        extended = copy(self)
        extended._frame = self._frame.drop(columns=name, errors="ignore")
        extended._cells = self._cells | {name: cells}
        return extended

    def get_text_column(self, name: str, key: str = "") -> TextColumn:
        """A column as text. A setting or a placeholder replaces a column of its name. Errors begin with `key`."""
        if name not in self:
            raise ConfigError(
                f"{key}: no file has the column {name!r}{did_you_mean(name, self.names, most=3)}; they have "
                f"{join_truncated(self.names, _MAX_LISTED)}"
            )
        if name not in self._cells:
            codes, values = pd.factorize(self._frame.get(name, pd.Series(index=range(len(self)))))
            texts = list(map(_cell_to_text, values))
            if name in self._settings:
                is_set = np.array([name in table.settings for table in self._tables])[self.table_of]
                codes = np.where(is_set, len(texts) + self.table_of, codes)
                texts += [_cell_to_text(table.settings.get(name)) for table in self._tables]
            self._cells[name] = TextColumn.from_codes(codes, texts)
        return self._cells[name]

    def group_rows_by(self, columns: Sequence[TextColumn], start: Ints | None = None) -> tuple[Ints, list[int]]:
        """The `compute_group_ids` of the rows, and the first row of each group."""
        groups = compute_group_ids(columns, np.zeros(len(self), np.int64) if start is None else start)
        return groups, np.unique(groups, return_index=True)[1].tolist()

    def build_template_column(self, text: str, key: str) -> TextColumn:
        """A column, or a template with the values of its columns. It is empty where one of them is."""
        if not (fields := list_placeholders(text)) or text in self:
            return self.get_text_column(text, key)
        columns = {name: self.get_text_column(name, key) for name in fields}
        groups, first_rows = self.group_rows_by(list(columns.values()))
        values = [
            {name: cell for name, column in columns.items() if (cell := column.get_text(index)) is not None}
            for index in first_rows
        ]
        return TextColumn.from_codes(
            groups, [fill_template(text, row) if len(row) == len(fields) else None for row in values]
        )

    def parse_column(self, name: str, template: str) -> tuple[StudyFileRows, Mask]:
        """Adds a column for each placeholder. Also returns a mask of the rows that do not match the template."""
        cells, matcher, rows = self.get_text_column(name, "parse"), compile_template(template), self
        matches = list(map(matcher.match, cells.texts))
        for field in matcher.fields:
            values = [(match and match[field]) or None for match in matches]
            rows = rows.with_column(field, TextColumn.from_codes(cells.codes, values))
        return rows, np.array([*(match is None for match in matches), True])[cells.codes]

    def assign_cells(self, rules: Sequence[Assignment]) -> StudyFileRows:
        """Applies the key ``assign``. Of several rules that set a cell, the last one counts."""
        columns = {name: self.get_text_column(name, "assign") for rule in rules for name in rule.where}
        groups, first_rows = self.group_rows_by(list(columns.values()), self.table_of)
        by_form = group_into_lists((tuple(rule.where), index) for index, rule in enumerate(rules))
        by_key = group_into_lists(((rule.file, *rule.where.items()), index) for index, rule in enumerate(rules))
        assigned: list[dict[str, str | None]] = []
        for row in first_rows:
            forms = [[(name, columns[name].get_text(row)) for name in form] for form in by_form]
            files = (None, *self._tables[int(self.table_of[row])].names)
            matching = sorted(index for file in files for form in forms for index in by_key.get((file, *form), ()))
            assigned.append({name: text for index in matching for name, text in rules[index].cells.items()})
        rows = self
        for name in dict.fromkeys(name for rule in rules for name in rule.cells):
            old = self.get_text_column(name) if name in self else TextColumn(np.full(len(self), -1), [])
            is_set = np.array([name in cells for cells in assigned])[groups]
            codes = np.where(is_set, len(old.texts) + groups, old.codes)
            rows = rows.with_column(
                name, TextColumn.from_codes(codes, [*old.texts, *(cells.get(name) for cells in assigned)])
            )
        return rows

    def mask_matching_rows(self, name: str, values: Sequence[str | None], key: str) -> Mask:
        """The rows with one of these values. Raises `ConfigError` for a value that no row has, as after a typo."""
        cells = self.get_text_column(name, key)
        codes_by_value = group_into_lists((_normalize_value(text), code) for code, text in enumerate(cells.texts))
        used = set(pd.unique(cells.codes).tolist())
        matching_codes: list[int] = []
        for value in values:
            if value is None:
                codes = [-1]
            elif "*" in value and "{" not in value:
                matcher = compile_template(value)
                codes = [code for code, text in enumerate(cells.texts) if matcher.match(text) is not None]
            else:
                codes = codes_by_value.get(_normalize_value(value), [])
            if used.isdisjoint(codes) and key != "exclude":
                present = join_truncated(
                    [cells.texts[code] for code in pd.unique(cells.codes) if code >= 0], _MAX_LISTED
                )
                raise ConfigError(
                    f"{key}: no row has {name} {'null' if value is None else repr(value)}; there are {present}"
                )
            matching_codes += codes
        return np.isin(cells.codes, matching_codes)

    def parse_integers(self, cells: TextColumn, role: str) -> Ints:
        """Parses the seeds or the steps, [num_rows]. Empty cells give `NO_STEP`."""
        by_code = np.full(len(cells.texts) + 1, NO_STEP, np.int64)
        for code in pd.unique(cells.codes[cells.codes >= 0]):
            if (number := _parse_integer(cells.texts[code], role)) is None:
                alternative = "name the column as `repeat`" if role == "seed" else f"count the rows with `{role}: row`"
                raise ConfigError(
                    f"{self.describe_row(int((cells.codes == code).argmax()))} has the {role} "
                    f"{cells.texts[code]!r}, which is no whole number: use `parse` or `rename`, or {alternative}"
                )
            by_code[code] = number
        return by_code[cells.codes]

    def holds_numbers(self, name: str) -> bool:
        return name in self._frame.columns and parse_numeric_column(self._frame[name]) is not None

    def parse_numbers(self, name: str, metric: str, rows: Mask, is_percent: bool) -> Floats:
        """The column in these rows, and NaN in others. is_percent: ``52%`` stays 52."""
        column = np.full(len(self), np.nan)
        is_plain = name in self._frame.columns and name not in self._settings
        if is_plain and not is_percent and (values := parse_numeric_column(self._frame[name][rows])) is not None:
            column[rows] = values
            return column
        cells = self.get_text_column(name, f"the metric {metric}")
        codes, used_codes = pd.factorize(cells.codes[rows])
        suffix = "%" if is_percent else ""
        texts = pd.Series(
            [strip_spread(cells.texts[code]).removesuffix(suffix) if code >= 0 else None for code in used_codes],
            dtype=object,
        )
        values = parse_numeric_column(texts)
        if values is None and (is_percent or (values := parse_verdicts(texts)) is None):
            invalid_code = used_codes[
                next(
                    (
                        index
                        for index in range(len(used_codes))
                        if parse_numeric_column(texts.iloc[index : index + 1]) is None
                    ),
                    0,
                )
            ]
            invalid_row = int((rows & (cells.codes == invalid_code)).argmax())
            raise ConfigError(
                f"{self.describe_row(invalid_row)} has {name} {cells.texts[invalid_code][:60]!r}, "
                "which is not a number: correct it, or use `parse`, `rename` or `exclude`"
            )
        column[rows] = values[codes]
        return column

    def find_group_constants(self, names: Sequence[str], groups: Ints, count: int) -> list[dict[str, str]]:
        """For each group of rows, those of the columns that have one value in it."""
        constants: list[dict[str, str]] = [{} for _ in range(count)]
        for name in names:
            cells = self.get_text_column(name)
            code_ranges = pd.Series(cells.codes[cells.codes >= 0]).groupby(groups[cells.codes >= 0]).agg(["min", "max"])
            for group, low, high in zip(code_ranges.index, code_ranges["min"], code_ranges["max"], strict=True):
                if low == high:
                    constants[group][name] = cells.texts[low]
        return constants

    def list_differing_columns(self, first_row: int, second_row: int) -> list[str]:
        """The columns in which two rows differ. Those with few values come first, because they tell runs apart."""
        columns = [
            name
            for name in self.names
            if self.get_text_column(name).get_text(first_row) != self.get_text_column(name).get_text(second_row)
        ]
        return sorted(columns, key=lambda name: min(len(self.get_text_column(name).texts), _MAX_DISTINCT_VALUES))


def _parse_integer(text: str, role: str) -> int | None:
    if role == "step" and text == FINAL:
        return FINAL_STEP
    digits = text.removeprefix("-") if role == "step" else text
    if not digits.isdecimal():
        digits = format_scalar(digits.lstrip("0"))
    if digits.isascii() and digits.isdecimal() and len(digits.lstrip("0")) < 19:
        return -int(digits) if text.startswith("-") else int(digits)
    return parse_seed(text) if role == "seed" else None


def _cell_to_text(value: Any) -> str | None:
    if isinstance(value, bool | np.bool_):
        return str(value).lower()
    if isinstance(value, float | np.floating) and float(value).is_integer() and abs(float(value)) < 2**53:
        return str(int(value))
    return None if value is None else str(value).strip() or None


def _normalize_value(text: str) -> str:
    """Gives equal values one spelling, such as ``1e-6`` and ``0.000001``, or ``True`` and ``true``."""
    return format_scalar(text) if is_lossless_to_format(text) else text
