"""Writes the table and the methods of a paper as LaTeX and as Markdown."""

import math
import re
import textwrap
from collections.abc import Iterator, Sequence
from dataclasses import replace

from minrl.analysis.compare.difference import PLUS_MINUS, TIMES
from minrl.analysis.publication.markup import escape_github_markdown, escape_latex, prepend_latex_macros
from minrl.analysis.publication.paper_table import DASH, PaperTable, TableCell, TableRow
from minrl.core.terminal import escape_controls
from minrl.core.text_table import LINE_BREAK, StyledText, TextTable
from minrl.core.text_table import Cell as TextCell

MAX_COLUMNS = 8  # of numbers; further ones continue below
_MAX_NARROW_COLUMNS = 2  # columns of numbers that fit into one column of a two-column page
_MAX_PAGE_ROWS = 20  # rows that fit a page; more get smaller type
_HEADING_WIDTH, _NAME_WIDTH = 14, 18  # characters in a line
_MAX_WORD = 16  # characters that need no break
_NAME_PART = re.compile(rf".{{1,{_MAX_WORD}}}?(?:[._:/=](?=\D)|$)|.{{1,{_MAX_WORD}}}")


def render_markdown_table(table: PaperTable) -> str:
    """The table, and its caption below it."""
    head = [_escape_markdown_cell(heading) for heading in ("Variant", table.counted, *table.headings)]
    rows: list[list[TextCell]] = [
        [
            StyledText(escape_github_markdown(row.name) + _markdown_superscript(row.marks), "markdown"),
            row.count,
            *map(_format_markdown_cell, row.cells),
        ]
        for row in table.rows
    ]
    footnotes = [
        f"{_markdown_superscript(letter)} {escape_github_markdown(text)}" for letter, text in table.footnotes.items()
    ]
    return (
        f"{TextTable(head, rows, 'lr').markdown()}\n\n{' '.join([escape_github_markdown(table.caption), *footnotes])}\n"
    )


def _escape_markdown_cell(text: str) -> StyledText:
    return StyledText(escape_github_markdown(text), "markdown")


def _markdown_superscript(marks: str) -> str:
    if not marks:
        return ""
    if marks == "*":
        return r"\*"
    return f"<sup>{marks}</sup>"


def _format_markdown_cell(cell: TableCell) -> tuple[str | StyledText, ...]:
    mean = cell.level + (f" ({cell.spread})" if cell.spread else "")
    difference = (
        cell.difference + f" {cell.interval}".rstrip().replace(" ", "&nbsp;") + _markdown_superscript(cell.marks)
    )
    lines = [StyledText(line, "markdown") for line in (mean, difference) if line]
    return tuple(part for line in lines for part in (LINE_BREAK, line))[1:] or (DASH,)


def render_latex_table(table: PaperTable, label: str) -> str:
    """A float with the label ``tab:LABEL``. It shrinks only if it is wider than the text."""
    environment = "table" if len(table.headings) <= _MAX_NARROW_COLUMNS else "table*"
    parts = list(_split_wide_table(table))
    font_size = "footnotesize" if len(table.rows) * len(parts) <= _MAX_PAGE_ROWS else "scriptsize"
    footnotes = [f"{_latex_superscript(letter)}{escape_latex(text)}" for letter, text in table.footnotes.items()]
    lines = [
        r"% Needs \usepackage{booktabs,graphicx}",
        rf"\begin{{{environment}}}[tp]",
        r"\centering",
        rf"\caption{{{' '.join([escape_latex(table.caption), *footnotes])}}}",
        rf"\label{{tab:{re.sub('[^A-Za-z0-9_-]+', '-', label)}}}",
        rf"\smallskip\{font_size}\setlength{{\tabcolsep}}{{5pt}}",
        "\n\\par\\medskip\n".join("\n".join(_render_tabular(part)) for part in parts),
        rf"\end{{{environment}}}",
    ]
    return prepend_latex_macros("\n".join(lines) + "\n")


def _split_wide_table(table: PaperTable) -> Iterator[PaperTable]:
    """As few tables as possible, with about equally many columns."""
    num_columns = len(table.headings)
    num_tables = math.ceil(num_columns / MAX_COLUMNS)
    columns_per_table = math.ceil(num_columns / num_tables)
    for start in range(0, num_columns, columns_per_table):
        rows = [replace(row, cells=row.cells[start : start + columns_per_table]) for row in table.rows]
        yield replace(table, headings=table.headings[start : start + columns_per_table], rows=rows)


