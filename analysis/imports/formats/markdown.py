"""Reads tables in Markdown."""

import re
from collections.abc import Sequence
from itertools import groupby
from pathlib import Path

import pandas as pd

from minrl.analysis.imports.formats.sheet import Sheet, make_virtual_table_path
from minrl.core.tables.text_files import name_file_in_errors, read_text

_HEADER_SEPARATOR = re.compile(r"\s*\|?(\s*:?-+:?\s*\|)+(\s*:?-+:?\s*)?")
_MARKUP = re.compile(r"\*\*|`|(?<!\w)__|__(?!\w)|</?(?:b|i|u|em|strong|sup|sub|br)\s*/?>|^[*_](?=.*[*_]$)|[*]$")
_LINK = re.compile(r"\[([^\]]*)\]\([^)]*\)")
NUMBER_REGEX = r"[-+]?(?:\d+\.?\d*|\.\d+)(?:[eE][-+]?\d+)?"
_COMMENTED = re.compile(rf"({NUMBER_REGEX}\s?%?)\s*(?:\([^±]*\)|[^\w%/.,]+)")


def read_markdown_tables(file: Path) -> list[Sheet]:
    """A sheet for each table. Of ``0.52 (+0.03)`` the first number counts."""
    with name_file_in_errors(file):
        lines = list(enumerate(read_text(file, is_lines=True).splitlines(), 1))
    blocks = [list(block) for is_row, block in groupby(lines, lambda line: "|" in line[1]) if is_row]
    headings = {number: text.strip("# *") for number, text in lines if text.startswith("#")}
    tables = [block for block in blocks if len(block) > 2 and _HEADER_SEPARATOR.fullmatch(block[1][1])]
    headers = [_split_row_cells(block[0][1]) for block in tables]
    sheets = []
    for index, (block, header) in enumerate(zip(tables, headers, strict=True), 1):
        earlier_headings = [text for number, text in headings.items() if number < block[0][0]]
        named_by = (
            make_virtual_table_path(file, earlier_headings[-1])
            if earlier_headings and headers.count(header) > 1
            else None
        )
        sheets.append(
            Sheet(_parse_table(header, block[2:]), file, named_by, part=str(index) if len(tables) > 1 else "")
        )
    return sheets


def _parse_table(header: Sequence[str], lines: Sequence[tuple[int, str]]) -> pd.DataFrame:
    """Parses a table. An empty first cell repeats the one above; a row with only a first cell is a section title."""
    names = [name or "name" for name in header]
    names = [name if name not in names[:index] else f"{name} {index + 1}" for index, name in enumerate(names)]
    rows: dict[int, dict[str, str | None]] = {}
    first, section = None, dict[str, str | None]()
    for number, text in lines:
        cells = list(map(_strip_number_comment, _split_row_cells(text)))
        if any(cells[1:]):
            first = cells[0] or first
            rows[number] = section | dict(zip(names, [first, *cells[1:]], strict=False))
        elif cells[0]:
            section = {"section": cells[0]}
    return pd.DataFrame(list(rows.values()), index=list(rows), columns=[*names, *section], dtype=object)


def _split_row_cells(line: str) -> list[str]:
    cells = re.split(r"(?<!\\)\|", line.strip().removeprefix("|").removesuffix("|"))
    return [
        _MARKUP.sub("", _LINK.sub(r"\1", cell).strip())
        .replace("\\pm", "±")
        .replace("$±$", "±")
        .replace("\\", "")
        .strip()
        for cell in cells
    ]


def _strip_number_comment(cell: str) -> str | None:
    match = _COMMENTED.fullmatch(cell)
    return match[1].strip() if match else cell or None
