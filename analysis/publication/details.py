"""Lays out the `Brief` for `minrl compare --details`: all of its columns with intervals, and what it leaves out."""

from collections.abc import Sequence

from minrl.analysis.compare.ablation import measure_ablation
from minrl.analysis.compare.baseline_table import (
    RUN_ISSUES_HEADING,
    EndpointColumn,
    describe_hidden_metrics,
    format_table_legend,
    list_table_notes,
    merge_difference_notes,
    summarize_row_issues,
)
from minrl.analysis.compare.brief import Brief, build_brief
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.contrast import (
    build_endpoints_table,
    build_settings_table,
    compare_at_all_endpoints,
    describe_other_endpoints,
    format_contrast_legend,
    has_standard_endpoints,
)
from minrl.analysis.compare.dependence import build_axis_value_tables, describe_equal_token_changes
from minrl.analysis.compare.difference import PairedDifference
from minrl.analysis.compare.interval_width import describe_evaluation_noise
from minrl.analysis.compare.result_table import NOT_COMPARED, RATIO
from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN
from minrl.analysis.measures.named_evaluations import list_evaluation_columns
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.publication.tables.benchmarks import (
    compute_benchmark_differences,
    compute_benchmark_scores,
    format_score_table,
    list_benchmark_run_notes,
)
from minrl.analysis.runs.settings import (
    list_differing_settings,
    select_studied_settings,
)
from minrl.analysis.runs.untrained import has_untrained
from minrl.core.escapes import escape_markdown
from minrl.core.terminal import open_console
from minrl.core.text_table import TextTable

PIPE_WIDTH = 250  # characters; in files and pipes, each row is one line


def print_all_differences(
    comparisons: Comparisons, columns: Sequence[EndpointColumn], markdown: bool, are_named: bool
) -> None:
    """Prints every variant minus the baseline, in detail. `are_named` means that the user chose the columns."""
    differences = [ranked.difference for ranked in columns[0].ranked]
    against = differences[0].against
    has_no_contrasts = all(len(side) == 1 for difference in differences for side in difference.sides)
    brief = build_brief(comparisons, columns, are_named, is_detailed=True)
    has_benchmarks = (
        bool(comparisons.endpoints.benchmarks)
        and has_no_contrasts
        and not are_named
        and comparisons.budget is XAxis.step
    )
    benchmarks_first = columns[0].endpoint == BENCHMARK_MEAN
    if has_benchmarks and benchmarks_first:
        _print_benchmarks(comparisons, against, markdown, columns)
    head, rows = tabulate_brief(brief, columns)
    _print_wide_table(head, rows, markdown)
    all_differences = [ranked.difference for column in columns for ranked in column.ranked]
    token_changes = describe_equal_token_changes(comparisons, against) if has_no_contrasts else None
    _print_conclusion(brief, all_differences, [token_changes], markdown)
    _print_lines(f"\n{format_table_legend(columns)}", markdown, "dim")
    shown_endpoints = [column.endpoint for column in columns]
    if has_benchmarks:
        shown_endpoints.extend(comparisons.endpoints.benchmarks.values())
    _print_omissions(comparisons, shown_endpoints, markdown)
    open_console().print()
    if has_benchmarks and not benchmarks_first:
        _print_benchmarks(comparisons, against, markdown, columns)
    if has_no_contrasts:
        _print_ablation(comparisons, columns[0], markdown)
        _print_axis_value_tables(comparisons, against, columns[0].endpoint, markdown)
        _print_noise_note(comparisons, [difference.of for difference in differences if difference.is_tested], against)


def tabulate_brief(brief: Brief, columns: Sequence[EndpointColumn]) -> tuple[list[str], list[list[str]]]:
    """The header and the rows: the baseline's means, and the differences from it. `columns` give the marks of runs."""
    shown = [column for column in brief.columns if column.role != "side"]
    budget, marks = columns[0].ranked[0].difference.budget, summarize_row_issues(columns)
    head = [f"minus {brief.rows[0].name}{budget.at_equal}"]
    head += [column.name if column.unit in ("", RATIO) else f"{column.name}, {column.unit}" for column in shown]
    rows = []
    for row in brief.rows:
        cells = [column.cells[row.variant] for column in shown]
        if not row.is_baseline:
            texts = [cell.text if cell.is_significant else f"{cell.text}  " for cell in cells]
        elif budget is XAxis.step or row.variant in marks:  # at another budget, each pair has its own level
            texts = [cell.mean or NOT_COMPARED for cell in cells]
        else:
            continue
        rows.append([row.name, *texts, *([marks.get(row.variant, "")] if marks else [])])
    return [*head, *([RUN_ISSUES_HEADING] if marks else [])], rows


def _print_conclusion(
    brief: Brief, differences: Sequence[PairedDifference], remarks: Sequence[str | None], markdown: bool
) -> None:
    """Prints the answer, the caveats with the notes that they leave out, further `remarks`, and the next step."""
    stated = " ".join([brief.answer, *brief.caveats])
    notes = [
        note
        for note in merge_difference_notes(differences)
        if note.text not in stated and not all(part in stated for part in note.text.split("; "))
    ]
    _print_lines(brief.answer, markdown, "bold")
    for line in filter(None, (*brief.caveats, *remarks, *notes, brief.next_step and f"Next: {brief.next_step}")):
        _print_lines(line, markdown)