def _render_tabular(table: PaperTable) -> Iterator[str]:
    """Yields the lines of a tabular. Differences are below their means, or next to them with only one endpoint."""
    has_means = any(cell.level for row in table.rows for cell in row.cells)
    is_stacked = has_means and len(table.headings) > 1
    headings = list(table.headings)
    if has_means and not is_stacked:
        headings.append("Difference")
    yield r"\resizebox{\ifdim\width>\linewidth\linewidth\else\width\fi}{!}{%"
    yield rf"\begin{{tabular}}{{@{{}}lc{'r' * len(headings)}}}"
    yield r"\toprule"
    yield _join_latex_row(["Variant", table.counted, *map(_format_latex_heading, headings)])
    yield r"\midrule"
    for index, row in enumerate(table.rows):
        if index and index == table.num_base_rows:
            yield r"\midrule"
        elif index and is_stacked:
            yield r"\addlinespace[2pt]"
        if is_stacked:
            yield from _render_two_line_row(row)
        else:
            means = [_format_mean_and_sd(cell) for cell in row.cells] if has_means else []
            placeholder = "" if has_means else "--"
            differences = [_format_latex_difference(cell) or placeholder for cell in row.cells]
            yield _join_latex_row(
                [escape_latex(row.name) + _latex_superscript(row.marks), escape_latex(row.count), *means, *differences]
            )
    yield r"\bottomrule"
    yield r"\end{tabular}}"


def _render_two_line_row(row: TableRow) -> Iterator[str]:
    """Yields a line of means and a line of differences. A long name continues in the second line."""
    first, *rest = _wrap_words(row.name, max(_NAME_WIDTH, len(row.name) // 2 + 3))
    upper = escape_latex(first)
    lower = ""
    if rest:
        lower = rf"\quad {escape_latex(' '.join(rest))}" + _latex_superscript(row.marks)
    else:
        upper += _latex_superscript(row.marks)
    yield _join_latex_row([upper, escape_latex(row.count), *map(_format_mean_and_sd, row.cells)])
    if rest or any(cell.difference or cell.marks for cell in row.cells):
        yield _join_latex_row([lower, "", *map(_format_latex_difference, row.cells)])


def _wrap_words(text: str, width: int) -> list[str]:
    return textwrap.wrap(text, width, break_long_words=False, break_on_hyphens=False) or [""]


def _format_latex_heading(text: str) -> str:
    lines = list(map(escape_latex, _wrap_words(text, _HEADING_WIDTH)))
    stacked = r" \\ ".join(lines)
    return rf"\begin{{tabular}}[b]{{@{{}}r@{{}}}}{stacked}\end{{tabular}}" if len(lines) > 1 else stacked


def _join_latex_row(cells: Sequence[str]) -> str:
    return " & ".join(cells) + r" \\"


def _latex_superscript(marks: str) -> str:
    return rf"\textsuperscript{{{marks}}}" if marks else ""


def _typeset_sign(text: str) -> str:
    return re.sub(r"^[-+]", r"$\g<0>$", text)


def _format_mean_and_sd(cell: TableCell) -> str:
    return (_typeset_sign(cell.level) or "--") + (rf"\,({cell.spread})" if cell.spread else "")


def _format_latex_difference(cell: TableCell) -> str:
    marks = rf"\rlap{{{_latex_superscript(cell.marks)}}}" if cell.marks else ""
    interval = rf"\,{cell.interval}".replace(f"{PLUS_MINUS} ", r"$\pm$\,") if cell.interval else ""
    return _typeset_sign(cell.difference).replace(TIMES, r"$\times$") + interval + marks


def _escape_breakable(text: str) -> str:
    """Escapes text, and lets a line end within long names such as ``algorithm.clip_ratio_high``."""
    words = (
        r"\allowbreak{}".join(map(escape_latex, _NAME_PART.findall(word)))
        if len(word) > _MAX_WORD
        else escape_latex(word)
        for word in text.split()
    )
    return " ".join(words)


def _render_latex_settings(settings: Sequence[tuple[str, str]]) -> Iterator[str]:
    """Each row is a paragraph, because a tabular could not continue in the next column or on the next page."""
    if not settings:
        return
    yield ""
    yield r"\begingroup\footnotesize\setlength{\parindent}{0pt}\setlength{\parskip}{2pt}\medskip\hrule\nobreak"
    for name, value in settings:
        left = rf"\parbox[t]{{0.36\linewidth}}{{\raggedright\strut {_escape_breakable(name)}\strut}}"
        yield rf"{left}\hfill\parbox[t]{{0.6\linewidth}}{{\raggedright\strut {_escape_breakable(value)}\strut}}\par"
    yield r"\smallskip\hrule\medskip\endgroup"


def render_methods(paragraph: str, settings: Sequence[tuple[str, str]], format: str) -> str:
    """The paragraph, and the table of settings if there are any. format: tex, md or txt."""
    if format == "tex":
        lines = [r"\begin{sloppypar}", _escape_breakable(paragraph), r"\end{sloppypar}"]
        return prepend_latex_macros("\n".join([*lines, *_render_latex_settings(settings)]) + "\n")
    if format == "md":
        cells = [list(map(_escape_markdown_cell, row)) for row in settings]
        lines = [
            escape_github_markdown(paragraph),
            *(["", TextTable(["Setting", "Value"], cells).markdown()] if cells else []),
        ]
        return "\n".join(lines) + "\n"
    lines = [paragraph, *([""] if settings else []), *(f"{name}: {value}" for name, value in settings)]
    return "".join(f"{escape_controls(' '.join(line.split()))}\n" for line in lines)
