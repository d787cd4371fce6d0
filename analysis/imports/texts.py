"""Reads tables in Markdown, and the numbers that scripts print."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import groupby
from pathlib import Path
from typing import Any

import pandas as pd

from minrl.analysis.imports.sheet import Sheet, named_part
from minrl.analysis.imports.words import HELD_OUT, START, is_result, names_measure, words_of
from minrl.core.encodings import decoded
from minrl.core.limits import lines_of

_RULE = re.compile(r"\s*\|?(\s*:?-+:?\s*\|)+(\s*:?-+:?\s*)?")
_MARKUP = re.compile(r"\*\*|`|(?<!\w)__|__(?!\w)|</?(?:b|i|u|em|strong|sup|sub|br)\s*/?>|^[*_](?=.*[*_]$)|[*]$")
_LINK = re.compile(r"\[([^\]]*)\]\([^)]*\)")
_NUMBER = r"[-+]?(?:\d+\.?\d*|\.\d+)(?:[eE][-+]?\d+)?"
_COMMENT = r"(?:±|\+/?-|[(\[@]|(?<= )(?:chars|tokens?|steps?|pp)\b).*|[^\w%/.,]+"
_COMMENTED = re.compile(rf"[~≈]?({_NUMBER}\s?%?)\s*(?:{_COMMENT})?")
_NOISE = re.compile(r"\x1b\[[0-9;]*[A-Za-z]|\d+%\|[^|]*\|[^\]]*\]|\d\d:\d\d:\d\d(?:[.,]\d+)?")
_STEP = re.compile(START + r"(?:(?:global[_ ])?step|iter(?:ation)?)[\s:=#]*(\d+)(?![.\d])(?:\s*/\s*\d+)?", re.I)
_COUNTER = re.compile(r"^(?:\[[^\]]*\]\s*)?\[?\s*(\d+)\s*/\s*\d+")
_VALUE = re.compile(r"[:=]\s*[-+.\dn]")
_LABEL = r"(?<![A-Za-z])([A-Za-z][\w@/.-]*(?: [A-Za-z(][\w@/.()-]*){0,4})"
_PAIR = re.compile(rf"{_LABEL}['\"]?\s*[:=]\s*({_NUMBER}|nan)(%|/[1-9]\d*|)(?![\w/.])")
_SHORT = 160  # characters of a line with a result
_LONGEST = 2_000  # characters; longer lines are responses of a model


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
        cells = [*map(_value, _cells(text))]
        if any(cells[1:]):
            first = cells[0] or first
            rows[number] = section | dict(zip(names, [first, *cells[1:]], strict=False))
        elif cells[0]:
            section = {"section": cells[0]}
    return pd.DataFrame([*rows.values()], index=[*rows], columns=[*names, *section], dtype=object)


def _cells(line: str) -> list[str]:
    cells = re.split(r"(?<!\\)\|", line.strip().removeprefix("|").removesuffix("|"))
    return [_MARKUP.sub("", _LINK.sub(r"\1", cell).strip()).replace("\\", "").strip() for cell in cells]


def _value(cell: str) -> str | None:
    found = _COMMENTED.fullmatch(cell)
    return found[1].strip() if found else cell or None


def read_printed(file: Path, only_results: bool = False) -> list[Sheet]:
    """Reads lines such as ``step 3 | reward=0.5 | acc: 25%``, and results such as ``Final accuracy: 0.61``.

    An accuracy or a reward that is printed once is a final result. If it is printed more often and without steps, its
    lines are counted. only_results: reads only final results, because another reader has the steps.
    """
    rows: list[dict[str, Any]] = []
    results: dict[str, list[float]] = defaultdict(list)
    for line in _lines(file):
        step = _STEP.search(line) or _COUNTER.match(line)
        if (step is None and len(line) >= _SHORT) or (step is not None and only_results):
            continue
        pairs = _pairs(line if step is None else f"{line[: step.start()]} | {line[step.end() :]}")
        if step is not None and any(map(names_measure, pairs)):
            split = {"split": "eval"} if {*words_of(line[: step.end() + 12])} & HELD_OUT else {"split": "train"}
            rows.append(pairs | split | {"step": int(step[1])})
        elif len(pairs) <= 4 and len(line) < _SHORT:
            for name in filter(is_result, pairs):
                results[name].append(pairs[name])
    final = {name: values[0] for name, values in results.items() if len(values) == 1}
    sheets = [Sheet([final], file, part="results")] if final else []
    if only_results:
        return sheets
    if len(rows) > 1:
        return [Sheet(rows, file, is_log=True), *sheets]
    counted = {name: [{"step": at, name: it} for at, it in enumerate(them, 1)] for name, them in results.items()}
    return [
        *(Sheet(each, file, part=name, is_counted=True) for name, each in counted.items() if len(each) > 1),
        *sheets,
    ]


def _lines(file: Path) -> Iterator[str]:
    for line in lines_of(file):
        for part in line.decode(errors="replace").split("\r"):
            if len(part) < _LONGEST and (":" in part or "=" in part) and _VALUE.search(part):
                yield _NOISE.sub("", part).strip()


def _pairs(line: str) -> dict[str, float]:
    """``acc: 25%`` and ``correct=1/4`` are both 0.25."""
    found = _PAIR.findall(line)
    return {name: float(text) / (100 if unit == "%" else int(unit[1:] or 1)) for name, text, unit in found}
