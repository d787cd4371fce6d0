"""Writes the table for a paper as LaTeX with booktabs, and as Markdown."""

from __future__ import annotations

import math
import re
import textwrap
from collections.abc import Iterator, Sequence
from dataclasses import replace

from minrl.analysis.compare.difference import PLUS_MINUS
from minrl.analysis.publication.markup import for_github, for_latex, with_definitions
from minrl.analysis.publication.paper_table import DASH, PaperTable, TableCell, TableRow
from minrl.core.text_table import BREAK, Styled, TextTable
from minrl.core.text_table import Cell as TextCell

MOST_COLUMNS = 8  # of numbers; further ones continue below
_NARROW = 2  # columns of numbers that fit into one column of a two-column page
_TALL = 20  # rows that fit a page; more get smaller type
_HEADING, _NAME = 14, 18  # characters in a line


def as_markdown(table: PaperTable) -> str:
    """The table, and its caption below it."""
    head = [_text(heading) for heading in ("Variant", table.counted, *table.headings)]
    rows: list[list[TextCell]] = [
        [Styled(for_github(row.name) + _raised(row.marks), "markdown"), row.count, *map(_markdown_cell, row.cells)]
        for row in table.rows
    ]
    footnotes = [f"{_raised(letter)} {for_github(text)}" for letter, text in table.footnotes.items()]
    return f"{TextTable(head, rows, 'lr').markdown()}\n\n{' '.join([for_github(table.caption), *footnotes])}\n"


def _text(text: str) -> Styled:
    return Styled(for_github(text), "markdown")


def _raised(marks: str) -> str:
    if not marks:
        return ""
    if marks == "*":
        return r"\*"
    return f"<sup>{marks}</sup>"


def _markdown_cell(cell: TableCell) -> tuple[str | Styled, ...]:
    mean = cell.level + (f" ({cell.spread})" if cell.spread else "")
    difference = cell.difference + (f"&nbsp;{PLUS_MINUS}&nbsp;{cell.half}" if cell.half else "") + _raised(cell.marks)
    lines = [Styled(line, "markdown") for line in (mean, difference) if line]
    return tuple(part for line in lines for part in (BREAK, line))[1:] or (DASH,)


def as_latex(table: PaperTable, label: str) -> str:
    """A float with the label ``tab:LABEL``. It shrinks only if it is wider than the text."""
    environment = "table" if len(table.headings) <= _NARROW else "table*"
    parts = list(_parts(table))
    font_size = "footnotesize" if len(table.rows) * len(parts) <= _TALL else "scriptsize"
    footnotes = [f"{_superscript(letter)}{for_latex(text)}" for letter, text in table.footnotes.items()]
    lines = [
        r"% Needs \usepackage{booktabs,graphicx}",
        rf"\begin{{{environment}}}[tp]",
        r"\centering",
        rf"\caption{{{' '.join([for_latex(table.caption), *footnotes])}}}",
        rf"\label{{tab:{re.sub('[^A-Za-z0-9_-]+', '-', label)}}}",
        rf"\smallskip\{font_size}\setlength{{\tabcolsep}}{{5pt}}",
        "\n\\par\\medskip\n".join("\n".join(_tabular(part)) for part in parts),
        rf"\end{{{environment}}}",
    ]
    return with_definitions("\n".join(lines) + "\n")


def _parts(table: PaperTable) -> Iterator[PaperTable]:
    """As few tables as possible, with about equally many columns."""
    num_columns = len(table.headings)
    num_tables = math.ceil(num_columns / MOST_COLUMNS)
    columns_per_table = math.ceil(num_columns / num_tables)
    for start in range(0, num_columns, columns_per_table):
        rows = [replace(row, cells=row.cells[start : start + columns_per_table]) for row in table.rows]
        yield replace(table, headings=table.headings[start : start + columns_per_table], rows=rows)


def _tabular(table: PaperTable) -> Iterator[str]:
    """Yields the lines of a tabular. Differences are below their means, or next to them with only one endpoint."""
    has_means = any(cell.level for row in table.rows for cell in row.cells)
    is_stacked = has_means and len(table.headings) > 1
    headings = list(table.headings)
    if has_means and not is_stacked:
        headings.append("Difference")
    yield r"\resizebox{\ifdim\width>\linewidth\linewidth\else\width\fi}{!}{%"
    yield rf"\begin{{tabular}}{{@{{}}lc{'r' * len(headings)}}}"
    yield r"\toprule"
    yield _line(["Variant", table.counted, *map(_heading, headings)])
    yield r"\midrule"
    for index, row in enumerate(table.rows):
        if is_stacked:
            if index > 0:
                yield r"\addlinespace[2pt]"
            yield from _stacked(row)
        else:
            means = [_level(cell) for cell in row.cells] if has_means else []
            placeholder = "" if has_means else "--"
            differences = [_difference(cell) or placeholder for cell in row.cells]
            yield _line([for_latex(row.name) + _superscript(row.marks), for_latex(row.count), *means, *differences])
    yield r"\bottomrule"
    yield r"\end{tabular}}"


def _stacked(row: TableRow) -> Iterator[str]:
    """Yields a line of means and a line of differences. A long name continues in the second line."""
    first, *rest = _wrapped(row.name, max(_NAME, len(row.name) // 2 + 3))
    upper = for_latex(first)
    lower = ""
    if rest:
        lower = rf"\quad {for_latex(' '.join(rest))}" + _superscript(row.marks)
    else:
        upper += _superscript(row.marks)
    yield _line([upper, for_latex(row.count), *map(_level, row.cells)])
    if rest or any(cell.difference for cell in row.cells):
        yield _line([lower, "", *map(_difference, row.cells)])


def _wrapped(text: str, width: int) -> list[str]:
    return textwrap.wrap(text, width, break_long_words=False, break_on_hyphens=False) or [""]


def _heading(text: str) -> str:
    lines = list(map(for_latex, _wrapped(text, _HEADING)))
    stacked = r" \\ ".join(lines)
    return rf"\begin{{tabular}}[b]{{@{{}}r@{{}}}}{stacked}\end{{tabular}}" if len(lines) > 1 else stacked


def _line(cells: Sequence[str]) -> str:
    return " & ".join(cells) + r" \\"


def _superscript(marks: str) -> str:
    return rf"\textsuperscript{{{marks}}}" if marks else ""


def _number(text: str) -> str:
    return re.sub(r"^[-+]", r"$\g<0>$", text)


def _level(cell: TableCell) -> str:
    return (_number(cell.level) or "--") + (rf"\,({cell.spread})" if cell.spread else "")


def _difference(cell: TableCell) -> str:
    marks = rf"\rlap{{{_superscript(cell.marks)}}}" if cell.marks else ""
    return _number(cell.difference) + (rf"\,$\pm$\,{cell.half}" if cell.half else "") + marks
