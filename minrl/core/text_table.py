"""A table as plain data, and its forms for the terminal and Markdown. Data frames become CSV.

Callers never escape a cell. Each form does that itself, so that text from users stays text.
"""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from minrl.core.escapes import escape_markdown, escape_spreadsheet_cell
from minrl.core.terminal import escape_controls, escape_unprintable

if TYPE_CHECKING:
    import pandas as pd
    from rich.table import Table
    from rich.text import Text


@dataclass(frozen=True)
class StyledText:
    """Text with a style: "bold", "code", or one that only a terminal shows, such as "dim" or "red".

    The style "markdown" marks text that already is Markdown. Never use it for text from users.
    """

    text: str
    style: str


LINE_BREAK = StyledText("\n", "break")  # a new line also in Markdown, where other newlines become spaces
Cell = str | float | StyledText | tuple[str | StyledText, ...]


@dataclass(frozen=True)
class TextTable:
    """A table of text for display. Rows may be shorter than the header. A Rich console can print it.

    align: "l" or "r" for each column. The last letter also holds for all further columns.
    framed: whether the terminal draws lines. It leaves out a head without any text.
    """

    head: Sequence[Cell]
    rows: Sequence[Sequence[Cell]]
    align: str = "l"
    title: str = ""
    framed: bool = False

    def terminal(self) -> Table:
        """Builds a Rich table. Cells that do not fit are wrapped, and never cut."""
        from rich import box  # here, because it takes time that `minrl --version` does not need
        from rich.table import Table

        table = Table(
            title=_to_rich_text(StyledText(self.title, "table.title")) if self.title else None,
            title_justify="left",
            box=box.HEAVY_HEAD if self.framed else None,
            pad_edge=self.framed,
            show_header=any(self.head),
        )
        head, *rows = (list(map(_to_rich_text, line)) for line in self._padded_rows())
        for heading, is_right in zip(head, self._right_aligned_flags(), strict=True):
            table.add_column(heading, justify="right" if is_right else "left", overflow="fold")
        for row in rows:
            table.add_row(*row)
        return table

    def __rich__(self) -> Table:
        return self.terminal()

    def markdown(self, padded: bool = False) -> str:
        """GitHub-flavoured Markdown, without a final newline. padded: columns also line up in the source."""
        lines = [list(map(_to_markdown_cell, line)) for line in self._padded_rows()]
        widths = [max(map(len, column)) if padded else 0 for column in zip(*lines, strict=True)]
        columns = list(zip(widths, self._right_aligned_flags(), strict=True))
        rule = "|".join(_markdown_rule(width, is_right, padded) for width, is_right in columns)
        head, *rows = (
            " | ".join(
                cell.rjust(width) if is_right else cell.ljust(width)
                for cell, (width, is_right) in zip(line, columns, strict=True)
            )
            for line in lines
        )
        title = [escape_markdown(self.title), ""] if self.title else []
        return "\n".join([*title, f"| {head} |", f"|{rule}|", *(f"| {row} |" for row in rows)])

    def _padded_rows(self) -> list[Sequence[Cell]]:
        """The head and the rows, all of one length."""
        if any(len(row) > len(self.head) for row in self.rows):
            raise ValueError(f"a row has more cells than the head {self.head}")
        return [self.head, *([*row, *[""] * (len(self.head) - len(row))] for row in self.rows)]

    def _right_aligned_flags(self) -> list[bool]:
        return [side == "r" for side in self.align.ljust(len(self.head), self.align[-1])[: len(self.head)]]


def align_columns(rows: Sequence[Sequence[str]], align: str) -> list[str]:
    """Rows as lines of plain text, without the columns that are empty. align: "l" or "r" for each column."""
    from rich.cells import cell_len

    cells = [list(map(escape_unprintable, row)) for row in rows]
    widths = [max(map(cell_len, column)) for column in zip(*cells, strict=True)]

    def pad(cell: str, width: int, side: str) -> str:
        space = " " * (width - cell_len(cell))
        return space + cell if side == "r" else cell + space

    lines = (
        [pad(cell, width, side) for cell, width, side in zip(row, widths, align, strict=True) if width] for row in cells
    )
    return ["  ".join(line).rstrip() for line in lines]


def frame_to_csv(frame: pd.DataFrame) -> str:
    """Formats a data frame as CSV that is safe in spreadsheets, without its index. Missing values are empty."""
    columns = (_column_to_csv_cells(column) for _, column in frame.items())
    return _format_csv([map(_to_csv_cell, frame.columns), *zip(*columns, strict=True)])


def _column_to_csv_cells(column: pd.Series[Any]) -> list[object]:
    # Python's numbers are faster to write, but would show more digits of a float32.
    values = list(column.array) if str(column.dtype).lower() in ("float16", "float32") else column.tolist()
    for index in column.isna().to_numpy().nonzero()[0]:
        values[index] = ""
    return values if column.dtype.kind in "biuf" else list(map(_to_csv_cell, values))


def _format_csv(lines: Iterable[Iterable[object]]) -> str:
    file = io.StringIO()
    csv.writer(file, lineterminator="\n").writerows(lines)
    return file.getvalue()


def _to_csv_cell(cell: object) -> object:
    if isinstance(cell, (StyledText, tuple)):
        cell = "".join(part.text for part in _split_styled_parts(cell))
    return escape_spreadsheet_cell(cell)


def _split_styled_parts(cell: Cell) -> list[StyledText]:
    parts = cell if isinstance(cell, tuple) else (cell,)
    return [part if isinstance(part, StyledText) else StyledText(str(part), "") for part in parts]


def _to_rich_text(cell: Cell) -> Text:
    from rich.text import Text

    return Text.assemble(*((escape_controls(part.text), part.style) for part in _split_styled_parts(cell)))


def _to_markdown_cell(cell: Cell) -> str:
    return "".join(map(_format_markdown_part, _split_styled_parts(cell))).strip()


def _markdown_rule(width: int, is_right: bool, padded: bool) -> str:
    """The dashes below the head of one column. A colon at their end aligns the column to the right."""
    colon = ":" if is_right else ""
    dashes = width + 2 - len(colon) if padded else 3
    return "-" * dashes + colon


def _format_markdown_part(part: StyledText) -> str:
    if part == LINE_BREAK:
        return "<br>"
    text = re.sub(r"\s", " ", part.text)
    if part.style == "markdown":
        return re.sub(r"(?<!\\)\|", r"\\|", text)
    if not (words := text.strip()):
        return text
    if part.style == "code":
        fence = "`" * (1 + max(map(len, re.findall("`*", words))))
        space = " " if "`" in words else ""
        return fence + space + escape_controls(words).replace("|", r"\|") + space + fence
    if part.style == "bold":
        return text.replace(words, f"**{escape_markdown(words)}**")
    words = words.removesuffix(" *").rstrip()  # the star of a significant difference; after a space it is no markup
    return text.replace(words, escape_markdown(words), 1)
