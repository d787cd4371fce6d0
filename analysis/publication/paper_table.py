"""Builds the table of variants by benchmarks with its caption, as plain text for any format."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from math import isfinite
from string import ascii_lowercase
from typing import Any

from minrl.analysis.compare.baseline_table import LATE_NOTE, EndpointColumn, summarize_row_issues
from minrl.analysis.compare.best_value_notes import describe_untuned_variants, format_values_by_variant, name_axes
from minrl.analysis.compare.difference import PLUS_MINUS, TIMES
from minrl.analysis.compare.estimator import ComparisonMethod
from minrl.analysis.compare.notes import NO_TEST_NOTE_KINDS, ComparisonNote, NoteKind, exclude_note_kinds
from minrl.analysis.compare.ranking import FEW_RUNS_CAVEAT, SINGLE_RUN_CAVEAT, AdjustedDifference, are_single_runs
from minrl.analysis.compare.result_columns import name_with_weights
from minrl.analysis.compare.result_table import NOT_COMPARED, RATIO, ResultCell, describe_untested_columns
from minrl.analysis.compare.run_usage import join_with_conjunction, merge_endpoint_notes
from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN
from minrl.analysis.measures.budget import describe_budget
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.publication.headings import (
    describe_columns,
    format_column_heading,
    has_benchmark_columns,
    name_benchmark_columns,
)
from minrl.analysis.publication.results import (
    BASE_MODEL,
    PublicationResults,
    list_notes_without_advice,
)
from minrl.analysis.publication.settings_table import LR, LR_SCALE
from minrl.analysis.runs.replicates import has_base_model_per_seed, list_base_seeds
from minrl.analysis.statistics.means import MIN_UNITS
from minrl.config.base_evaluation import NO_BASE_EVALUATION
from minrl.records.display_names import UNTRAINED_VARIANT

DASH = "\N{EN DASH}"
TEST_NAMES = {ComparisonMethod.paired: "paired t test", ComparisonMethod.welch: "Welch's t test"}
_LEARNING_RATE = "learning rate"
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
        num_base_rows: How many of the first rows have a model before training.
        counted: The heading of `TableRow.count`: Seeds or Runs.
        headings: One for each cell of a row.
        footnotes: Texts by letter.
    """

    counted: str
    headings: Sequence[str]
    rows: Sequence[TableRow]
    caption: str
    footnotes: Mapping[str, str]
    num_base_rows: int = 0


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
    base_rows = _build_base_rows(results)
    rows = list(base_rows)
    for variant in results.variants:
        letter = footnotes.assign_letter(f"Runs: {status_notes[variant]}." if variant in status_notes else "")
        cells = [
            _lay_out_cell(column.cells[variant], tested.get((column.endpoint, variant)), footnotes)
            for column in results.described
        ]
        if variant == results.against and results.comparisons.budget is not XAxis.step:  # each pair has its own level
            cells = [TableCell(difference="baseline")] * len(cells)
        rows.append(TableRow(results.name_variant(variant), letter, _format_seed_count(results, variant), cells))
    runs = results.comparisons.runs
    count_heading = (
        "Runs"
        if runs.seedless_ids or (len(list_base_seeds(runs)) > 1 and not has_base_model_per_seed(runs))
        else "Seeds"
    )
    benchmarks = name_benchmark_columns(results)
    headings = [format_column_heading(results, column, benchmarks) for column in results.described]
    sentences = [*describe_columns(results, benchmarks), *_describe_cell_contents(results, rows)]
    if base_rows and any(NO_BASE_EVALUATION in column.notes for column in results.described):
        sentences.append(NO_BASE_EVALUATION)
    caption = " ".join([*sentences, *_describe_caveats(results)])
    by_letter = {letter: text for text, letter in footnotes.letters.items()}
    return PaperTable(count_heading, headings, rows, caption, by_letter, len(base_rows) + bool(results.untrained))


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


