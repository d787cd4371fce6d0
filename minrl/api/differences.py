"""`DifferenceTable`: the result of `Study.table`, from which all outputs of `minrl compare` are made."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING

import pandas as pd

from minrl.analysis.compare.ablation import AblationTable, measure_ablation
from minrl.analysis.compare.baseline_table import (
    EndpointColumn,
    build_difference_frame,
    compare_named_evaluations,
    compare_with_baseline,
)
from minrl.analysis.compare.brief import Brief, build_brief
from minrl.analysis.compare.comparisons import Comparisons, Side
from minrl.analysis.compare.json_record import JsonRecord, build_table_record
from minrl.analysis.runs.drafts import require_no_open_questions
from minrl.api.study_runs import StudyRuns
from minrl.core.errors import ConfigError

if TYPE_CHECKING:
    from minrl.api.publication import Publication


@dataclass(frozen=True, repr=False)
class DifferenceTable:
    """The differences between variants and a baseline, as `Study.table` returns them.

    It prints like ``minrl compare``. The differences are computed on first use, which raises `ConfigError` if no
    variant can be compared.

    Attributes:
        of (str | tuple[str, ...] | None): The compared variant or contrast. None means all variants.
        against (str | tuple[str, ...]): The baseline.
        metrics: The metrics that you have named.
        warnings: All warnings that apply to the differences.
        comparisons: The estimator that computes the differences.

    Example:
        >>> table = study.table("grpo")
        >>> table.frame[["of", "effect", "low", "high"]].round(3).head(2)
                  of  effect    low   high
        0  reinforce   0.037  0.020  0.055
        1     raftpp   0.035  0.015  0.055
    """

    comparisons: Comparisons
    of: Side | None
    against: Side
    metrics: Sequence[str]
    warnings: Sequence[str]
    _study: StudyRuns
    _accepts_differences: bool

    @cached_property
    def columns(self) -> list[EndpointColumn]:
        """The differences, grouped by endpoint. Unless you have named metrics, the named evaluations come last."""
        columns = compare_with_baseline(self.comparisons, self.against, self.metrics, self.of)
        if self.metrics:
            return columns
        shown = {column.endpoint for column in columns}
        evaluations = compare_named_evaluations(self.comparisons, columns[0]).values()
        return [*columns, *(column for column in evaluations if column.endpoint not in shown)]

    @property
    def frame(self) -> pd.DataFrame:
        """A table with one row per endpoint and variant, with the largest difference first.

        Its columns are:

        - endpoint, of, against: what is compared.
        - effect, low, high, unit: the difference and its 95% interval.
        - p, significant: the test, with Holm's correction for the number of variants.
        - verdict: better, worse, higher, lower or "".
        - n, n_of, n_against: the pairs, and the units of each side. n is 0 if the variant cannot be compared.
        - runs, notes: incomplete or unused runs, such as "2 diverged", and other caveats.
        - ratio, ratio_low, ratio_high: the ratio and its interval, for KL.
        - method, repeat_range, problems_low, problems_high, without_collapsed: see `PairedDifference`.
        """
        return build_difference_frame(self.columns)

    @cached_property
    def brief(self) -> Brief:
        """The printed summary, with the attributes ``answer``, ``table``, ``caveats`` and ``next_step``."""
        return build_brief(self.comparisons, self.columns, are_named=bool(self.metrics))

    @cached_property
    def parts(self) -> AblationTable | None:
        """The effect and cost of each ablated part. None unless the study changes one part at a time."""
        return measure_ablation(self.comparisons, self.columns[0])

    @cached_property
    def record(self) -> JsonRecord:
        """The data that ``minrl compare --json`` prints. docs/reference/gate.md describes its fields."""
        return build_table_record(self.comparisons, self.columns, self.warnings)

    def publication(self, details: bool = False) -> Publication:
        """Returns `Study.publication` for this table. Raises `ConfigError` for a draft or a contrast."""
        from minrl.analysis.publication.results import PublicationResults
        from minrl.api.publication import Publication  # only here, so that commands start faster

        require_no_open_questions(
            self.comparisons.sources, "a text for a paper", metrics=self.metrics, needs_headline=not self.metrics
        )
        check_no_contrast(self.of, self.against)
        warnings, seeds = self._study.warnings, self._study._seeds
        return Publication(
            PublicationResults(
                self.comparisons, str(self.against), self.metrics, warnings, seeds, self._accepts_differences, details
            )
        )

    def __repr__(self) -> str:
        return repr(self.brief)


def check_no_contrast(*sides: Side | None) -> None:
    """Raises `ConfigError` if a side has several variants."""
    if any(isinstance(side, tuple) for side in sides):
        raise ConfigError(
            "a contrast has no gate, baseline file, figure or file for a paper: name one variant on each side"
        )
