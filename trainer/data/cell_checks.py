"""Warns about cells that a spreadsheet has changed, or that are read as another value than their author meant."""

import re
from collections.abc import Iterator, Mapping
from pathlib import Path

from minrl.config.backslashes import find_broken_command
from minrl.core.tables.kinds import SEPARATORS_BY_SUFFIX, WORKBOOK_SUFFIXES
from minrl.trainer.data.cell_text import flatten_to_texts, is_empty_cell
from minrl.trainer.data.column_detection import MIN_MATCHING_SHARE, get_cell, parse_collection
from minrl.trainer.data.columns import RowReader
from minrl.trainer.data.template_cells import are_truth_values
from minrl.trainer.rewards.answers.dates import is_date

_SHEET_SUFFIXES = {*SEPARATORS_BY_SUFFIX, *WORKBOOK_SUFFIXES}
_NUMBER = re.compile(r"[-+(]?\d[\d.,\s]*[-)]?")
_THOUSANDS_POINTS = re.compile(r"-?[1-9]\d{0,2}(?:\.\d{3})+(?:,\d+)?")
_FAULTS = {
    r"#(?:NAME\?|N/A|(?:DIV/0|VALUE|REF|NUM|NULL|SPILL|ERROR)!)|Err:5\d\d": "is a spreadsheet error: correct it",
    r"-?\d[.,]\d{1,5}E\+(?:1[1-9]|[2-9]\d)": "may have lost digits in a spreadsheet: save the column as text",
}
_NUMBER_FAULTS = {r"\([\d.,]+\)|[\d.,]+-": "is not read as a negative number: if it is one, write a minus sign first"}


def check_cells(reader: RowReader) -> list[str]:
    """At most one warning for each used column, by its first rows."""
    path, warnings = Path(reader.source), []
    is_sheet = any(suffix.lower() in _SHEET_SUFFIXES for suffix in path.suffixes)
    numeric = {column for template in reader.templates for column in template.converted_columns}
    numeric.update(reader.answer.columns if reader.settings.choices is None else ())
    operands = {column for template in reader.templates for column in template.operand_columns}
    for column in dict.fromkeys([*reader.question.columns, *reader.choices.columns, *reader.answer.columns]):
        cells = {label: cell for label, row in reader.sample if not is_empty_cell(cell := get_cell(row, column))}
        faults = [
            *_find_lost_backslashes(cells),
            *(_find_sheet_faults(cells, column in numeric) if is_sheet else ()),
            *(_find_text_operands(cells) if column in operands else ()),
        ]
        for label, fault in faults[:1]:
            warnings.append(f"{reader.source}, {label}, column {column}: {str(cells[label])[:40]!r} {fault}")
    return warnings


def _find_lost_backslashes(cells: Mapping[str, object]) -> Iterator[tuple[str, str]]:
    for label, cell in cells.items():
        command = find_broken_command(" ".join(flatten_to_texts(parse_collection(cell))))
        if command is not None and len(command) > 2:
            yield label, f"is read with a control character instead of \\{command}: double the backslash in the file"


def _find_text_operands(cells: Mapping[str, object]) -> Iterator[tuple[str, str]]:
    texts = {label: cell for label, cell in cells.items() if isinstance(cell, str)}
    is_numeric = all(map(_NUMBER.fullmatch, texts.values()))
    if texts and (is_numeric or are_truth_values(texts.values())):
        remedy = "add the filter int or float" if is_numeric else "test the column alone, as in {% if COLUMN %}"
        yield next(iter(texts)), f"is a text, but the template compares it or calculates with it: {remedy}"


def _find_sheet_faults(cells: Mapping[str, object], is_read_as_number: bool) -> Iterator[tuple[str, str]]:
    texts = {label: str(cell).strip() for label, cell in cells.items()}
    numbers = [text for text in texts.values() if _NUMBER.fullmatch(text)]
    is_numeric = is_read_as_number and len(numbers) >= MIN_MATCHING_SHARE * len(texts)
    faults = _FAULTS | _NUMBER_FAULTS if is_numeric else _FAULTS
    may_group_digits = is_numeric and all(
        _THOUSANDS_POINTS.fullmatch(text) for text in numbers if re.search(r"\.|^-?\d{4}", text)
    )
    dates = {label for label, text in texts.items() if is_date(text)}
    for label, text in texts.items():
        yield from ((label, fault) for pattern, fault in faults.items() if re.fullmatch(pattern, text))
        if may_group_digits and isinstance(cells[label], str) and _THOUSANDS_POINTS.fullmatch(text):
            yield label, "is read with a decimal point: if the point separates thousands, remove it"
        if label in dates and (len(dates) < len(texts) or not re.search(r"\d{4}", text)):
            yield label, "is a date: if a spreadsheet made it of a value such as 1/5, save the column as text"
