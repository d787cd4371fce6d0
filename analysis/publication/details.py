"""Prints the tables and sentences of `minrl compare --details`."""

from collections.abc import Mapping, Sequence

from minrl.analysis.compare.ablation import measure_ablation
from minrl.analysis.compare.advice import format_next_step_lines
from minrl.analysis.compare.baseline_table import (
    EndpointColumn,
    build_difference_tables,
    describe_hidden_metrics,
    format_table_legend,
    list_table_notes,
)
from minrl.analysis.compare.brief import describe_answer
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.contrast import (
    build_endpoints_table,
    build_settings_table,
    compare_at_all_endpoints,
    format_contrast_legend,
    has_standard_endpoints,
    list_contrast_notes,
    summarize_contrast,
)
from minrl.analysis.compare.dependence import build_axis_value_tables, describe_equal_token_changes
from minrl.analysis.compare.ranking import AdjustedDifference, apply_holm_correction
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
    names = {against: differences[0].names[1]} | {difference.of: difference.names[0] for difference in differences}
    console = open_console()
    width = PIPE_WIDTH if markdown or not console.is_terminal else console.width
    has_benchmarks = (
        bool(comparisons.benchmarks) and has_no_contrasts and not are_named and comparisons.budget is XAxis.step
    )
    benchmarks_first = columns[0].endpoint == BENCHMARK_MEAN
    if has_benchmarks and benchmarks_first:
        _print_benchmarks(comparisons, against, markdown, columns)
    tables = (
        build_difference_tables(columns, names, len(columns))
        if markdown
        else _build_tables_that_fit(columns, names, width)
    )
    for table in tables:
        _print_table(table, markdown)
        console.print()
    _print_lines(describe_answer(columns, names_endpoint=True), markdown, "bold")
    for line in filter(
        None,
        (describe_equal_token_changes(comparisons, against) if has_no_contrasts else None, *list_table_notes(columns)),
    ):
        _print_lines(line, markdown)
    _print_next_step(
        comparisons,
        [ranked for column in columns if column.is_headline for ranked in column.ranked] or columns[0].ranked,
        markdown,
    )
    _print_lines(f"\n{format_table_legend(columns)}", markdown, "dim")
    shown_endpoints = [column.endpoint for column in columns]
    if has_benchmarks:
        shown_endpoints.extend(comparisons.benchmarks.values())
    _print_omissions(comparisons, shown_endpoints, markdown)
    console.print()
    if has_benchmarks and not benchmarks_first:
        _print_benchmarks(comparisons, against, markdown, columns)
    if has_no_contrasts:
        _print_ablation(comparisons, columns[0], markdown)
        _print_axis_value_tables(comparisons, against, columns[0].endpoint, markdown)
        _print_noise_note(comparisons, [difference.of for difference in differences if difference.is_tested], against)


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
    console = open_console()
    if markdown:
        width = 100 * PIPE_WIDTH
    elif console.is_terminal:
        width = console.width - 1
    else:
        width = PIPE_WIDTH
    for column_indices in _split_columns_to_fit([text.head, *text.rows], width):
        head, *rows = ([line[index] for index in (0, *column_indices)] for line in (text.head, *text.rows))
        _print_table(TextTable(head, rows, "lr"), markdown)
        console.print()
    has_run_notes = any(column.family > 1 for column in columns)
    lines = (
        []
        if has_run_notes
        else [line for line in list_benchmark_run_notes(differences) if line not in list_table_notes(columns)]
    )
    for line in filter(None, [*lines, text.note]):
        _print_lines(line, markdown, "dim" if line == text.note else "")
    if text.note:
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


def _build_tables_that_fit(columns: Sequence[EndpointColumn], names: Mapping[str, str], width: int) -> list[TextTable]:
    """Splits the columns into as few tables as possible that each fit in `width` characters."""
    wide_console = open_console(width=100 * PIPE_WIDTH)
    for max_columns in range(len(columns), 1, -1):
        tables = build_difference_tables(columns, names, max_columns)
        if all(wide_console.measure(table).maximum <= width for table in tables):
            return tables
    return build_difference_tables(columns, names, 1)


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
    _print_lines(f"\n{summarize_contrast(by_endpoint)}", markdown, "bold")
    for line in filter(None, (describe_equal_token_changes(comparisons, against), *list_contrast_notes(by_endpoint))):
        _print_lines(line, markdown)
    _print_next_step(comparisons, apply_holm_correction(list(by_endpoint.values())[:1]), markdown)
    _print_lines(f"\n{format_contrast_legend(list(by_endpoint.values()))}", markdown, "dim")
    _print_omissions(comparisons, list(by_endpoint), markdown)
    console.print()
    _print_axis_value_tables(comparisons, against, next(iter(by_endpoint)), markdown)
    _print_noise_note(comparisons, [variant] if by_endpoint[next(iter(by_endpoint))].is_tested else [], against)


def _print_next_step(comparisons: Comparisons, ranked: Sequence[AdjustedDifference], markdown: bool) -> None:
    for line in format_next_step_lines(comparisons, ranked):
        _print_lines(line, markdown)


def _print_axis_value_tables(comparisons: Comparisons, against: str, endpoint: str, markdown: bool) -> None:
    for table in build_axis_value_tables(comparisons, against, endpoint):
        _print_table(table, markdown)
        open_console().print()


def _print_omissions(comparisons: Comparisons, endpoints: Sequence[str], markdown: bool) -> None:
    """Prints the questions that evaluations leave out, and the metrics that the tables lack."""
    for note in dict.fromkeys(column.note for column in list_evaluation_columns(comparisons.runs) if column.note):
        _print_lines(f"{note}.", markdown)
    if (line := describe_hidden_metrics(comparisons, list(map(comparisons.resolve_endpoint, endpoints)))) is not None:
        _print_lines(line, markdown, "dim")


def _print_noise_note(comparisons: Comparisons, variants: Sequence[str], against: str) -> None:
    if (line := comparisons.describe_evaluation_noise(variants, against)) is not None:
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
