"""Describes the result of a sweep as `minrl compare` does, and lays out its means as a table.

Imports of `analysis` are inside the functions, because pandas takes a second, and trials should not wait for it.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from rich.console import Group
from rich.text import Text

from minrl.config.base_evaluation import NO_BASE_EVALUATION
from minrl.core.errors import ConfigError, MachineError
from minrl.core.guessed_verdicts import MEAN_SCORE_NOTE
from minrl.core.text_table import TextTable
from minrl.core.values import join_truncated
from minrl.records.display_names import DisplayNames, read_display_names
from minrl.records.plan import read_intact_plan
from minrl.sweeps.planning.ledger import TrialRow
from minrl.sweeps.progress.matrix import format_two_line_heading
from minrl.sweeps.progress.table import describe_trials_not_done
from minrl.sweeps.progress.variant_scores import choose_sweep_measure, list_score_notes, measure_variant_scores

if TYPE_CHECKING:
    from minrl.analysis.compare.brief import Brief
    from minrl.analysis.compare.result_table import ResultColumn
    from minrl.analysis.runs import Runs


def describe_sweep(sweep: str, runs_dir: Path, uri: str | None = None) -> Brief | None:
    """All variants compared with the default baseline. None if the runs cannot be read; `minrl compare` reports why."""
    from minrl.analysis.runs.source import open_source

    try:
        runs = open_source(sweep, runs_dir, uri)
    except ConfigError, MachineError:
        return None
    return describe_runs(runs)


def describe_runs(runs: Runs) -> Brief | None:
    """`describe_sweep` for runs that were read already."""
    from minrl.analysis.compare.brief import describe_result
    from minrl.analysis.compare.comparisons import Comparisons
    from minrl.analysis.figures.differences import choose_baseline
    from minrl.analysis.runs.axis_labels import label_by_axes, varies_only_axes

    try:
        if varies_only_axes([runs]):
            runs = label_by_axes(runs)
        return describe_result(Comparisons([runs]), choose_baseline(runs))
    except ConfigError, MachineError:
        return None


def describe_grid_cells(rows: Sequence[TrialRow], result: Brief | None, archived: Runs | None = None) -> Brief:
    """`result` if it has a row for each grid cell. Otherwise the means of the finished trials in each.

    archived: the runs of trials that have no folders.
    """
    from minrl.analysis.compare.brief import Brief, describe_means
    from minrl.analysis.compare.comparisons import Comparisons
    from minrl.analysis.runs import ALL_KEYS
    from minrl.analysis.runs.axis_labels import relabel_runs
    from minrl.analysis.runs.load import load_trials

    if result is not None and {row.label for row in rows} <= {row.variant for row in result.rows}:
        return result
    if archived is not None:
        return describe_means(Comparisons([relabel_runs(archived, archived.runs["point"], ())], checks=False))
    finished = [row for row in rows if row.has_result]
    runs = load_trials([row.path for row in finished], ALL_KEYS) if finished else None
    if runs is None:
        return Brief("")
    labels = runs.runs["trial_id"].map({row.trial_id: row.label for row in finished})
    return describe_means(Comparisons([relabel_runs(runs, labels, ())], checks=False))


def build_means_table(rows: Sequence[TrialRow], result: Brief, names: DisplayNames) -> TextTable:
    """One row per grid cell: the result before and after training, the columns next to it, entropy and KL.

    The base model gets a row for the columns next to the result. result: from `describe_grid_cells`.
    """
    columns = [*result.columns[:1], *result.select_columns("side", "evaluation", "training")]
    not_done = describe_trials_not_done(rows)
    issues = {row.variant: row.issues for row in result.rows}
    seeds = dict.fromkeys((row.label for row in rows), 0)
    for row in rows:
        seeds[row.label] += row.has_result
    marks = {label: ", ".join(filter(None, (not_done.get(label), issues.get(label)))) for label in seeds}
    headings = ["variant", "seeds", *(["before training"] if columns else [])]
    headings += [names.name_benchmark(own.heading) if own.role == "evaluation" else own.heading for own in columns]
    lines = []
    for label, count in seeds.items():
        cells = [column.cells[label] for column in columns if label in column.cells]
        numbers = [*(cell.before for cell in cells[:1]), *(cell.mean for cell in cells)]
        lines.append([label, str(count), *(numbers or [""] * (len(headings) - 2))])
    align = f"l{'r' * (len(headings) - 1)}l"
    if any(marks.values()):
        headings.append("runs")
        lines = [[*line, marks[line[0]]] for line in lines]
    lines = [[names.name_variant(label), *texts] for label, *texts in lines]
    base_rows = _list_base_rows([column for column in columns if column.role != "training"], names)
    return TextTable(headings, [*lines, *base_rows], align)


def _list_base_rows(columns: Sequence[ResultColumn], names: DisplayNames) -> list[list[str]]:
    """Variants whose base models have equal values share a row."""
    from minrl.analysis.compare.result_lines import BASE_MODEL

    measured = [label for column in columns[:1] for label, cell in column.cells.items() if cell.mean]
    labels_by_base: dict[tuple[str, ...], list[str]] = {}
    for label in measured:
        values = tuple(column.cells[label].before for column in columns)
        if any(values[1:]):
            labels_by_base.setdefault(values, []).append(names.name_variant(label))
    return [
        [BASE_MODEL if len(labels) == len(measured) else f"base of {join_truncated(labels, 1, '; ')}", "", "", *values]
        for values, labels in labels_by_base.items()
    ]


def build_sweep_summary_table(rows: Sequence[TrialRow], result: Brief | None) -> Group:
    """`build_means_table` for the terminal, with notes on the evaluations that the means come from."""
    caveats = result.caveats if result is not None and result.against is None else ()  # else the finding has them
    result = describe_grid_cells(rows, result)
    plan = read_intact_plan(rows[0].path.parent) if rows else None
    table = build_means_table(rows, result, read_display_names(plan))
    main = result.columns[:1]
    notes = [note for column in main for note in column.notes if note == NO_BASE_EVALUATION]
    if not choose_sweep_measure(rows).is_share:
        notes.append(MEAN_SCORE_NOTE)
    notes += [note for note in list_score_notes(measure_variant_scores(rows)) if note not in table.head]
    headings = [format_two_line_heading(str(heading)) for heading in table.head]
    return Group(replace(table, head=headings), *(Text(note, "dim") for note in (*notes, *caveats)))
