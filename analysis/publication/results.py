"""Selects the columns and rows that the table, the methods and the summary of a comparison share."""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property

from minrl.analysis.compare.baseline_table import EndpointColumn, compare_named_evaluations, compare_with_baseline
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.difference import PairedDifference
from minrl.analysis.compare.ranking import rank_variants_by_endpoint
from minrl.analysis.compare.result_columns import (
    describe_compared_column,
    describe_side_columns,
    name_evaluation_column,
)
from minrl.analysis.compare.result_table import ResultColumn
from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN, find_untrained_variant
from minrl.analysis.measures.named_evaluations import EvaluationColumn
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs.frames import format_setting_value
from minrl.analysis.runs.slices import find_averaged_axes
from minrl.analysis.runs.untrained import UNTRAINED_VARIANT, has_untrained


@dataclass(frozen=True)
class PublicationResults:
    """Every variant minus the baseline `against`.

    metrics: those that the user has named. warnings: about the sources. seeds: those that the user has selected.
    accepts_differences: whether runs may differ in more than their variants.
    """

    comparisons: Comparisons
    against: str
    metrics: Sequence[str] = ()
    warnings: Sequence[str] = ()
    seeds: str | None = None
    accepts_differences: bool = False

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
        columns = {column.endpoint: column for column in (*self._list_planned_columns(), *self.evaluations.values())}
        return list(columns.values())

    @cached_property
    def described(self) -> list[ResultColumn]:
        """The columns that tables show. The main result is the only mean over benchmarks, and has its side columns."""
        evaluations = {evaluation.endpoint: evaluation for evaluation in self.evaluations}
        described = []
        for column in self.columns:
            if column.endpoint == BENCHMARK_MEAN and self.main and not (column.is_headline or self.metrics):
                continue
            shown = describe_compared_column(self.comparisons, column, "main" if column.is_headline else "other")
            evaluation = evaluations.get(column.endpoint)
            described.append(name_evaluation_column(shown, evaluation) if evaluation else shown)
            if self.main and column is self.main[0] and not self.metrics:
                differences = [result.difference for result in column.ranked]
                described += describe_side_columns(self.comparisons, shown, column.definition, differences)
        return described

    def _list_planned_columns(self) -> list[EndpointColumn]:
        """The benchmarks, their mean and the main result if there are benchmarks, or else `terminal_columns`."""
        comparisons = self.comparisons
        names = [*comparisons.endpoints.benchmarks.values(), BENCHMARK_MEAN]
        printed = {column.endpoint: column for column in self.terminal_columns}
        if self.metrics or not comparisons.endpoints.benchmarks:
            return self.terminal_columns
        if set(names) <= set(printed):
            return [printed[name] for name in names]
        if comparisons.budget is not XAxis.step:
            return self.terminal_columns
        benchmark_columns = [
            EndpointColumn(name, comparisons.variant_mean(self.against, name, self.against), ranked, family=len(names))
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
    def benchmark_names(self) -> dict[str, str]:
        """The name of each benchmark, by its endpoint."""
        return {key: name for name, key in self.comparisons.endpoints.benchmarks.items()}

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


def format_as_sentence(text: str) -> str:
    """Capitalizes the first letter, and ends the text with a full stop."""
    return f"{text[:1].upper()}{text[1:].removesuffix('.')}."
