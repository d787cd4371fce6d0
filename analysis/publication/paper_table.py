"""Builds the table of variants by benchmarks or endpoints with its caption, as plain text for any format."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from math import isfinite
from string import ascii_lowercase

from minrl.analysis.compare.baseline_table import LATE_NOTE, summarize_row_issues
from minrl.analysis.compare.difference import PLUS_MINUS, TIMES
from minrl.analysis.compare.estimator import ComparisonMethod
from minrl.analysis.compare.notes import NO_TEST_NOTE_KINDS, RUN_NOTE_KINDS, exclude_note_kinds
from minrl.analysis.compare.ranking import FEW_RUNS_CAVEAT, SINGLE_RUN_CAVEAT, AdjustedDifference, are_single_runs
from minrl.analysis.compare.result_columns import name_with_weights
from minrl.analysis.compare.result_table import NOT_COMPARED, RATIO, ResultCell, ResultColumn, describe_untested_columns
from minrl.analysis.compare.run_usage import join_with_conjunction
from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN
from minrl.analysis.measures.budget import describe_budget
from minrl.analysis.measures.outcomes import is_averaged_weights_key
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.publication.results import PublicationResults, format_as_sentence
from minrl.analysis.runs.replicates import has_base_model_per_seed, list_base_seeds
from minrl.analysis.statistics.means import MIN_UNITS

DASH = "\N{EN DASH}"
TEST_NAMES = {ComparisonMethod.paired: "paired t test", ComparisonMethod.welch: "Welch's t test"}
_REPEATS_FOOTNOTE = "No test: 95% of repeated runs would differ by less than this."
_PROBLEMS_FOOTNOTE = "No test: 95% interval over problems, for these two models only."


@dataclass(frozen=True)
class TableCell:
    """One variant at one endpoint. What is not known is "".

    spread: the standard deviation. interval: as in `ResultCell`. marks: a star, and the letters of footnotes.
    """

    level: str = ""
    spread: str = ""
    difference: str = ""
    interval: str = ""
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


@dataclass
class _FootnoteLetters:
    """Gives equal texts the same letter."""

    letters: dict[str, str] = field(default_factory=dict)

    def assign_letter(self, text: str) -> str:
        rounds, index = divmod(len(self.letters), len(ascii_lowercase))
        return self.letters.setdefault(text, ascii_lowercase[index] * (rounds + 1)) if text else ""


def build_paper_table(results: PublicationResults) -> PaperTable:
    """Builds the table and its caption. Raises `ConfigError` if no variant can be compared with the baseline."""
    footnotes = _FootnoteLetters()
    status_notes = summarize_row_issues(results.columns)
    tested = {(column.endpoint, entry.difference.of): entry for column in results.columns for entry in column.ranked}
    rows = []
    for variant in results.variants:
        letter = footnotes.assign_letter(f"Runs: {status_notes[variant]}." if variant in status_notes else "")
        cells = [
            _lay_out_cell(column.cells[variant], tested.get((column.endpoint, variant)), footnotes)
            for column in results.described
        ]
        if variant == results.against and results.comparisons.budget is not XAxis.step:  # each pair has its own level
            cells = [TableCell(difference="baseline")] * len(cells)
        rows.append(TableRow(variant, letter, _format_seed_count(results, variant), cells))
    runs = results.comparisons.runs
    count_heading = (
        "Runs"
        if runs.seedless_ids or (len(list_base_seeds(runs)) > 1 and not has_base_model_per_seed(runs))
        else "Seeds"
    )
    headings = [_format_column_heading(results, column) for column in results.described]
    caption = " ".join(
        [_format_table_title(results), *_describe_cell_contents(results, rows), *_describe_caveats(results)]
    )
    return PaperTable(
        count_heading, headings, rows, caption, {letter: text for text, letter in footnotes.letters.items()}
    )


def _lay_out_cell(cell: ResultCell, ranked: AdjustedDifference | None, footnotes: _FootnoteLetters) -> TableCell:
    """The heading has the unit, and a footnote explains an interval that is not that of a test."""
    marks = "*" if cell.is_significant else ""
    if ranked is not None and ranked.difference.n and not marks:
        marks = footnotes.assign_letter(_choose_footnote_text(ranked))
    effect = "" if cell.effect == NOT_COMPARED else cell.effect
    interval = cell.interval or (cell.noise.partition(" ")[2] if ranked else "")
    return TableCell(cell.mean.removesuffix("%"), cell.spread, effect, interval, marks)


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
        counts = {column.cells[variant].count for column in results.described}
    else:
        counts = set()
        for difference in results.differences:
            if difference.of == variant:
                counts.add(difference.counts[0])
            elif difference.against == variant:
                counts.add(difference.counts[1])
    low, high = min(counts - {0}, default=0), max(counts)
    return str(low) if low == high else f"{low}{DASH}{high}"


def _has_benchmarks(results: PublicationResults) -> bool:
    return bool(results.benchmark_names) and set(results.benchmark_names) <= {
        column.endpoint for column in results.columns
    }


def _format_column_heading(results: PublicationResults, column: ResultColumn) -> str:
    if _has_benchmarks(results) and column.endpoint in (BENCHMARK_MEAN, *results.benchmark_names):
        return results.benchmark_names.get(column.endpoint, "Mean")
    definition = results.comparisons.endpoints.define(column.endpoint)
    name = column.heading if column.role in ("side", "evaluation") else column.name
    is_users_name = column.role == "evaluation" or name.startswith(definition.key)
    heading = name if is_users_name else name[0].upper() + name[1:]
    return f"{heading} ({column.mean_unit})" if column.mean_unit else heading


def _format_table_title(results: PublicationResults) -> str:
    compared = f"compared with {results.against}{results.comparisons.budget.at_equal}"
    if not _has_benchmarks(results):
        return f"Variants {compared}."
    benchmarks = [column for column in results.described if column.endpoint in results.benchmark_names]
    shares = [results.benchmark_names[column.endpoint] for column in benchmarks if column.mean_unit == "%"]
    if len(shares) == len(benchmarks):
        unit = " in percent"
    elif shares:
        unit = f" ({join_with_conjunction(shares)} in percent)"
    else:
        unit = ""
    first = results.comparisons.endpoints.define(benchmarks[0].endpoint)
    description = first.with_description(
        first.when, "scores of averaged weights" if is_averaged_weights_key(first.key) else "scores"
    ).words
    title = format_as_sentence(f"{description} on {len(benchmarks)} benchmarks{unit}, {compared}")
    if any(column.endpoint == BENCHMARK_MEAN for column in results.described):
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
    yield f"Each variant has {first}its difference from {results.against}{interval}."
    if tests:
        yield f"*: significant at 5%{describe_holm_correction(results)}."
        if any(difference.n and difference.method is ComparisonMethod.numbers for difference in results.differences):
            yield f"A test needs {MIN_UNITS} runs on each side."
    elif all(difference.untested is None for difference in results.differences if difference.n):
        all_ranked = [ranked for column in results.columns for ranked in column.ranked]
        reason = SINGLE_RUN_CAVEAT if are_single_runs(all_ranked) else FEW_RUNS_CAVEAT
        yield f"{reason}."
    if any(column.unit == RATIO for column in results.described):
        ends = ", with its 95% interval" if tests else ""
        yield f"{TIMES}: a ratio of geometric means instead of a difference{ends}."
    if untested := describe_untested_columns(results.described):
        yield untested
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
            else f"in {join_with_conjunction(name_with_weights(column.definition) for column in joint)}"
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
    elif any(difference.definition.is_late for difference in differences):
        yield LATE_NOTE
    if results.untrained is not None:
        yield f"The row {results.untrained} is the untrained model."
    yield from results.selection_notes
    yield from (f"{evaluation.note}." for evaluation in results.evaluations if evaluation.note)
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
