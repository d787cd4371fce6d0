"""Builds the table of variants by benchmarks or endpoints with its caption, as plain text for any format."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from decimal import Decimal
from math import isfinite
from string import ascii_lowercase

from minrl.analysis.compare.baseline_table import LATE_NOTE, EndpointColumn, summarize_row_issues
from minrl.analysis.compare.difference import PLUS_MINUS
from minrl.analysis.compare.estimator import ComparisonMethod
from minrl.analysis.compare.notes import NO_TEST_NOTE_KINDS, RUN_NOTE_KINDS, exclude_note_kinds
from minrl.analysis.compare.ranking import FEW_RUNS_CAVEAT, SINGLE_RUN_CAVEAT, AdjustedDifference, are_single_runs
from minrl.analysis.compare.run_usage import join_with_conjunction
from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN
from minrl.analysis.measures.budget import describe_budget
from minrl.analysis.measures.endpoints import ENDPOINTS, LATE, SHARE, Endpoint
from minrl.analysis.measures.headlines import classify_metric, is_accuracy
from minrl.analysis.measures.number_format import LARGE_SCALE, format_metric_value
from minrl.analysis.measures.outcomes import is_averaged_weights_key
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.publication.results import PublicationResults, format_as_sentence
from minrl.analysis.runs import find_seedless_run_ids
from minrl.analysis.runs.replicates import has_base_model_per_seed, list_base_seeds
from minrl.analysis.statistics.means import MIN_UNITS

DASH = "\N{EN DASH}"
TEST_NAMES = {ComparisonMethod.paired: "paired t test", ComparisonMethod.welch: "Welch's t test"}
_REPEATS_FOOTNOTE = "No test: 95% of repeated runs would differ by less than this."
_PROBLEMS_FOOTNOTE = "No test: 95% interval over problems, for these two models only."


@dataclass(frozen=True)
class TableCell:
    """One variant at one endpoint. What is not known is "".

    spread: the standard deviation. half: half of the interval. marks: a star, and the letters of footnotes.
    """

    level: str = ""
    spread: str = ""
    difference: str = ""
    half: str = ""
    marks: str = ""


@dataclass(frozen=True)
class TableRow:
    """One variant's row. `marks` is the letter of a footnote, and `count` the number of seeds."""

    name: str
    marks: str
    count: str
    cells: Sequence[TableCell]


@dataclass(frozen=True)
class PaperTable:
    """A results table with its caption, as plain text.

    Attributes:
        counted: The heading of `TableRow.count`: Seeds or Runs.
        headings: One for each cell of a row.
        footnotes: Texts by letter.
    """

    counted: str
    headings: Sequence[str]
    rows: Sequence[TableRow]
    caption: str
    footnotes: Mapping[str, str]


@dataclass(frozen=True)
class _NumberFormatter:
    """How a column writes numbers. decimals: None for those of `format_metric_value`. is_share: it is written in
    percent.
    """

    scale: float
    decimals: int | None
    is_share: bool

    def __call__(self, value: float, sign: str = "") -> str:
        if not isfinite(value):
            return ""
        if self.decimals is None:
            return format_metric_value(value, self.scale, 3, sign)
        exponent = 2 if self.is_share else 0
        return f"{Decimal(value).scaleb(exponent):{sign}.{self.decimals}f}"  # it rounds as the share does


@dataclass
class _FootnoteLetters:
    """Gives equal texts the same letter."""

    letters: dict[str, str] = field(default_factory=dict)

    def assign_letter(self, text: str) -> str:
        rounds, index = divmod(len(self.letters), len(ascii_lowercase))
        return self.letters.setdefault(text, ascii_lowercase[index] * (rounds + 1)) if text else ""


def build_paper_table(results: PublicationResults) -> PaperTable:
    """Builds the table and its caption. Raises `ConfigError` if no variant can be compared with the baseline."""
    columns = results.columns
    footnotes = _FootnoteLetters()
    formatters = _choose_number_formats(results)
    status_notes = summarize_row_issues(columns)
    rows = []
    for variant, name in results.names.items():
        letter = footnotes.assign_letter(f"Runs: {status_notes[variant]}." if variant in status_notes else "")
        cells = [
            _build_table_cell(results, variant, column, formatter, footnotes)
            for column, formatter in zip(columns, formatters, strict=True)
        ]
        rows.append(TableRow(name, letter, _format_seed_count(results, variant), cells))
    runs = results.comparisons.runs
    count_heading = (
        "Runs"
        if find_seedless_run_ids(runs) or (len(list_base_seeds(runs)) > 1 and not has_base_model_per_seed(runs))
        else "Seeds"
    )
    headings = [
        _format_column_heading(results, column, formatter)
        for column, formatter in zip(columns, formatters, strict=True)
    ]
    caption = " ".join(
        [_format_table_title(results, formatters), *_describe_cell_contents(results, rows), *_describe_caveats(results)]
    )
    return PaperTable(
        count_heading, headings, rows, caption, {letter: text for text, letter in footnotes.letters.items()}
    )


