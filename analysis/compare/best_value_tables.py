"""Writes the score of each variant by the values of its axes, and compares the variants at their best values."""

from collections.abc import Mapping

from minrl.analysis.compare.baseline_table import EndpointColumn
from minrl.analysis.compare.best_value_notes import advise_wider_axes, format_best_cell, name_axes
from minrl.analysis.compare.best_values import BestValues, Cell
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.difference import PairedDifference
from minrl.analysis.compare.notes import NoteKind
from minrl.analysis.compare.percentage_points import (
    choose_number_format,
    format_in_points,
    percentage_point_size,
)
from minrl.analysis.compare.ranking import AdjustedDifference, apply_holm_correction
from minrl.analysis.compare.result_table import describe_difference
from minrl.analysis.runs import Runs
from minrl.analysis.runs.axis_rules import are_numbers
from minrl.analysis.runs.searches import list_dropped_values
from minrl.core.text_table import align_columns
from minrl.core.values import format_axis_values
from minrl.records.search import describe_dropped_values

_CHOICE_NOTES = (NoteKind.best_values, NoteKind.removed_values, NoteKind.edge)
_MAX_COLUMNS = 9  # values. The figure `sensitivity` shows more
_MAX_ROWS = 20
_RULED_OUT = " !"
_EMPTY = "", ""  # the score and the mark of a cell without runs


def format_best_values(comparisons: Comparisons, main: EndpointColumn) -> list[str]:
    """The lines below the main table of a study with axes; none if it has no axis with a best value.

    If the main table is a mean over such an axis, they include the differences at the best values.
    """
    tables = [*_format_tables(comparisons, main), _format_dropped_values(comparisons.runs)]
    return [line for table in tables if table for line in ("", *table)][1:]


def _format_dropped_values(runs: Runs) -> list[str]:
    lines = describe_dropped_values(list_dropped_values(runs), runs.display_names)
    if len(lines) > _MAX_ROWS:
        lines[_MAX_ROWS:] = [f"and {len(lines) - _MAX_ROWS} more, which `minrl status` lists"]
    return ["Dropped by the search", *lines] if lines else []


def _format_tables(comparisons: Comparisons, main: EndpointColumn) -> list[list[str]]:
    at_best = comparisons.at_best_values()
    if at_best.best is None:
        return []
    differences = [at_best.try_compare(*result.difference.sides, main.endpoint) for result in main.ranked]
    ranked = [result for result in apply_holm_correction(differences) if result.difference.has_numbers]
    if not ranked:
        return []
    tables = []
    if at_best.best.endpoint == ranked[0].difference.definition:
        tables.append(_format_scores(at_best.best, ranked[0].difference))
    if at_best is not comparisons:
        notes = [note for note in ranked[0].difference.notes if note.kind in _CHOICE_NOTES]
        advice = advise_wider_axes(at_best.best, at_best.runs)
        tables.append(
            [
                *_format_differences(ranked[:_MAX_ROWS]),
                *(f"{note.capitalized}." for note in notes),
                *([f"To find it, {advice}"] if advice else []),
            ]
        )
    return tables


def _format_scores(best: BestValues, difference: PairedDifference) -> list[str]:
    """A row for each variant, and a column for each value of the first axis. Further axes add rows."""
    first = best.axes[0]
    values = list(dict.fromkeys(value for choice in best.by_variant.values() for value in choice.tried.get(first, ())))
    values = sorted(values) if are_numbers(values) else values
    scores: dict[str, dict[Cell, tuple[str, str]]] = {}
    most = max((count for choice in best.by_variant.values() for count in choice.counts.values()), default=0)
    for variant, choice in best.by_variant.items():
        for cell, mean in choice.means.items():
            others = {axis: value for axis, value in cell if axis != first}
            column = tuple(pair for pair in cell if pair[0] == first)
            text = format_in_points(difference, mean, "")
            row = scores.setdefault(
                ", ".join([difference.display_names.name_variant(variant), *format_axis_values(others)]), {}
            )
            mark = f" ({choice.counts[cell]})" if choice.counts[cell] < most else ""
            mark += _RULED_OUT * (cell in choice.ruled_out)
            row[column] = f"[{text}]" if cell == choice.best else f"{text} ", mark
    if len(values) > _MAX_COLUMNS or not 0 < len(scores) <= _MAX_ROWS:
        return []
    headings: dict[Cell, str] = {((first, value),): f"{format_best_cell({first: value})} " for value in values}
    if any(() in row for row in scores.values()):
        headings[()] = "not used "
    widths = {column: max(len(row.get(column, _EMPTY)[1]) for row in scores.values()) for column in headings}

    def format_row(row: Mapping[Cell, tuple[str, str]]) -> list[str]:
        cells = [(*row.get(column, _EMPTY), width) for column, width in widths.items()]
        return [text + mark.ljust(width) for text, mark, width in cells]

    rows = [["", *format_row({column: (text, "") for column, text in headings.items()})]]
    rows += [[name, *format_row(row)] for name, row in scores.items()]
    unit = "" if percentage_point_size(difference) is None else " (%)"
    title = f"Mean {best.endpoint.label}{unit} by {name_axes([first])}; the best{best.limit} is in brackets"
    marks = "".join(mark for row in scores.values() for _, mark in row.values())
    if "(" in marks:
        title += f"; (n) marks a mean of only n of the {most} seeds"
    if _RULED_OUT in marks:
        title += f";{_RULED_OUT} marks a mean in which a diverged or stopped run counts as the worst score"
    return [title, *align_columns(rows, "l" + "r" * len(headings))]


def _format_differences(ranked: list[AdjustedDifference]) -> list[str]:
    first = ranked[0].difference
    numbers = choose_number_format(result.difference for result in ranked)
    cells = {result.difference.names[0]: describe_difference(result, numbers) for result in ranked}
    rows = [[variant, cell.effect, cell.interval, cell.verdict or "no test"] for variant, cell in cells.items()]
    relation = "times that of" if first.ratio else numbers.subtraction
    return [f"Compared {first.holds_at}, {relation} {first.names[1]}", *align_columns(rows, "lrll")]
