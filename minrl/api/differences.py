"""`DifferenceTable`: the result of `Study.table`, from which all outputs of `minrl compare` are made."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING

import pandas as pd

from minrl.analysis.compare.ablation import Ablation, measure_ablation
from minrl.analysis.compare.beside import Column, beside, beside_frame
from minrl.analysis.compare.brief import Brief, brief
from minrl.analysis.compare.comparisons import Comparisons, Side
from minrl.analysis.compare.record import Record, of_table
from minrl.analysis.runs.drafts import settled
from minrl.api.study_runs import StudyRuns
from minrl.core.errors import ConfigError

if TYPE_CHECKING:
    from minrl.analysis.publication.publication import Publication


@dataclass(frozen=True, repr=False)
class DifferenceTable:
    """Variants minus the baseline `against`: only `of`, or all if it is None. It prints like `minrl compare`.

    metrics: those that the user has named. warnings: all that apply to the differences.
    The differences are calculated on first use, which raises `ConfigError` if no variant can be compared.
    """

    comparisons: Comparisons
    of: Side | None
    against: Side
    metrics: Sequence[str]
    warnings: Sequence[str]
    _study: StudyRuns
    _accepts_differences: bool

    @cached_property
    def columns(self) -> list[Column]:
        """The differences in each endpoint."""
        return beside(self.comparisons, self.against, self.metrics, self.of)

    @property
    def frame(self) -> pd.DataFrame:
        """One row per endpoint and variant, with the columns of `Study.compare_all`."""
        return beside_frame(self.columns)

    @cached_property
    def brief(self) -> Brief:
        """The answer, its table, caveats and the next step."""
        return brief(self.comparisons, self.columns, are_named=bool(self.metrics))

    @cached_property
    def parts(self) -> Ablation | None:
        """The effect and the cost of each part; None unless the study changes one part at a time."""
        return measure_ablation(self.comparisons, self.columns[0])

    @cached_property
    def record(self) -> Record:
        """What `minrl compare --json` prints. docs/reference/gate.md describes its fields."""
        return of_table(self.comparisons, self.columns, self.warnings)

    def publication(self) -> Publication:
        """The texts for a paper or a pull request. Raises `ConfigError` for a draft or a contrast."""
        from minrl.analysis.publication.publication import Publication  # only here, so that commands start faster
        from minrl.analysis.publication.results import Results

        settled(self.comparisons.sources, "a text for a paper", metrics=self.metrics, needs_headline=not self.metrics)
        check_no_contrast(self.of, self.against)
        warnings, seeds = self._study.warnings, self._study._seeds
        return Publication(
            Results(self.comparisons, str(self.against), self.metrics, warnings, seeds, self._accepts_differences)
        )

    def __repr__(self) -> str:
        return repr(self.brief)


def check_no_contrast(*sides: Side | None) -> None:
    """Raises `ConfigError` if a side has several variants."""
    if any(isinstance(side, tuple) for side in sides):
        raise ConfigError(
            "a contrast has no gate, baseline file, figure or file for a paper: name one variant on each side"
        )