def _print_ablation(comparisons: Comparisons, main: EndpointColumn, markdown: bool) -> None:
    if ablation := measure_ablation(comparisons, main, any_pairs=True):
        _print_table(ablation.table, markdown)
        _print_lines("\n".join([*ablation.legend, ""]), markdown)


def _print_benchmarks(
    comparisons: Comparisons, against: str, markdown: bool, columns: Sequence[EndpointColumn]
) -> None:
    """Prints every variant on every benchmark, with the notes on runs that the table of `columns` lacks."""
    runs = comparisons.runs
    differences = compute_benchmark_differences(comparisons, against)
    text = format_score_table(
        compute_benchmark_scores(comparisons),
        runs,
        differences,
        {point: point for point in runs.points},
        intervals=False,
    )
    _print_wide_table(text.head, text.rows, markdown)
    has_run_notes = any(column.family > 1 for column in columns)
    lines = (
        []
        if has_run_notes
        else [line for line in list_benchmark_run_notes(differences) if line not in list_table_notes(columns)]
    )
    for line in filter(None, [*lines, text.note]):
        _print_lines(line, markdown, "dim" if line == text.note else "")
    if text.note:
        open_console().print()


def _print_wide_table(head: Sequence[str], rows: Sequence[Sequence[str]], markdown: bool) -> None:
    """Prints as many tables with the same first column as the terminal needs."""
    console = open_console()
    width = console.width - 1 if console.is_terminal else PIPE_WIDTH
    for indices in [list(range(1, len(head)))] if markdown else _split_columns_to_fit([head, *rows], width):
        part_head, *part_rows = ([line[index] for index in (0, *indices)] for line in (head, *rows))
        align = "".join("l" if head[index] == RUN_ISSUES_HEADING else "r" for index in indices)
        _print_table(TextTable(part_head, part_rows, f"l{align}"), markdown)
        console.print()


def _split_columns_to_fit(rows: Sequence[Sequence[str]], width: int) -> list[list[int]]:
    """Groups the column indices from 1 on, so that each group fits in `width` together with column 0."""
    widths = [max(map(len, column)) + 2 for column in zip(*rows, strict=True)]
    groups: list[list[int]] = [[]]
    for index in range(1, len(widths)):
        if groups[-1] and sum(widths[member] for member in (0, *groups[-1], index)) > width:
            groups.append([])
        groups[-1].append(index)
    return groups


def print_pair_details(comparisons: Comparisons, columns: Sequence[EndpointColumn], markdown: bool) -> None:
    """Prints how two variants differ in their settings and at each endpoint."""
    if not has_standard_endpoints(comparisons.runs):
        print_all_differences(comparisons, columns, markdown, False)
        return
    variant = columns[0].ranked[0].difference.of
    against = columns[0].ranked[0].difference.against
    by_endpoint = compare_at_all_endpoints(comparisons, variant, against)
    changed_settings = list_differing_settings(select_studied_settings(comparisons.runs), variant, against)
    console, names = open_console(), columns[0].ranked[0].difference.names
    same_settings_note = (
        "base is what a run starts from"
        if has_untrained(comparisons.runs)
        else f"{' and '.join(names)} have equal settings"
    )
    if changed_settings:
        _print_table(build_settings_table(changed_settings, *names), markdown)
    else:
        _print_lines(f"{same_settings_note}.", markdown)
    console.print()
    _print_table(build_endpoints_table(by_endpoint), markdown)
    console.print()
    remarks = [*describe_other_endpoints(by_endpoint), describe_equal_token_changes(comparisons, against)]
    brief = build_brief(comparisons, columns, is_detailed=True)
    _print_conclusion(brief, list(by_endpoint.values()), remarks, markdown)
    _print_lines(f"\n{format_contrast_legend(list(by_endpoint.values()))}", markdown, "dim")
    _print_omissions(comparisons, list(by_endpoint), markdown)
    console.print()
    _print_axis_value_tables(comparisons, against, next(iter(by_endpoint)), markdown)
    _print_noise_note(comparisons, [variant] if by_endpoint[next(iter(by_endpoint))].is_tested else [], against)


def _print_axis_value_tables(comparisons: Comparisons, against: str, endpoint: str, markdown: bool) -> None:
    for table in build_axis_value_tables(comparisons, against, endpoint):
        _print_table(table, markdown)
        open_console().print()


def _print_omissions(comparisons: Comparisons, endpoints: Sequence[str], markdown: bool) -> None:
    """Prints the questions that evaluations leave out, and the metrics that the tables lack."""
    for note in dict.fromkeys(column.note for column in list_evaluation_columns(comparisons.runs) if column.note):
        _print_lines(f"{note}.", markdown)
    if (line := describe_hidden_metrics(comparisons, list(map(comparisons.endpoints.resolve, endpoints)))) is not None:
        _print_lines(line, markdown, "dim")


def _print_noise_note(comparisons: Comparisons, variants: Sequence[str], against: str) -> None:
    if (line := describe_evaluation_noise(comparisons, variants, against)) is not None:
        open_console().print(line)


def _print_table(table: TextTable, markdown: bool) -> None:
    console = open_console()
    if markdown:
        console.print(f"\n{table.markdown(padded=True)}\n", soft_wrap=True)
    else:
        (console if console.is_terminal else open_console(width=PIPE_WIDTH)).print(table)


def _print_lines(text: str, markdown: bool, style: str = "") -> None:
    """Prints text, and escapes it for Markdown if needed, because it may contain the user's names."""
    for line in text.split("\n"):
        open_console().print(escape_markdown(line) if markdown else line, style=style)
