"""Summarises a comparison in Markdown, for a pull request. Names and units are those of the terminal."""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from minrl.analysis.compare.advice import format_next_step_lines
from minrl.analysis.compare.baseline_table import RUN_ISSUES_HEADING, list_table_notes, summarize_row_issues
from minrl.analysis.compare.brief import build_brief
from minrl.analysis.compare.dependence import describe_equal_token_changes
from minrl.analysis.compare.difference import (
    PLUS_MINUS,
)
from minrl.analysis.compare.footnotes import describe_test_methods
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.publication.markup import escape_github_markdown
from minrl.analysis.publication.paper_table import describe_holm_correction
from minrl.analysis.publication.results import PublicationResults
from minrl.analysis.runs.tuning import describe_tuned_settings
from minrl.core.text_table import StyledText, TextTable

MAX_VISIBLE_NOTES = 5  # further ones are folded


def render_comparison_summary(results: PublicationResults) -> str:
    """The finding, the table, what readers must know about the runs, and the next step."""
    results = replace(results, details=True)
    comparisons, name_variant = results.comparisons, results.comparisons.runs.display_names.name_variant
    columns = results.columns
    columns = [*results.main, *(column for column in columns if not column.is_headline)]
    described = sorted(results.described, key=lambda column: column.role not in ("main", "side"))
    head = [f"minus {name_variant(results.against)}{comparisons.budget.at_equal}"]
    head += [f"{column.heading}, {column.unit}" if column.unit else column.heading for column in described]
    variants = dict.fromkeys([results.against, *results.variants])
    rows = [[name, *(column.cells[name].text or column.cells[name].mean for column in described)] for name in variants]
    if marks := summarize_row_issues(columns):
        head.append(RUN_ISSUES_HEADING)
        rows = [[*row, marks.get(row[0], "")] for row in rows]
    # At another budget than steps, the baseline has no level.
    rows = [[name_variant(variant), *cells] for variant, *cells in rows if any(cells)]
    main_columns = results.main or columns[:1]
    main = [ranked for column in main_columns for ranked in column.ranked]
    notes = [
        *results.warnings,
        *list_table_notes(columns),
        describe_equal_token_changes(comparisons, results.against),
        *results.selection_notes,
    ]
    legend = "Differences from the baseline"
    if comparisons.budget is XAxis.step:
        legend = "First row: the baseline's level. Below: differences from it"
    if any(difference.is_tested for difference in results.differences):
        legend += f", {PLUS_MINUS} half of the 95% interval. *: significant at 5%{describe_holm_correction(results)}"
    return render_summary_markdown(
        f"{comparisons.runs.sweep}: compared with {name_variant(results.against)}",
        build_brief(comparisons, results.terminal_columns, are_named=bool(results.metrics)).answer,
        render_summary_table(head, rows, f"l{'r' * len(described)}l"),
        notes,
        format_next_step_lines(comparisons, main),
        [f"{legend}.", *describe_test_methods(results.differences), describe_tuned_settings(comparisons.runs)],
    )


def render_summary_table(head: Sequence[str], rows: Sequence[Sequence[str]], align: str) -> str:
    first, *others = ([StyledText(escape_github_markdown(cell), "markdown") for cell in line] for line in (head, *rows))
    return TextTable(first, others, align).markdown()


def render_summary_markdown(
    title: str,
    finding: str,
    table: str,
    notes: Iterable[str | None],
    next_steps: Iterable[str | None],
    legend: Iterable[str | None],
) -> str:
    """Joins the parts of a summary. `table` is Markdown; the other parts are plain text and are escaped."""
    items = [f"- {escape_github_markdown(line)}" for line in dict.fromkeys(notes) if line]
    heading = f"### {escape_github_markdown(title)}".removesuffix("#")
    if title.endswith("#"):
        heading += r"\#"
    folded = ""
    if extra_notes := items[MAX_VISIBLE_NOTES:]:
        listing = "\n".join(extra_notes)
        folded = f"<details><summary>Further notes: {len(extra_notes)}</summary>\n\n{listing}\n\n</details>"
    blocks = [
        heading,
        escape_github_markdown(finding),
        table,
        "\n".join(items[:MAX_VISIBLE_NOTES]),
        folded,
        escape_github_markdown(" ".join(filter(None, next_steps))),
        f"<sub>{escape_github_markdown(' '.join(filter(None, legend)))}</sub>",
    ]
    return "\n\n".join(filter(None, blocks)) + "\n"
