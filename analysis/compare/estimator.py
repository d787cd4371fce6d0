"""The methods by which a mean difference is estimated, and the doubts that a test must withstand.

A mismatch of a known size does not prevent a test. The test must hold for its worst case, too (`SensitivityCase`).
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from functools import cached_property

import numpy as np

from minrl.analysis.runs import Runs
from minrl.analysis.statistics.looks import PlannedLooks
from minrl.analysis.statistics.means import Array, InferenceScope, MeanEstimate, as_float, estimate_mean
from minrl.analysis.statistics.unpaired import (
    choose_unpaired_scope,
    estimate_welch_difference,
    estimate_with_borrowed_sd,
)


class ComparisonMethod(StrEnum):
    """How two variants are compared. The design of the study decides this, never the values.

    paired: a t test of at least `MIN_UNITS` pairs. welch: Welch's test, with at least as many runs on each side.
    repeats: no test. The side with more runs shows how much repeats differ.
    problems: no test. Two single runs have results for each problem, which give an interval for these two models.
    numbers: only the difference is known.
    """

    paired = "paired"
    welch = "welch"
    repeats = "repeats"
    problems = "problems"
    numbers = "numbers"


@dataclass(frozen=True)
class UnitSample:
    """The values of one side: float [units]. bases, seeds: [units]."""

    values: Array
    bases: tuple[str, ...]
    seeds: tuple[int, ...]

    def average_to_one_unit(self, bases: Sequence[str]) -> UnitSample:
        """The mean on these base models as a single unit. For the untrained model, whose seeds are only copies."""
        indices = [index for index, base in enumerate(self.bases) if base in bases] or list(range(len(self.bases)))
        return UnitSample(
            self.values[indices].mean(keepdims=True), (self.bases[indices[0]],), (self.seeds[indices[0]],)
        )


@dataclass(frozen=True)
class UnpairedSamples:
    """The two sides of a comparison without pairs."""

    of: UnitSample
    against: UnitSample

    @property
    def about(self) -> InferenceScope:
        return choose_unpaired_scope(self.of.bases, self.against.bases)

    @cached_property
    def sides(self) -> tuple[MeanEstimate, MeanEstimate]:
        """The mean of `of`, and that of `against`."""
        of, against = (estimate_mean(side.values, side.bases, self.about) for side in (self.of, self.against))
        return of, against

    @property
    def method(self) -> ComparisonMethod:
        if all(side.has_enough_units for side in self.sides):
            return ComparisonMethod.welch
        return ComparisonMethod.repeats if estimate_with_borrowed_sd(*self.sides).se else ComparisonMethod.numbers

    @property
    def differences(self) -> Array:
        """Each unit of `of` minus the mean of `against`."""
        return np.asarray(self.of.values - self.sides[1].mean)

    def estimate(self, looks: PlannedLooks) -> MeanEstimate:
        return (
            estimate_welch_difference(*self.sides, looks)
            if self.method is ComparisonMethod.welch
            else estimate_with_borrowed_sd(*self.sides)
        )

    def to_sensitivity_case(self, doubt: Doubt, above: bool = True, below: bool = True) -> SensitivityCase:
        return SensitivityCase(doubt, self.differences, self.of.bases, above, below, samples=self)


class Doubt(StrEnum):
    """A reason why a significant difference may be wrong. A test must also hold for the doubt's `SensitivityCase`."""

    failed_runs = "failed runs"
    interpolation = "values between evaluations"
    unpartnered = "runs without a partner"
    last_step = "evaluations before the last one"
    skew = "a few large values"
    problems = "problems that only some runs have"
    before_training = "a difference before training"
    reversal = "the value of an axis"
    removed_value = "a better value that was removed"
    dropped_value = "a better value that the search has dropped"
    unfinished_value = "a value whose trials have failed or not finished"
    luck = "luck in the choice of the best values"
    no_lead = "a lead that is not shown"

    @property
    def remedy(self) -> str:
        return {
            Doubt.failed_runs: "find out why they failed",
            Doubt.interpolation: "evaluate more often (in a sweep, lower evaluation.every and add --retrain)",
            Doubt.unpartnered: "run their partners, or add --unpaired",
            Doubt.last_step: "look at the curves, whose gap changes at the end",
            Doubt.skew: "test the ratio, with the endpoint kl_ratio",
            Doubt.problems: "evaluate all runs on all problems",
            Doubt.before_training: "use the same base model, task, sampler and engine for both",
            Doubt.reversal: "compare at each value, with --at",
            Doubt.removed_value: "put it back into the sweep file, or hold the setting with --at",
            Doubt.dropped_value: "search by this metric, with search_by, or train all values, with axes",
            Doubt.unfinished_value: "finish or retrain its trials, or remove that value from the sweep file",
            Doubt.luck: "add seeds at the best values, and test them alone, with --only-seeds",
            Doubt.no_lead: "a share needs a lead, so train longer or use more seeds",
        }[self]


@dataclass(frozen=True)
class SensitivityCase:
    """The differences [units] with doubtful values replaced. The flags are those of `SensitivityCheck`.

    luck: replaces `UnitDifferences.luck`.
    """

    doubt: Doubt
    values: Array
    bases: tuple[str, ...]
    above: bool = True
    below: bool = True
    is_for_sign: bool = False
    samples: UnpairedSamples | None = None
    luck: tuple[float, float] | None = None


def two_sided_p_value(estimated: MeanEstimate) -> float:
    """The p-value for a mean other than 0."""
    return min(1.0, 2 * min(as_float(estimated.p_value_above()), as_float(estimated.p_value_below())))


def find_main_doubt(estimated: MeanEstimate, p_value: Callable[[MeanEstimate], float | Array]) -> Doubt | None:
    """The doubt that raises this p-value most; None if no check raises it."""
    doubt = estimated.doubt(p_value)
    return None if doubt is None else Doubt(doubt)


def is_interim_look(estimated: MeanEstimate, n: int) -> bool:
    """Whether more looks are planned after `n` units."""
    return n < max(estimated.looks.sizes, default=0)


def get_planned_looks(sources: Sequence[Runs]) -> PlannedLooks:
    """The planned looks of the sweep with the most of them (`minrl sweep --until-decided`)."""
    return PlannedLooks(max((source.looks for source in sources), key=len, default=()))
