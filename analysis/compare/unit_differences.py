"""The differences of one comparison, with one value for each unit: a seed on a base model."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property

import numpy as np

from minrl.analysis.compare.conditions import Condition, ConditionState, merge_failed_conditions
from minrl.analysis.compare.cost_ratio import CostRatio
from minrl.analysis.compare.earlier_looks import EarlierLooks
from minrl.analysis.compare.estimator import (
    ComparisonMethod,
    Doubt,
    SensitivityCase,
    UnitSample,
    UnpairedSamples,
)
from minrl.analysis.compare.notes import ComparisonNote, NoteKind
from minrl.analysis.compare.request import SideWeights
from minrl.analysis.compare.reversals import ValuesBySide
from minrl.analysis.compare.run_usage import RunUsage, build_run_notes, describe_unused_runs
from minrl.analysis.compare.selection import (
    PairKey,
    RunIdsByPair,
)
from minrl.analysis.compare.tries import CountedTries
from minrl.analysis.runs import UNTRAINED_SUFFIX
from minrl.analysis.statistics.looks import PlannedLooks
from minrl.analysis.statistics.means import (
    MIN_UNITS,
    Array,
    InferenceScope,
    MeanEstimate,
    SensitivityCheck,
    choose_inference_scope,
    estimate_mean,
)


@dataclass(frozen=True)
class UnitDifferences:
    """The differences of one comparison.

    values: float [units]. bases, seeds: [units].
    samples: both sides, if they are not compared in pairs. `values` are then the runs of `of` minus their partners if
    all have one, and otherwise minus the mean of `against`.
    accounts: every run of the compared variants. by_run: the value of each that has one, at equal steps.
    weights: for each unit, the weight of every run in its difference, if all used runs form pairs.
    without: the same comparison without the collapsed runs, if there are any, and others remain.
    ratio: the same comparison of logarithms, for KL.
    absent, missing: if there is no unit, the variants without a finished run, and the reason as text.
    until: the last compared step, if some runs are longer. remarks: what else readers must know.
    resolution: if all pairs have the same difference, the smallest gap between their scores.
    cost: at equal steps, what `of` has spent compared with `against`.
    shared_variance: that of an error which all units have in common.
    share_ends: for a share, the same comparison with the shares 0 and 1.
    earlier_looks: the earlier verdicts on the same variants.
    tries: the former rows for which p is corrected.
    luck: how much the choice of best values has raised the mean of `of`, and that of `against`.
    """

    values: Array
    bases: tuple[str, ...]
    seeds: tuple[int, ...]
    accounts: tuple[RunUsage, ...] = ()
    alternatives: tuple[SensitivityCase, ...] = ()
    conditions: tuple[Condition, ...] = ()
    absent: tuple[str, ...] = ()
    missing: str | None = None
    remarks: tuple[ComparisonNote, ...] = ()
    by_run: Mapping[str, float] = field(default_factory=dict, repr=False, compare=False)
    weights: Sequence[Mapping[str, float]] = field(default=(), repr=False, compare=False)
    samples: UnpairedSamples | None = None
    without: UnitDifferences | None = None
    ratio: UnitDifferences | None = None
    until: int | None = None
    resolution: float = 0.0
    cost: CostRatio | None = None
    shared_variance: float = 0.0
    share_ends: tuple[UnitDifferences, ...] = ()
    earlier_looks: EarlierLooks = field(default_factory=EarlierLooks)
    tries: CountedTries = field(default_factory=CountedTries)
    luck: tuple[float, float] = (0.0, 0.0)

    @property
    def method(self) -> ComparisonMethod:
        """`ComparisonMethod.problems` is not decided here, because it needs further files."""
        if self.samples is not None:
            return self.samples.method
        return ComparisonMethod.paired if len(self.values) >= MIN_UNITS else ComparisonMethod.numbers

    @property
    def counts(self) -> tuple[int, int]:
        """The number of units of `of`, and of `against`."""
        if self.samples is None:
            return len(self.values), len(self.values)
        return len(self.samples.of.values), len(self.samples.against.values)

    @property
    def n(self) -> int:
        """The number of pairs, or of runs on the smaller side."""
        return min(self.counts)

    @property
    def failure(self) -> Condition | None:
        """All conditions that fail, as one. The values then allow no test."""
        return merge_failed_conditions(self.conditions)

    @property
    def keeps_numbers(self) -> bool:
        """Whether no failed condition makes the values meaningless."""
        return self.failure is None or self.failure.keeps_numbers

    @property
    def lost(self) -> tuple[str, ...]:
        """The runs that are not used, with the reasons."""
        return describe_unused_runs(self.accounts)

    @property
    def notes(self) -> tuple[ComparisonNote, ...]:
        """Lines about accepted conditions, all runs that are not used or not complete, and the `remarks`."""
        variants = dict.fromkeys(run.variant for run in self.accounts)
        reasons = [condition.reason for condition in self.conditions if condition.state is ConditionState.accepted]
        accepted = [ComparisonNote(NoteKind.accepted, variants, reason, "accepted") for reason in reasons]
        return (*accepted, *build_run_notes(self.accounts), *self.remarks)

    @cached_property
    def by_base(self) -> dict[str, float]:
        """The mean difference on each base model."""
        return {base: float(self.values[np.array(self.bases) == base].mean()) for base in sorted(set(self.bases))}

    def estimate(self, looks: PlannedLooks, about: InferenceScope | None = None) -> MeanEstimate:
        """The mean of at least one difference. `about` is for pairs, and defaults to what their design allows."""
        looks = replace(looks, taken=self.earlier_looks.sizes, num_lengths=1 + len(self.earlier_looks.lengths))
        looks = replace(looks, num_tries=1 + len(self.tries.of_pair))

        def estimate_case(case: UnitDifferences | SensitivityCase) -> MeanEstimate:
            if case.samples is not None:
                measured = case.samples.estimate(looks)
            else:
                paired = estimate_mean(case.values, case.bases, about or choose_inference_scope(case.bases), looks)
                measured = paired.with_resolution(self.resolution)
            return measured.with_shared_variance(self.shared_variance).without_luck(*case.luck or self.luck)

        checks = [
            SensitivityCheck(case.doubt, estimate_case(case), case.above, case.below, case.is_for_sign)
            for case in self.alternatives
        ]
        if self.ratio is not None:
            checks.append(SensitivityCheck(Doubt.skew, self.ratio.estimate(looks, about), is_for_sign=True))
        return replace(estimate_case(self), checks=tuple(checks))


def average_pairs_by_unit(sides: ValuesBySide) -> SensitivityCase:
    """The mean difference of each unit, for `find_sign_change`."""
    by_unit = average_by_unit(sides[0])
    return SensitivityCase(Doubt.reversal, by_unit.values, by_unit.bases)


def list_run_ids(*sides: RunIdsByPair) -> list[str]:
    return [run for side in sides for row in side.values() for run in row]


def average_side(values: Sequence[float], weights: SideWeights = None) -> float:
    return sum(values) / len(values) if weights is None else float(np.dot(values, weights))


def average_by_unit(values: Mapping[PairKey, float]) -> UnitSample:
    """The mean over the axes for each unit, sorted by base model and seed."""
    units: dict[tuple[int, int], list[float]] = {}
    for pair_key, value in values.items():
        units.setdefault(pair_key.unit, []).append(value)
    order = sorted(units)
    means = np.array([average_side(units[unit]) for unit in order], dtype=np.float64)
    labels = _label_base_models(
        {pair_key.base: pair_key.origin for pair_key in values}, Counter(base for base, _ in order)
    )
    return UnitSample(means, tuple(labels[base] for base, _ in order), tuple(seed for _, seed in order))


def _label_base_models(origins: Mapping[int, int], seeds: Mapping[int, int]) -> dict[int, str]:
    """The base models that get equal weights in a mean. seeds: their number on each.

    Copies of one base model from several machines count as one, unless they have equally many seeds. Otherwise a seed
    would weigh more on a machine that has trained few.
    """
    sizes: dict[int, set[int]] = {}
    for base, origin in origins.items():
        sizes.setdefault(origin, set()).add(seeds[base])
    return {base: str(base if len(sizes[origin]) == 1 else origin) for base, origin in origins.items()}


def build_unpaired_samples(levels: Sequence[Mapping[PairKey, float]], sides: Sequence[RunIdsByPair]) -> UnpairedSamples:
    of, against = map(average_by_unit, levels)
    is_untrained = [all(row[0].endswith(UNTRAINED_SUFFIX) for row in side.values()) for side in sides]
    of = of.average_to_one_unit(against.bases) if is_untrained[0] else of
    return UnpairedSamples(of, against.average_to_one_unit(of.bases) if is_untrained[1] else against)
