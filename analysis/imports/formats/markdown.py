"""Reads tables in Markdown."""

from __future__ import annotations

import re
from collections.abc import Sequence
from itertools import groupby
from pathlib import Path

import pandas as pd

from minrl.analysis.imports.formats.sheet import Sheet, named_part
from minrl.core.encodings import decoded
from minrl.core.limits import lines_of

_RULE = re.compile(r"\s*\|?(\s*:?-+:?\s*\|)+(\s*:?-+:?\s*)?")
_MARKUP = re.compile(r"\*\*|`|(?<!\w)__|__(?!\w)|</?(?:b|i|u|em|strong|sup|sub|br)\s*/?>|^[*_](?=.*[*_]$)|[*]$")
_LINK = re.compile(r"\[([^\]]*)\]\([^)]*\)")
NUMBER = r"[-+]?(?:\d+\.?\d*|\.\d+)(?:[eE][-+]?\d+)?"
_COMMENT = r"(?:±|\+/?-|[(\[@]|(?<= )(?:chars|tokens?|steps?|pp)\b).*|[^\w%/.,]+"
_COMMENTED = re.compile(rf"[~≈]?({NUMBER}\s?%?)\s*(?:{_COMMENT})?")


def read_markdown(file: Path) -> list[Sheet]:
    """A sheet for each table. Of ``0.52 ± 0.01`` and ``0.52 (+0.03)`` the first number counts."""
    lines = list(enumerate(decoded(b"".join(lines_of(file))).splitlines(), 1))
    blocks = [list(block) for is_row, block in groupby(lines, lambda line: "|" in line[1]) if is_row]
    headings = {number: text.strip("# *") for number, text in lines if text.startswith("#")}
    tables = [block for block in blocks if len(block) > 2 and _RULE.fullmatch(block[1][1])]
    heads = [_cells(block[0][1]) for block in tables]
    sheets = []
    for at, (block, head) in enumerate(zip(tables, heads, strict=True), 1):
        above = [text for number, text in headings.items() if number < block[0][0]]
        named_by = named_part(file, above[-1]) if above and heads.count(head) > 1 else None
        sheets.append(Sheet(_frame(head, block[2:]), file, named_by, part=str(at) if len(tables) > 1 else ""))
    return sheets


def _frame(head: Sequence[str], lines: Sequence[tuple[int, str]]) -> pd.DataFrame:
    """An empty first cell repeats the one above. A row with only a first cell is the title of the rows below."""
    names = [name or "name" for name in head]
    names = [name if name not in names[:at] else f"{name} {at + 1}" for at, name in enumerate(names)]
    rows: dict[int, dict[str, str | None]] = {}
    first, section = None, dict[str, str | None]()
    for number, text in lines:
        cells = list(map(_value, _cells(text)))
        if any(cells[1:]):
            first = cells[0] or first
            rows[number] = section | dict(zip(names, [first, *cells[1:]], strict=False))
        elif cells[0]:
            section = {"section": cells[0]}
    return pd.DataFrame(list(rows.values()), index=list(rows), columns=[*names, *section], dtype=object)


def _cells(line: str) -> list[str]:
    cells = re.split(r"(?<!\\)\|", line.strip().removeprefix("|").removesuffix("|"))
    return [_MARKUP.sub("", _LINK.sub(r"\1", cell).strip()).replace("\\", "").strip() for cell in cells]


def _value(cell: str) -> str | None:
    match = _COMMENTED.fullmatch(cell)
    return match[1].strip() if match else cell or None
