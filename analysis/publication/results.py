"""Selects the columns and rows that the table, the methods and the summary of a comparison share."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property

from minrl.analysis.compare.baseline_table import EndpointColumn, compare_named_evaluations, compare_with_baseline
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.difference import PairedDifference
from minrl.analysis.compare.notes import RUN_NOTE_KINDS, ComparisonNote, NoteKind, exclude_note_kinds
from minrl.analysis.compare.ranking import rank_variants_by_endpoint
from minrl.analysis.compare.result_columns import (
    describe_compared_column,
    describe_side_columns,
    name_evaluation_column,
)
from minrl.analysis.compare.result_table import ResultColumn
from minrl.analysis.compare.run_usage import join_with_conjunction
from minrl.analysis.measures.benchmark_parts import are_parts_of_one_benchmark
from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN, find_untrained_variant
from minrl.analysis.measures.named_evaluations import EvaluationColumn
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs.frames import format_setting_value
from minrl.analysis.runs.slices import find_averaged_axes
from minrl.analysis.runs.untrained import UNTRAINED_VARIANT, has_untrained

BASE_MODEL = "Base model"
PUBLISHED_SPELLINGS = {
    "aime24": "AIME 2024",
    "amc23": "AMC 2023",
    "asdiv": "ASDiv",
    "college_math": "CollegeMath",
    "gsm8k": "GSM8K",
    "math": "MATH",
    "math500": "MATH-500",
    "mawps": "MAWPS",
    "minerva_math": "Minerva Math",
    "olympiad_bench": "OlympiadBench",
    "svamp": "SVAMP",
}


@dataclass(frozen=True)
class PublicationResults:
    """Every variant minus the baseline `against`.

    metrics: those that the user has named. warnings: about the sources. seeds: those that the user has selected.
    accepts_differences: whether runs may differ in more than their variants.
    details: tables also have the parts of a benchmark, and measures such as pass@k and entropy.
    """

    comparisons: Comparisons
    against: str
    metrics: Sequence[str] = ()
    warnings: Sequence[str] = ()
    seeds: str | None = None
    accepts_differences: bool = False
    details: bool = False

    @cached_property
    def terminal_columns(self) -> list[EndpointColumn]:
        """The columns of `minrl compare`. Raises `ConfigError` if no variant can be compared."""
        return compare_with_baseline(self.comparisons, self.against, self.metrics)

    @cached_property
    def evaluations(self) -> dict[EvaluationColumn, EndpointColumn]:
        """The named evaluations, unless the user has chosen the columns."""
        return {} if self.metrics else compare_named_evaluations(self.comparisons, self.terminal_columns[0])

    @cached_property
    def columns(self) -> list[EndpointColumn]:
        """All that is tested: `_list_planned_columns`, and the named evaluations."""
        planned = self._list_planned_columns()
        if not (self.details or self.metrics) and any(column.is_headline for column in planned):
            benchmarks = (*self.benchmark_ids, BENCHMARK_MEAN)
            planned = [column for column in planned if column.is_headline or column.endpoint in benchmarks]
        return list({column.endpoint: column for column in (*planned, *self.evaluations.values())}.values())

    @cached_property
    def described(self) -> list[ResultColumn]:
        """The columns that tables show. The main result is the only mean over benchmarks."""
        evaluations = {evaluation.endpoint: evaluation for evaluation in self.evaluations}
        described = []
        for column in self.columns:
            if column.endpoint == BENCHMARK_MEAN and self.main and not (column.is_headline or self.metrics):
                continue
            shown = describe_compared_column(self.comparisons, column, "main" if column.is_headline else "other")
            evaluation = evaluations.get(column.endpoint)
            described.append(name_evaluation_column(shown, evaluation) if evaluation else shown)
            if self.main and column is self.main[0] and self.details and not self.metrics:
                differences = [result.difference for result in column.ranked]
                described += describe_side_columns(self.comparisons, shown, column.definition, differences)
        return described

    def _list_planned_columns(self) -> list[EndpointColumn]:
        """The benchmarks, their mean and the main result if there are benchmarks, or else `terminal_columns`."""
        comparisons = self.comparisons
        names = [*comparisons.endpoints.benchmarks.values(), BENCHMARK_MEAN]
        printed = {column.endpoint: column for column in self.terminal_columns}
        if self.metrics or not self.benchmark_ids:
            return self.terminal_columns
        if set(names) <= set(printed):
            return [printed[name] for name in names]
        if comparisons.budget is not XAxis.step:
            return self.terminal_columns
        benchmark_columns = [
            EndpointColumn(name, comparisons.variant_mean(self.against, name, self.against), ranked)
            for name, ranked in rank_variants_by_endpoint(comparisons, self.against, names).items()
        ]
        return benchmark_columns + [column for column in self.terminal_columns if column.is_headline]

    @property
    def main(self) -> list[EndpointColumn]:
        """The columns of the main result; empty if no metric is known to be one."""
        return [column for column in self.columns if column.is_headline]

    @property
    def differences(self) -> list[PairedDifference]:
        return [entry.difference for column in self.columns for entry in column.ranked]

    @cached_property
    def untrained(self) -> str | None:
        """The variant that is the model before training."""
        runs = self.comparisons.runs
        return find_untrained_variant(runs) or (
            UNTRAINED_VARIANT if UNTRAINED_VARIANT in self.comparisons.variants and has_untrained(runs) else None
        )

    @cached_property
    def variants(self) -> list[str]:
        """The untrained model is first, then the baseline, then the best."""
        ranked = [entry.difference.of for entry in self.terminal_columns[0].ranked]
        return list(dict.fromkeys(name for name in (self.untrained, self.against, *ranked) if name is not None))

    @cached_property
    def benchmark_ids(self) -> dict[str, str]:
        """The benchmarks of the planned evaluation, by their endpoints. Empty unless there are several.

        The parts of a benchmark count only if the user asks for details or names the columns.
        """
        if self.has_parts and not (self.details or self.metrics):
            return {}
        return {key: name for name, key in self.comparisons.endpoints.benchmarks.items()}

    @cached_property
    def has_parts(self) -> bool:
        """Whether the held-out sets only divide one benchmark, whose score over all problems is the main result."""
        return are_parts_of_one_benchmark(self.comparisons.runs, self.comparisons.endpoints.benchmarks)

    def name_variant(self, variant: str) -> str:
        """Its display name. The model before training has one by default."""
        names = self.comparisons.runs.display_names
        is_base = variant == UNTRAINED_VARIANT and (variant == self.untrained or variant not in self.variants)
        return names.variants.get(variant, BASE_MODEL) if is_base else names.name_variant(variant)

    def join_variants(self, variants: Iterable[object]) -> str:
        """``A, B and C``, in the order of the table."""
        wanted = set(variants)
        return join_with_conjunction(self.name_variant(variant) for variant in self.variants if variant in wanted)

    def name_benchmark(self, label: str) -> str:
        """Its display name, or else its usual spelling. Other tools' files may have any names, which stay."""
        runs = self.comparisons.runs
        if (name := runs.display_names.name_benchmark(label)) != label or not runs.are_trials:
            return name
        return ", ".join(map(spell_benchmark, label.split("/")))

    @property
    def selection_notes(self) -> list[str]:
        """Sentences on the runs that the user has selected, and on the settings that differences are averaged over."""
        runs = self.comparisons.runs
        conditions = [f"{key} = {format_setting_value(value)}" for key, value in runs.held.items()]
        if self.seeds:
            conditions.append(f"seeds {self.seeds}")
        axes = [
            f"{axis} = {', '.join(map(format_setting_value, values))}"
            for axis, values in find_averaged_axes(runs).items()
        ]
        sentences = []
        if conditions:
            sentences.append(f"Only runs with {' and '.join(conditions)} are used.")
        if axes:
            sentences.append(f"Results are means over {'; '.join(axes)}.")
        return sentences


def list_notes_without_advice(difference: PairedDifference) -> Iterator[ComparisonNote]:
    """The notes that are not about single runs. A paper has the reason for a missing test, but not its remedy.

    It has the tried values, but not the advice to try further ones.
    """
    for note in exclude_note_kinds(difference.notes, *RUN_NOTE_KINDS, NoteKind.edge):
        if note.kind is NoteKind.not_tested and difference.failure:
            yield ComparisonNote(note.kind, note.variants, difference.failure.reason, note.label)
        else:
            yield ComparisonNote(note.kind, note.variants, note.fact, note.label)


def spell_benchmark(name: str) -> str:
    """``MATH-500`` for ``math500``, and ``Out of reach`` for ``out_of_reach``. A name with capitals stays."""
    words = name.replace("_", " ")
    return PUBLISHED_SPELLINGS.get(name) or (words.capitalize() if words.islower() else words)


def format_as_sentence(text: str) -> str:
    """Capitalizes the first letter, and ends the text with a full stop."""
    return f"{text[:1].upper()}{text[1:].removesuffix('.')}."