def _choose_number_formats(results: PublicationResults) -> list[_NumberFormatter]:
    """Scores are in percent with one decimal, or with two if an interval would otherwise look like none."""
    formats = []
    for column in results.columns:
        first = column.ranked[0].difference
        key = results.comparisons.get_endpoint_definition(column.endpoint).key
        largest = max((abs(value) for name in results.names for value in results.values(name, column)), default=0.0)
        is_share = first.unit == SHARE and largest <= 1
        is_score = column.endpoint in (BENCHMARK_MEAN, *results.benchmark_names) or is_accuracy(classify_metric(key))
        is_percent = is_share or (is_score and LARGE_SCALE <= first.scale <= 100)
        factor = 100 if is_share else 1
        half_widths = [ranked.difference.half_width * factor for ranked in column.ranked]
        formats.append((first.scale, is_percent, is_share, is_percent and any(0 < half < 0.1 for half in half_widths)))
    decimals = 2 if any(is_narrow for *_, is_narrow in formats) else 1
    return [
        _NumberFormatter(scale, decimals if is_percent else None, is_share)
        for scale, is_percent, is_share, _ in formats
    ]


def _find_variant_result(column: EndpointColumn, variant: str) -> AdjustedDifference | None:
    return next((entry for entry in column.ranked if entry.difference.of == variant), None)


def _build_table_cell(
    results: PublicationResults,
    variant: str,
    column: EndpointColumn,
    format_number: _NumberFormatter,
    footnotes: _FootnoteLetters,
) -> TableCell:
    mean = format_number(results.comparisons.variant_mean(variant, column.endpoint, results.against))
    sd = format_number(float(results.values(variant, column).std())) if mean else ""
    ranked = _find_variant_result(column, variant)
    if ranked is None and results.comparisons.budget is not XAxis.step:  # each pair of runs has its own level
        return TableCell(difference="baseline")
    if ranked is None or not ranked.difference.n:
        return TableCell(mean, sd)
    difference = ranked.difference
    mark = "*" if ranked.is_clear else footnotes.assign_letter(_choose_footnote_text(ranked))
    return TableCell(mean, sd, format_number(difference.effect, "+"), format_number(difference.half_width), mark)


def _choose_footnote_text(ranked: AdjustedDifference) -> str:
    difference = ranked.difference
    if ranked.is_in_doubt:
        return f"Not significant, because the difference depends on {difference.doubt}."
    if difference.untested is not None:
        return f"No test: {difference.failure.reason if difference.failure else difference.untested}."
    if difference.over_problems:
        return _PROBLEMS_FOOTNOTE
    if isfinite(difference.repeat_range):
        return _REPEATS_FOOTNOTE
    return ""


def _format_seed_count(results: PublicationResults, variant: str) -> str:
    """The number of seeds with a value, or its range over the columns that have any."""
    if results.comparisons.budget is XAxis.step:
        counts = {len(results.values(variant, column)) for column in results.columns}
    else:
        counts = set()
        for difference in results.differences:
            if difference.of == variant:
                counts.add(difference.counts[0])
            elif difference.against == variant:
                counts.add(difference.counts[1])
    low, high = min(counts - {0}, default=0), max(counts)
    return str(low) if low == high else f"{low}{DASH}{high}"


def _get_endpoint_description(column: EndpointColumn) -> str:
    endpoint = _get_endpoint(column)
    # A paper must name the averaging.
    return endpoint.words if is_averaged_weights_key(endpoint.key) else endpoint.label


def _get_endpoint(column: EndpointColumn) -> Endpoint:
    return column.ranked[0].difference.definition


def _has_benchmarks(results: PublicationResults) -> bool:
    return bool(results.benchmark_names) and set(results.benchmark_names) <= {
        column.endpoint for column in results.columns
    }


def _format_column_heading(results: PublicationResults, column: EndpointColumn, formatter: _NumberFormatter) -> str:
    if _has_benchmarks(results) and column.endpoint in (BENCHMARK_MEAN, *results.benchmark_names):
        return results.benchmark_names.get(column.endpoint, "Mean")
    unit = column.ranked[0].difference.unit
    if formatter.is_share:
        unit = "%"
    elif unit == SHARE:
        unit = ""
    description = _get_endpoint_description(column)  # the name of a logged metric stays as it is
    is_described = _get_endpoint(column).when or _get_endpoint(column) in ENDPOINTS.values()
    if is_described:
        description = description[0].upper() + description[1:]
    return f"{description} ({unit})" if unit else description