def _build_base_rows(results: PublicationResults) -> list[TableRow]:
    """The scores before training, unless a variant has them. Variants that start from other models get their own."""
    if results.untrained is not None:
        return []
    scores = {column.endpoint for column in results.columns if column.definition.survives_stop or column.is_headline}
    scores |= {column.endpoint for column in results.described if column.role in ("side", "evaluation")}
    scores |= results.benchmark_ids.keys()

    def read_levels(variant: str) -> tuple[str, ...]:
        return tuple(column.cells[variant].before if column.endpoint in scores else "" for column in results.described)

    notes = (note for difference in results.differences for note in difference.notes)
    others = {note.variants[0] for note in notes if note.kind is NoteKind.before_training}
    by_levels: dict[tuple[str, ...], list[str]] = {}
    for variant in results.variants:
        by_levels.setdefault(read_levels(variant if variant in others else results.against), []).append(variant)
    name = BASE_MODEL if UNTRAINED_VARIANT in results.variants else results.name_variant(UNTRAINED_VARIANT)
    return [
        TableRow(
            name if len(by_levels) == 1 else f"{name} of {results.join_variants(variants)}",
            marks="",
            count="",
            cells=[TableCell(level.removesuffix("%")) for level in levels],
        )
        for levels, variants in by_levels.items()
        if any(levels)
    ]


def _describe_cell_contents(results: PublicationResults, rows: Sequence[TableRow]) -> Iterator[str]:
    """Explains what the cells have, and nothing else."""
    cells = [cell for row in rows for cell in row.cells]
    tests = [
        name
        for method, name in TEST_NAMES.items()
        if any(difference.is_tested and difference.method is method for difference in results.differences)
    ]
    level = "mean over runs (standard deviation)" if any(cell.spread for cell in cells) else "value"
    first = f"the {level}, and " if any(cell.level for cell in cells) else ""
    interval = (
        f" {PLUS_MINUS} half of its pointwise 95% confidence interval ({join_with_conjunction(tests, 'or')})"
        if tests
        else ""
    )
    yield f"Cells show {first}the difference from {results.name_variant(results.against)}{interval}."
    if tests:
        if any(cell.marks == "*" for cell in cells):
            yield f"*: significant at 5%{describe_holm_correction(results)}."
        else:
            is_corrected = any(ranked.num_tests > 1 for column in results.columns for ranked in column.ranked)
            yield f"No difference is significant at 5%{describe_holm_correction(results) if is_corrected else ''}."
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
    sizes = {max(ranked.num_tests for ranked in column.ranked) for column in separate}
    noun = "endpoint" if results.details or results.metrics or not results.evaluations else "benchmark"
    if joint:
        size = max(ranked.num_tests for column in joint for ranked in column.ranked)
        others = f", and separately for each other {'endpoint' if results.details else 'score'}" if separate else ""
        if not has_benchmark_columns(results):
            scope = f"in {join_with_conjunction(name_with_weights(column.definition) for column in joint)}"
        elif all(column.endpoint != BENCHMARK_MEAN for column in joint):
            scope = f"on {'the main' if results.evaluations else 'the'} benchmarks"
            others = f", and separately for their mean{' and each other score' if len(separate) > 1 else ''}"
        elif any(column.endpoint == BENCHMARK_MEAN for column in results.described):
            scope = f"on {'the main' if results.evaluations else 'the'} benchmarks and their mean"
        else:  # readers would take "their mean" for the column of the main result
            names = map(results.name_benchmark, results.benchmark_ids.values())
            scope = f"on {', '.join(names)} and their unweighted mean"
            others = f", and separately for the main result{' and each other score' if len(separate) > 1 else ''}"
        return f" after Holm's correction for all {size} comparisons {scope}{_describe_untested(joint)}{others}"
    several = len(separate) > 1
    if max(sizes) < 2:
        return f", without correction for the number of {noun}s" if several else ""
    count = f"{max(sizes)} " if len(sizes) == 1 else ""
    text = f" after Holm's correction for the {count}comparisons"
    return f"{text}, separately for each {noun}" if several else text + _describe_untested(separate)


