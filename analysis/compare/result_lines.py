"""Lays out the rows and columns of a result as lines of plain text."""

from collections.abc import Sequence

from minrl.analysis.compare.result_table import NOT_COMPARED, ResultCell, ResultColumn, ResultRow
from minrl.analysis.runs.untrained import UNTRAINED_VARIANT
from minrl.core.text_table import align_columns

BASE_MODEL = "base model"  # the row with the values before training
_MAX_ROWS = 20
_STAR, _NO_STAR = "*", " "


def format_main_table(rows: Sequence[ResultRow], column: ResultColumn) -> list[str]:
    """The column's title, and the difference and the verdict of each variant, with the largest gain first."""
    names = {row.variant: row.name for row in rows if not row.is_baseline}
    variants = [variant for variant in column.cells if variant in names]
    cells = [(names[variant], column.cells[variant]) for variant in _select_both_ends(variants)]
    lines = [[name, cell.effect, cell.interval, cell.remark] for name, cell in cells]
    if len(lines) < len(variants):
        lines.insert(_MAX_ROWS // 2, [f"({len(variants) - _MAX_ROWS} more)", "", "", ""])
    return [column.title, *align_columns(lines, "lrll")]


def _select_both_ends(variants: Sequence[str]) -> Sequence[str]:
    if len(variants) <= _MAX_ROWS + 1:
        return variants
    return [*variants[: _MAX_ROWS // 2], *variants[-_MAX_ROWS // 2 :]]


def format_other_measures(rows: Sequence[ResultRow], columns: Sequence[ResultColumn]) -> list[str]:
    """One table with the columns next to the main result; no lines if the runs have none of them."""
    main, against = columns[0], rows[0].variant
    shown = _select_both_ends([row.variant for row in rows[1:]])
    variants = [variant for variant in shown if main.cells[variant].effect != NOT_COMPARED]
    side = [column for column in columns if column.role == "side"]
    held_out = [column for column in side if column.unit or any(cell.effect for cell in column.cells.values())]
    training = [column for column in columns if column.role == "training"]
    evaluations = [column for column in columns if column.role == "evaluation"]
    if not variants or not (side or evaluations or training) or not any(cell.mean for cell in main.cells.values()):
        return []
    has_base_row = all(row.variant != UNTRAINED_VARIANT for row in rows) and any(
        column.cells[against].before for column in (*held_out, *evaluations)
    )

    def list_texts(column: ResultColumn, heading: str, texts: Sequence[str], pad: str = "") -> list[str]:
        baseline = column.cells[against]
        before = baseline.before if has_base_row and column.role != "training" else ""
        means = [text and text + pad for text in (heading, before, baseline.mean)]
        return [*means, *(text or NOT_COMPARED for text in texts)]

    def list_cells(column: ResultColumn) -> list[ResultCell]:
        return [column.cells[variant] for variant in variants]

    names = {row.variant: row.name for row in rows}
    table = [["", BASE_MODEL, *(names[variant] for variant in (against, *variants))]]
    if held_out:
        table.append(list_texts(main, "sampled", [cell.effect for cell in list_cells(main)]))
    for column in held_out:
        texts = [f"{cell.effect} {cell.interval}".strip() for cell in list_cells(column)]
        table.append(list_texts(column, column.heading, texts))
    for column in evaluations:
        texts = [_format_starred(cell, cell.interval) for cell in list_cells(column)]
        table.append(list_texts(column, column.heading, texts, _NO_STAR))
    for column in training:
        table.append(list_texts(column, column.heading, list(map(_format_starred, list_cells(column))), _NO_STAR))
    for column in side:
        if column not in held_out:
            table.append(list_texts(column, column.heading, [cell.mean for cell in list_cells(column)]))
    lines = [line for line in zip(*table, strict=True) if any(line[1:])]
    texts = [text for line in lines[1:] for text in line[1:]]
    title = f"Other measures: the mean of {names[against]}, and differences from it"
    if any(text.endswith(_STAR) for text in texts):
        title += f" ({_STAR}: significant)"
    legend = [f"{NOT_COMPARED}: not measured in the same runs."] if NOT_COMPARED in texts else []
    return [title, *align_columns(lines, "l" + "r" * (len(table) - 1)), *legend]


def _format_starred(cell: ResultCell, interval: str = "") -> str:
    text = f"{cell.effect} {interval}".strip()
    return "" if cell.effect == NOT_COMPARED else text + (_STAR if cell.is_significant else _NO_STAR)