def _format_table_title(results: PublicationResults, formatters: Sequence[_NumberFormatter]) -> str:
    compared = f"compared with {results.names[results.against]}{results.comparisons.budget.at_equal}"
    if not _has_benchmarks(results):
        return f"Variants {compared}."
    pairs = [
        pair for pair in zip(results.columns, formatters, strict=True) if pair[0].endpoint in results.benchmark_names
    ]
    shares = [results.benchmark_names[column.endpoint] for column, formatter in pairs if formatter.is_share]
    if len(shares) == len(pairs):
        unit = " in percent"
    elif shares:
        unit = f" ({join_with_conjunction(shares)} in percent)"
    else:
        unit = ""
    first = _get_endpoint(pairs[0][0])
    description = first.with_description(
        first.when, "scores of averaged weights" if is_averaged_weights_key(first.key) else "scores"
    ).words
    title = format_as_sentence(f"{description} on {len(pairs)} benchmarks{unit}, {compared}")
    if any(column.endpoint == BENCHMARK_MEAN for column in results.columns):
        title += " The mean gives each benchmark the same weight."
    return title


def _describe_cell_contents(results: PublicationResults, rows: Sequence[TableRow]) -> Iterator[str]:
    """Explains what the cells have, and nothing else."""
    cells = [cell for row in rows for cell in row.cells]
    tests = [
        name
        for method, name in TEST_NAMES.items()
        if any(difference.is_tested and difference.method is method for difference in results.differences)
    ]
    level = "mean over runs (standard deviation)" if any(cell.spread for cell in cells) else "value"
    first = f"its {level}, followed by " if any(cell.level for cell in cells) else ""
    interval = (
        f", {PLUS_MINUS} half of the pointwise 95% confidence interval ({join_with_conjunction(tests, 'or')})"
        if tests
        else ""
    )
    yield f"Each variant has {first}its difference from {results.names[results.against]}{interval}."
    if tests:
        yield f"*: significant at 5%{describe_holm_correction(results)}."
        if any(difference.n and difference.method is ComparisonMethod.numbers for difference in results.differences):
            yield f"A test needs {MIN_UNITS} runs on each side."
    elif all(difference.untested is None for difference in results.differences if difference.n):
        all_ranked = [ranked for column in results.columns for ranked in column.ranked]
        reason = SINGLE_RUN_CAVEAT if are_single_runs(all_ranked) else FEW_RUNS_CAVEAT
        yield f"{reason}."
    if any(not cell.level and not cell.difference for cell in cells):
        yield f"{DASH}: no value."


def describe_holm_correction(results: PublicationResults) -> str:
    """Returns the phrase that follows the significance level, such as `` after Holm's correction for ...``."""
    joint = [column for column in results.columns if column.family > 1]
    separate = [column for column in results.columns if column.family == 1]
    sizes = {sum(1 for ranked in column.ranked if ranked.difference.n) for column in separate}
    if joint:
        size = sum(1 for column in joint for ranked in column.ranked if ranked.difference.n)
        scope = (
            "on the benchmarks and their mean"
            if _has_benchmarks(results)
            else f"in {join_with_conjunction(map(_get_endpoint_description, joint))}"
        )
        others = ", and separately for each other endpoint" if separate else ""
        return f" after Holm's correction for all {size} comparisons {scope}{others}"
    several = len(separate) > 1
    if max(sizes) < 2:
        return ", without correction for the number of endpoints" if several else ""
    count = f"{max(sizes)} " if len(sizes) == 1 else ""
    text = f" after Holm's correction for the {count}comparisons"
    if several:
        text += ", separately for each endpoint"
    return text


def _describe_caveats(results: PublicationResults) -> Iterator[str]:
    """What readers must know about the measures and the runs."""
    comparisons, differences = results.comparisons, results.differences
    if comparisons.budget is not XAxis.step:
        yield describe_budget(comparisons.budget)
    elif any(difference.definition.when == LATE for difference in differences):
        yield LATE_NOTE
    if results.untrained is not None:
        yield f"The row {results.names[results.untrained]} is the untrained model."
    yield from results.selection_notes
    if len(comparisons.looks.sizes) > 1:
        yield "Intervals and tests are corrected for planned interim analyses."
    paired = [difference for difference in differences if difference.n and difference.method is ComparisonMethod.paired]
    if not all(run.used for difference in paired for run in difference.accounts):
        yield "Paired differences use only the seeds that both variants have."
    if any(run.collapse and run.used for difference in differences for run in difference.accounts):
        yield "Collapsed runs are included."
    notes = (note for difference in differences for note in difference.notes)
    for note in exclude_note_kinds(notes, *RUN_NOTE_KINDS, *NO_TEST_NOTE_KINDS):  # those are in the footnotes
        yield f"{note.capitalized}."