def _describe_untested(family: Sequence[EndpointColumn]) -> str:
    """A comparison counts in the correction even if it gets no test."""
    differences = [ranked.difference for column in family for ranked in column.ranked]
    count = sum(1 for difference in differences if difference.n and not difference.is_tested)
    return f" (including {count} without a test)" if count else ""


def _describe_caveats(results: PublicationResults) -> Iterator[str]:
    """What readers must know about the measures and the runs."""
    comparisons, differences = results.comparisons, results.differences
    if comparisons.budget is not XAxis.step:
        yield describe_budget(comparisons.budget)
    elif any(difference.definition.is_late for difference in differences):
        yield LATE_NOTE
    if results.untrained is not None and (name := results.name_variant(results.untrained)) != BASE_MODEL:
        yield f"The row {name} is the untrained model."
    yield from _describe_best_values(results)
    yield from results.selection_notes
    yield from (f"{evaluation.note}." for evaluation in results.evaluations if evaluation.note)
    if len(comparisons.looks.sizes) > 1:
        yield "Intervals and tests are corrected for planned interim analyses."
    paired = [difference for difference in differences if difference.n and difference.method is ComparisonMethod.paired]
    if not all(run.used for difference in paired for run in difference.accounts):
        yield "Paired differences use only the seeds that both variants have."
    if any(run.collapse and run.used for difference in differences for run in difference.accounts):
        yield "Collapsed runs are included."
    notes = (note for difference in differences for note in list_notes_without_advice(difference))
    notes = (note for note in notes if not _is_about_search(results, note))
    by_label = merge_endpoint_notes({"": exclude_note_kinds(notes, *NO_TEST_NOTE_KINDS)})  # those are in the footnotes
    yield from (f"{note.capitalized}." for note in by_label)


def _is_about_search(results: PublicationResults, note: ComparisonNote) -> bool:
    """The methods have these notes, and `_describe_best_values` sums them up. A baseline file's own note stays."""
    best, stored = results.comparisons.choices, results.comparisons.runs.declared.luck
    is_choice = note.kind is NoteKind.best_values and not set(note.variants) <= stored.keys()
    return is_choice and best is not None and bool(best.axes)


def _describe_best_values(results: PublicationResults) -> Iterator[str]:
    best, names = results.comparisons.choices, results.comparisons.runs.display_names
    if best is None or not best.axes:
        return
    values = {name: best.by_variant[name].values for name in results.variants if name in best.by_variant}
    axes = best.axes
    if LR not in axes and (rates := _compute_learning_rates(results, values)):
        axes = tuple(_LEARNING_RATE if axis == LR_SCALE else axis for axis in axes)
        for variant, rate in rates.items():
            own = values[variant].items()
            values[variant] = dict((_LEARNING_RATE, rate) if axis == LR_SCALE else (axis, value) for axis, value in own)
    chosen = format_values_by_variant(values, axes, names)
    yield f"Results are at the best {name_axes(axes)} ({chosen}), and differences are corrected for this choice."
    trained = [variant for variant in results.variants if variant != results.untrained]
    if untuned := describe_untuned_variants(best, trained, names):
        yield f"{untuned}."


def _compute_learning_rates(results: PublicationResults, values: Mapping[str, Mapping[str, Any]]) -> dict[str, float]:
    """The learning rate of each variant that has a best scale. Empty unless each of them has one `optim.lr`."""
    runs, rates = results.comparisons.runs, {}
    for variant in (name for name, own in values.items() if LR_SCALE in own):
        unscaled = set(runs.runs[runs.runs["variant"] == variant].get(LR, ()))
        if not runs.has_standard_settings or len(unscaled) != 1:
            return {}
        rates[variant] = float(f"{unscaled.pop() * values[variant][LR_SCALE]:.3g}")
    return rates
