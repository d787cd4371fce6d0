"""The second step of a comparison: measures the selected runs, subtracts them, and checks the conditions.

A result must not rest on a value that was not measured, such as the final score of a failed run. So the differences are
computed again with other values in its place (`SensitivityCase`). A test must hold for those, too. They do not change
the mean or its interval.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import compress

import numpy as np

from minrl.analysis.compare import conditions
from minrl.analysis.compare.base_noise import estimate_shared_base_variance
from minrl.analysis.compare.before_training import check_initial_scores
from minrl.analysis.compare.compared_runs import ComparedRuns
from minrl.analysis.compare.conditions import Condition, ConditionState, merge_failed_conditions
from minrl.analysis.compare.cost_ratio import CostRatio, measure_cost_ratio, note_large_cost
from minrl.analysis.compare.estimator import (
    ComparisonMethod,
    Doubt,
    SensitivityCase,
    UnitSample,
    UnpairedSamples,
    two_sided_p_value,
)
from minrl.analysis.compare.notes import ComparisonNote, NoteKind
from minrl.analysis.compare.provenance import read_provenance
from minrl.analysis.compare.request import ComparisonOptions, ComparisonRequest, SideWeights
from minrl.analysis.compare.reversals import SignChange, ValuesBySide, find_sign_change, note_sign_change
from minrl.analysis.compare.run_usage import NO_PARTNER, NOT_MEASURED, RunUsage, build_run_notes, describe_unused_runs
from minrl.analysis.compare.same_measure import check_same_measure, note_setting_assumptions
from minrl.analysis.compare.same_problems import bound_unshared_effect, check_same_problems
from minrl.analysis.compare.selection import (
    PairKey,
    RunIdsByPair,
    RunSelection,
    describe_absent_variants,
    format_axis_suffix,
    list_pairing_axes,
)
from minrl.analysis.compare.training_notes import build_training_notes
from minrl.analysis.measures.budget import END_OF_BUDGET, EqualBudgetCurves
from minrl.analysis.measures.collapses import CollapseDetector
from minrl.analysis.measures.end_scores import EndScoreResolver
from minrl.analysis.measures.endpoints import (
    LOG_RATIO,
    WINDOW_SHARE,
    Endpoint,
    get_endpoint,
    late_mean,
    with_declared_unit,
)
from minrl.analysis.measures.headlines import is_higher_better
from minrl.analysis.measures.histories import RunHistories
from minrl.analysis.measures.metric_aliases import find_metrics_named_like
from minrl.analysis.measures.pair_endpoints import PairEndpoint
from minrl.analysis.measures.shared_steps import RunMeasurement, measure_at_shared_steps
from minrl.analysis.measures.statuses import CompletionStatus, find_run_endings
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import UNTRAINED_SUFFIX, Runs, get_import_metadata
from minrl.analysis.runs.untrained import UNTRAINED_VARIANT
from minrl.analysis.statistics.looks import ONE_LOOK, PlannedLooks
from minrl.analysis.statistics.means import (
    MIN_UNITS,
    Array,
    InferenceScope,
    MeanEstimate,
    SensitivityCheck,
    choose_inference_scope,
    estimate_mean,
)
from minrl.analysis.statistics.rounding import are_tied_before_rounding, find_tie_resolution
from minrl.analysis.statistics.unpaired import is_confounded_by_base
from minrl.core.values import pluralize

_LAST_STEP_ALPHA = 0.01  # low, so that noise at the last step rarely puts a result in doubt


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

        def estimate_case(case: UnitDifferences | SensitivityCase) -> MeanEstimate:
            if case.samples is not None:
                return case.samples.estimate(looks).with_shared_variance(self.shared_variance)
            paired = estimate_mean(case.values, case.bases, about or choose_inference_scope(case.bases), looks)
            return paired.with_resolution(self.resolution).with_shared_variance(self.shared_variance)

        checks = [
            SensitivityCheck(case.doubt, estimate_case(case), case.above, case.below, case.is_for_sign)
            for case in self.alternatives
        ]
        if self.ratio is not None:
            checks.append(SensitivityCheck(Doubt.skew, self.ratio.estimate(looks, about), is_for_sign=True))
        return replace(estimate_case(self), checks=tuple(checks))


def with_common_endpoint(
    pool: Runs, selection: RunSelection, request: ComparisonRequest, options: ComparisonOptions
) -> ComparisonRequest:
    """Replaces an endpoint such as end_score by the evaluation that the compared runs have (`EndScoreResolver`)."""
    ends = (
        EndScoreResolver(RunHistories(pool).select_runs(selection.run_ids))
        if selection.runs
        else EndScoreResolver(RunHistories(pool))
    )
    return replace(request, endpoint=ends.resolve(request.endpoint, selection.list_compared_ids(options.unpaired)))


def compute_unit_differences(
    pool: Runs, selection: RunSelection, request: ComparisonRequest, options: ComparisonOptions
) -> UnitDifferences:
    """`of` minus `against`, in pairs or as two samples. Runs that are not selected have no influence on it."""
    if (
        request.custom_endpoint is None
        and get_import_metadata(pool).get("stated")
        and isinstance(request.measured, Endpoint)
    ):
        request = replace(request, custom_endpoint=with_declared_unit(get_endpoint(request.endpoint), pool))
    key = UnitDifferences, selection, request.measured, request.budget, repr(request.at), request.share, options
    return pool.cached(key, lambda: _compute_uncached(pool, selection, request, options))  # claims share tests


def _compute_uncached(
    pool: Runs, selection: RunSelection, request: ComparisonRequest, options: ComparisonOptions
) -> UnitDifferences:
    if not selection.runs:
        missing = describe_absent_variants(selection.absent, format_axis_suffix(request.at))
        return UnitDifferences(
            np.empty(0), (), (), tuple(selection.list_missing_runs(pool)), absent=selection.absent, missing=missing
        )
    histories = RunHistories(pool, options.after_stop).select_runs(selection.run_ids)
    builder = _DifferenceBuilder(histories, selection, request, options)
    if absent := selection.absent:
        started = sorted(set(absent) & {run.variant for run in selection.runs})
        missing = describe_absent_variants(absent, format_axis_suffix(request.at)) + (
            f"; {', '.join(started)} not finished" if started else ""
        )
        return UnitDifferences(np.empty(0), (), (), builder.accounts(set()), absent=absent, missing=missing)
    if not request.has_value:
        return UnitDifferences(np.empty(0), (), (), missing=f"{request.measured.words} is not defined")
    values = builder.values()
    if collapsed := [run.run_id for run in values.accounts if run.collapse and run.used]:
        without = replace(builder, selection=selection.without(collapsed)).values()
        values = replace(values, without=without if without.n else None)
    if values.n and request.share is not None:
        ends = [replace(builder, request=replace(request, share=share)).values() for share in (0.0, 1.0)]
        values = replace(values, share_ends=tuple(ends))
    elif values.n and not builder.is_log and _is_kl(request.measured):
        ratio = replace(builder, is_ratio=True).values()
        values = replace(values, ratio=ratio if ratio.counts == values.counts and not ratio.failure else None)
    return values


def _is_kl(endpoint: Endpoint | PairEndpoint) -> bool:
    """KL is skewed: a few runs are far above the others, which gives a t test of differences too many stars."""
    return isinstance(endpoint, Endpoint) and bool(find_metrics_named_like("kl", [endpoint.key]))


@dataclass(frozen=True)
class _DifferenceBuilder:
    """Computes the differences of one comparison. With `is_ratio`, it takes logarithms for any endpoint."""

    histories: RunHistories
    selection: RunSelection
    request: ComparisonRequest
    options: ComparisonOptions
    is_ratio: bool = False

    @cached_property
    def endpoint(self) -> Endpoint:
        return self.request.of_one_run

    @property
    def is_log(self) -> bool:
        return self.is_ratio or self.request.measured.unit == LOG_RATIO

    @property
    def at_steps(self) -> bool:
        return isinstance(self.request.measured, Endpoint) and self.request.budget is XAxis.step

    def values(self) -> UnitDifferences:
        """The differences: paired if the selection allows it, and otherwise of two samples if possible."""
        selection = self.selection
        side_size = len(self.selection.of)
        measured = self._measure_runs(selection.pairs.values())
        differences = self._subtract_pairs(selection.pairs, measured)
        pairs = {pair_key: selection.pairs[pair_key] for pair_key in differences}
        by_unit = _average_by_unit(differences)
        used = {run for row in pairs.values() for run in row}
        run_weights = _compute_run_weights(pairs, side_size, self.request.side_weights[1])
        is_paired = selection.is_paired(pairs, self.options.unpaired) and not self._has_doubtful_copies(measured)
        if not is_paired and (values := self._compare_unpaired()) is not None:
            all_paired = used == {run.run_id for run in values.accounts if run.used} and self.at_steps
            if all_paired and selection.may_pair(self.options.unpaired):
                return replace(values, **vars(by_unit), weights=run_weights)
            return values
        if not pairs:
            accounts = self.accounts(set())
            missing = f"no seed has all of its runs with this measured: {'; '.join(describe_unused_runs(accounts))}"
            return UnitDifferences(np.empty(0), (), (), accounts, missing=missing)
        sides = [
            {pair_key: row[:side_size] for pair_key, row in pairs.items()},
            {pair_key: row[side_size:] for pair_key, row in pairs.items()},
        ]
        levels = self._average_sides(sides, self._to_test_scale(measured))
        resolution = 0.0
        if self.at_steps and not self.is_log:
            scores = [_average_by_unit(side).values for side in levels]
            resolution = find_tie_resolution(*scores)
            if are_tied_before_rounding(*scores):
                by_unit = replace(by_unit, values=np.full(len(by_unit.values), by_unit.values.mean()))
        bias, sparse_failure = self._check_interpolation(*(list(side.values()) for side in sides))
        alternatives = [*self._impute_failed_pairs(differences), *self._make_unpartnered_case(by_unit, used)]
        if bias:
            alternatives.append(SensitivityCase(Doubt.interpolation, by_unit.values - bias, by_unit.bases))
        values = UnitDifferences(by_unit.values, by_unit.bases, by_unit.seeds, self.accounts(used), tuple(alternatives))
        values = replace(values, weights=run_weights, resolution=resolution)
        return self._with_conditions(values, sides, list(pairs.values()), measured, sparse_failure)

    def _compare_unpaired(self) -> UnitDifferences | None:
        """Compares the sides as two samples. None if a side has no measured run, or if pairs are required."""
        if not isinstance(self.request.measured, Endpoint):
            return None
        sides: list[RunIdsByPair] = [
            self.selection.match_ended_runs(side) for side in (self.selection.of, self.selection.against)
        ]
        measured = self._measure_runs([_list_run_ids(*sides)])
        numbers = self._to_test_scale(measured)
        sides = _keep_common_axis_values(
            [{pair_key: row for pair_key, row in side.items() if set(row) <= numbers.keys()} for side in sides]
        )
        if not all(sides):
            return None
        levels = self._average_sides(sides, numbers)
        samples = _build_unpaired_samples(levels, sides)
        if is_confounded_by_base(samples.of.bases, samples.against.bases):
            return None
        bias, sparse_failure = self._check_interpolation(*([_list_run_ids(side)] for side in sides))
        alternatives = list(self._impute_failed_unpaired(levels, sides))
        if bias:
            shifted = replace(samples, of=replace(samples.of, values=samples.of.values - bias))
            alternatives.append(shifted.to_sensitivity_case(Doubt.interpolation))
        accounts = tuple(
            run for run in self.accounts(set(_list_run_ids(*sides))) if run.condition is not CompletionStatus.not_run
        )
        values = UnitDifferences(samples.differences, samples.of.bases, samples.of.seeds, accounts, tuple(alternatives))
        by_axes = [
            _list_run_ids(
                *({pair_key: row for pair_key, row in side.items() if pair_key.axes == axes} for side in sides)
            )
            for axes in dict.fromkeys(pair_key.axes for pair_key in sides[0])
        ]
        return self._with_conditions(replace(values, samples=samples), sides, by_axes, measured, sparse_failure)

    def _measure_runs(self, groups: Iterable[Sequence[str]]) -> dict[str, RunMeasurement]:
        """The runs of each group, at the steps or the budget that all of them have."""
        if self.request.budget is XAxis.step:
            return measure_at_shared_steps(self.histories, self.endpoint, groups)
        budget = EqualBudgetCurves(self.histories, self.request.budget)
        levels = (budget.measure_runs(self.endpoint, group) for group in groups)
        return {
            run: RunMeasurement(value, np.empty(0)) for group_values in levels for run, value in group_values.items()
        }

    def _to_test_scale(self, measured: Mapping[str, RunMeasurement]) -> dict[str, float]:
        """The numbers that are subtracted. A value that is not above 0 has no logarithm."""
        if self.is_log:
            return {
                run: float(np.log(measurement.value)) for run, measurement in measured.items() if measurement.value > 0
            }
        return {run: measurement.value for run, measurement in measured.items() if not np.isnan(measurement.value)}

    def _subtract_pairs(self, pairs: RunIdsByPair, measured: Mapping[str, RunMeasurement]) -> dict[PairKey, float]:
        """The difference of each pair that has one."""
        endpoint = self.request.measured
        side_size = len(self.selection.of)
        numbers = self._to_test_scale(measured)
        if isinstance(endpoint, PairEndpoint):
            values = endpoint.measure(self.histories, *([row[side] for row in pairs.values()] for side in (0, 1)))
            return {
                pair_key: float(value) for pair_key, value in zip(pairs, values, strict=True) if not np.isnan(value)
            }
        rows = {
            pair_key: [numbers[run] for run in row] for pair_key, row in pairs.items() if set(row) <= numbers.keys()
        }
        weights = self.request.side_weights[1]
        return {pair_key: _mean(row[:side_size]) - _mean(row[side_size:], weights) for pair_key, row in rows.items()}

    def _average_sides(self, sides: Sequence[RunIdsByPair], numbers: Mapping[str, float]) -> list[dict[PairKey, float]]:
        """For each side, its mean at each pair key. `numbers` has the values by run_id."""
        return [
            {pair_key: _mean([numbers.get(run, np.nan) for run in row], weights) for pair_key, row in side.items()}
            for side, weights in zip(sides, self.request.side_weights, strict=True)
        ]

    def _has_doubtful_copies(self, measured: Mapping[str, RunMeasurement]) -> bool:
        """Whether the import took a result for the untrained model only by its name, and `trusts_names` is off."""
        provenances = read_provenance(self.histories.runs)
        copies = {
            measurement.value
            for run, measurement in measured.items()
            if run.endswith(UNTRAINED_SUFFIX) and run in provenances
        }
        return not self.options.trusts_names and len(copies) == 1 and bool(self.histories.is_imported.all())

    def _check_interpolation(
        self, of: Sequence[Sequence[str]], against: Sequence[Sequence[str]]
    ) -> tuple[float, Condition | None]:
        """The part of the difference that interpolation causes, and a failed condition if evaluations are too rare."""
        x = self.request.compared_at
        window = END_OF_BUDGET if isinstance(self.request.measured, PairEndpoint) else None
        if x is XAxis.step:
            return 0.0, None
        if self.request.share is not None:
            against = [_drop_untrained(row) for row in against]
        budget = EqualBudgetCurves(self.histories, x)
        if end_steps := budget.find_sparsely_evaluated(self.endpoint, of, against, window):
            earliest_run = min(end_steps, key=end_steps.__getitem__)
            variant = next(run.variant for run in self.selection.runs if run.run_id == earliest_run)
            return 0.0, _advise_more_evaluations(variant, end_steps[earliest_run], x)
        bias = budget.estimate_interpolation_bias(self.endpoint, of, against, window)
        if self.is_log and bias:  # a small change of a logarithm is the change divided by the value
            bias /= _mean([measurement.value for measurement in self._measure_runs([[*of[0], *against[0]]]).values()])
        return bias, None

    @cached_property
    def _failed_run_ids(self) -> set[str]:
        return {
            run
            for run, ending in find_run_endings(self.histories, self.endpoint, not self.at_steps).items()
            if ending.failed
        }

    @cached_property
    def _interrupted_worst_values(self) -> dict[str, float]:
        """The worst case of runs whose logs end in the late window without a sign of failure, as after a pre-emption.

        They have measured part of the result. So they count as the lowest value that any run has there, and not as 0.
        """
        histories, endpoint = self.histories, self.endpoint
        if not self.at_steps or endpoint.measure is not late_mean or not is_higher_better(endpoint):
            return {}
        logged = histories.logged(endpoint.key)
        is_late = logged.steps > (1 - WINDOW_SHARE) * histories.last_compared_steps(endpoint.key)[:, None]
        has_value = is_late & ~np.isnan(logged.values)
        is_cut = has_value.any(axis=1) & (histories.states == "interrupted")
        falls = CollapseDetector(histories).falls
        cut = [run for run in compress(histories.run_ids, is_cut) if run in falls and not falls[run].is_far]
        return {run: float(logged.values[has_value].min()) for run in cut}

    def _find_imputation_bounds(self, numbers: Iterable[float]) -> tuple[float, float]:
        """The values that replace a failed run: the lowest and the highest of 0 and the values of all runs."""
        candidates = list(numbers)
        if not self.is_log:
            candidates.append(0.0)
        return min(candidates), max(candidates)

    def _impute_failed_pairs(self, differences: Mapping[PairKey, float]) -> Iterator[SensitivityCase]:
        """The differences again, with failed runs counted against each side in turn.

        A failed run of that side counts as the lowest value. If less can be better, a failed run of the other side
        counts as the highest. Otherwise it keeps its value: a variant that is clearly worse must not become unclear
        because its runs also fail.
        """
        selection = self.selection
        if self._failed_run_ids.isdisjoint(selection.run_ids):
            return
        by_run = self._to_test_scale(
            measure_at_shared_steps(self.histories, self.endpoint, ([run] for run in selection.run_ids))
        )
        lowest, highest = self._find_imputation_bounds(by_run.values() or [0.0])
        for low, high, sign in ((selection.of, selection.against, 1), (selection.against, selection.of, -1)):
            worst = {pair_key: sign * value for pair_key, value in differences.items()}
            low_weights, high_weights = self.request.side_weights[::sign]
            is_changed = False
            for pair_key, row in selection.grid.items():
                lows, highs = ([row[name].run_id if name in row else "" for name in side] for side in (low, high))
                imputed = {
                    run: self._interrupted_worst_values.get(run, lowest)
                    for run in self._failed_run_ids.intersection(lows)
                }
                if not is_higher_better(self.endpoint):
                    imputed |= dict.fromkeys(self._failed_run_ids & set(highs), highest)
                if imputed:
                    first = [imputed.get(run, by_run.get(run, np.nan)) for run in lows]
                    second = [imputed.get(run, by_run.get(run, np.nan)) for run in highs]
                    lead = _mean(first, low_weights) - _mean(second, high_weights)
                    if self.request.measured.unit != self.endpoint.unit:  # a step at which curves cross has no sides
                        lead = min(0.0, *(sign * value for value in differences.values()))
                    worst[pair_key] = float(np.fmin(lead, worst.get(pair_key, np.nan)))
                    is_changed = True
            if is_changed:
                by_unit = _average_by_unit(
                    {pair_key: sign * value for pair_key, value in worst.items() if not np.isnan(value)}
                )
                yield SensitivityCase(Doubt.failed_runs, by_unit.values, by_unit.bases, above=sign > 0, below=sign < 0)

    def _impute_failed_unpaired(
        self, levels: Sequence[Mapping[PairKey, float]], sides: Sequence[RunIdsByPair]
    ) -> Iterator[SensitivityCase]:
        """`_impute_failed_pairs` for two samples."""
        axes = {pair_key.axes for pair_key in sides[0]}
        variants = (self.selection.of, self.selection.against)
        runs = [run for run in self.selection.runs if run.run_id in self._failed_run_ids and run.place.axes in axes]
        failed = [[run.place for run in runs if run.variant in side] for side in variants]
        lowest, highest = self._find_imputation_bounds(value for side in levels for value in side.values())
        for low, high in ((0, 1), (1, 0)):
            imputed = {low: lowest}
            if not is_higher_better(self.endpoint):
                imputed[high] = highest
            if any(failed[side] for side in imputed):
                worst = [dict(levels[0]), dict(levels[1])]
                for side, value in imputed.items():
                    worst[side].update(dict.fromkeys(failed[side], value))
                for run in runs:
                    if run.variant in variants[low] and run.run_id in self._interrupted_worst_values:
                        worst[low][run.place] = self._interrupted_worst_values[run.run_id]
                yield _build_unpaired_samples(worst, sides).to_sensitivity_case(
                    Doubt.failed_runs, above=low == 0, below=low == 1
                )

    def _make_unpartnered_case(self, pairs: UnitSample, used: set[str]) -> Iterator[SensitivityCase]:
        """If the runs without a partner reverse the sign: the pairs' differences, shifted to the mean of all runs."""
        selection = self.selection
        is_extra = (
            run.has_ended and run.run_id not in used and run.run_id not in self._failed_run_ids
            for run in selection.runs
        )
        if not any(is_extra) or (unpaired := self._compare_unpaired()) is None or unpaired.samples is None:
            return
        unpaired_mean = float(unpaired.samples.differences.mean())
        paired_mean = float(pairs.values.mean())
        if unpaired_mean * paired_mean < 0:
            yield SensitivityCase(
                Doubt.unpartnered, pairs.values + unpaired_mean - paired_mean, pairs.bases, is_for_sign=True
            )

    def accounts(self, used: set[str]) -> tuple[RunUsage, ...]:
        """Records for every selected or missing run whether it is used, and why not."""
        histories = self.histories
        selection = self.selection
        ends = find_run_endings(histories, self.endpoint, not self.at_steps)
        provenances = read_provenance(histories.runs)
        sparse_ids = histories.find_sparse_runs(self.endpoint) if self.at_steps else frozenset()
        collapses = CollapseDetector(histories).find_collapses(self.endpoint)
        complete = {run for run, ending in ends.items() if ending.status is CompletionStatus.complete}
        paired = {run for row in selection.pairs.values() if set(row) <= complete for run in row}
        lengths = dict(zip(histories.run_ids, histories.length.tolist(), strict=True))
        is_external = histories.is_custom.to_numpy() | histories.is_imported.to_numpy()
        external_ids = {run for run, flag in zip(histories.run_ids, is_external, strict=True) if flag}
        accounts = []
        for run, variant, cell, pair_key, *_ in selection.runs:
            status, step, _, gaps = ends[run]
            if run in used:
                unused = ""
            elif run not in complete:
                unused = status
            elif run in paired:
                unused = NOT_MEASURED
            else:
                unused = NO_PARTNER
            account = RunUsage(
                run_id=run,
                variant=variant,
                point=cell,
                base=selection.base_name(pair_key.base),
                seed=pair_key.seed,
                condition=status,
                step=step,
                unused=unused,
                gaps=gaps,
                thin=run in sparse_ids,
                length=lengths[run],
                is_planned=run not in external_ids,
                collapse=collapses.get(run),
                reported=provenances[run].reported if run in provenances else "",
            )
            accounts.append(account)
        return (*accounts, *selection.list_missing_runs(histories.runs))

    def _with_conditions(
        self,
        values: UnitDifferences,
        sides: Sequence[RunIdsByPair],
        groups: Sequence[Sequence[str]],
        measured: Mapping[str, RunMeasurement],
        sparse_failure: Condition | None,
    ) -> UnitDifferences:
        """Adds the conditions, the remarks and the value of each run."""
        complete = {run.run_id for run in values.accounts if run.used and run.condition is CompletionStatus.complete}
        at_steps = {run: measurement for run, measurement in measured.items() if run in complete and self.at_steps}
        variants = self.selection.of, self.selection.against
        runs = ComparedRuns(
            self.histories,
            self.endpoint,
            variants,
            (_list_run_ids(sides[0]), _list_run_ids(sides[1])),
            groups,
            at_steps,
        )
        if self.options.counts_base_noise:
            base_weight = 1 / len(variants[1]) if self.request.share is None else 1 - self.request.share
            values = replace(values, shared_variance=base_weight**2 * estimate_shared_base_variance(runs, measured))
        if self.request.share is not None and variants[1][1] == UNTRAINED_VARIANT:
            # Some checks skip the base model. They must still compare the two trained variants.
            leaders = [row[0] for row in sides[1].values()]
            runs = replace(runs, variants=(variants[0], variants[1][:1]), sides=(runs.sides[0], leaders))
        unshared = bound_unshared_effect(runs)
        initial_check = check_initial_scores(runs)
        measure = check_same_measure(runs)
        problems = check_same_problems(runs, unshared is not None)
        if (
            initial_check.failure is not None and merge_failed_conditions([measure, problems]) is None
        ):  # those would name the cause
            measure = initial_check.failure
        checked = (
            *conditions.check_not_draft(runs, self.options.names_metric),
            measure,
            problems,
            sparse_failure
            or (conditions.check_same_steps(runs) if self.at_steps else Condition(conditions.SAME_STEPS)),
            conditions.make_non_positive_failure()
            if self.is_log and len(self._to_test_scale(measured)) < len(measured)
            else conditions.check_one_value_per_run(runs),
            conditions.check_all_runs_present(is_counted=runs.are_planned),
        )
        full_length = dict(zip(self.histories.run_ids, self.histories.values(self.endpoint).tolist(), strict=True))
        trained = [run for run in values.accounts if run.used and not run.is_untrained]
        until = self._find_cutoff_step(trained)
        alternatives = list(values.alternatives)
        if runs.is_held_out and self.at_steps and self.endpoint.measure is late_mean:
            alternatives += self._make_last_step_case(values, sides, measured)
        if initial_check.scores is not None and not self.options.accept and isinstance(self.request.measured, Endpoint):
            gain_by_run = dict.fromkeys(measured, 0.0)  # the base model has gained nothing
            gain_by_run |= {run: measured[run].value - initial for run, initial in initial_check.scores.items()}
            gains = _recompute_differences(values, sides, self._average_sides(sides, gain_by_run))
            alternatives.append(
                SensitivityCase(Doubt.before_training, gains.values, gains.bases, samples=gains.samples)
            )
        if unshared is not None and not self.options.accept:
            alternatives += [_make_shifted_case(values, sign * unshared.reach, Doubt.problems) for sign in (1, -1)]
        sign_change = self._find_sign_change(values, sides, measured)
        if sign_change is not None:
            alternatives += sign_change.extremes
        axis_notes = note_sign_change(runs, sign_change, LOG_RATIO if self.is_log else self.request.measured.unit)
        cost = measure_cost_ratio(runs, until)
        score_notes = filter(
            None, (initial_check.note, unshared.note if unshared else None, *note_setting_assumptions(runs))
        )
        step_notes = (
            self._note_step_differences(trained, at_steps, until) if self.request.compared_at is XAxis.step else ()
        )
        return replace(
            values,
            conditions=tuple(condition.accepting() for condition in checked) if self.options.accept else checked,
            until=until,
            alternatives=tuple(alternatives),
            cost=cost,
            remarks=(
                *axis_notes,
                *note_large_cost(runs, cost),
                *step_notes,
                *score_notes,
                *build_training_notes(runs, self.request.compared_at),
            ),
            by_run=full_length | {run: measurement.value for run, measurement in measured.items() if self.at_steps},
        )

    def _find_sign_change(
        self, values: UnitDifferences, sides: Sequence[RunIdsByPair], measured: Mapping[str, RunMeasurement]
    ) -> SignChange | None:
        axes = list_pairing_axes(self.histories.runs)
        if not axes:
            return None
        if values.samples is None:
            return find_sign_change(axes, [self._subtract_pairs(self.selection.pairs, measured)], average_pairs_by_unit)
        levels = self._average_sides(sides, self._to_test_scale(measured))
        return find_sign_change(
            axes, levels, lambda part: _build_unpaired_samples(part, sides).to_sensitivity_case(Doubt.reversal)
        )

    def _make_last_step_case(
        self, values: UnitDifferences, sides: Sequence[RunIdsByPair], measured: Mapping[str, RunMeasurement]
    ) -> Iterator[SensitivityCase]:
        """The differences at the last evaluation, if they clearly depart from the late mean, which would hide that."""
        lasts = {run: measurement.last for run, measurement in measured.items()}
        changes = {run: measurement.last - measurement.value for run, measurement in measured.items()}
        if np.isnan([lasts[run] for run in _list_run_ids(*sides)]).any() or not any(changes.values()):
            return
        change = _recompute_differences(values, sides, self._average_sides(sides, changes))
        if two_sided_p_value(replace(change, shared_variance=0.0).estimate(ONE_LOOK)) < _LAST_STEP_ALPHA:
            last = _recompute_differences(values, sides, self._average_sides(sides, lasts))
            yield SensitivityCase(Doubt.last_step, last.values, last.bases, samples=last.samples)

    def _find_cutoff_step(self, trained: Sequence[RunUsage]) -> int | None:
        histories, key = self.histories, self.endpoint.key
        if histories.runs.until is not None and {run.length for run in trained} == {histories.runs.until}:
            return histories.runs.until
        by_run = dict(zip(histories.run_ids, histories.last_compared_steps(key).tolist(), strict=True))
        horizons = {by_run[str(run.run_id)] for run in trained}
        is_cut = len(horizons) == 1 and max(horizons) < max(run.length for run in trained)
        is_by_step = self.request.budget is XAxis.step
        return max(horizons) if is_cut and is_by_step and not histories.has_late_final_result(key) else None

    def _note_step_differences(
        self, trained: Sequence[RunUsage], measured: Mapping[str, RunMeasurement], until: int | None
    ) -> tuple[ComparisonNote, ...]:
        """A remark if the runs have different numbers of steps, or were evaluated at different intervals."""

        def make_note(label: str, text: str) -> tuple[ComparisonNote]:
            return (ComparisonNote(NoteKind.steps, self.selection.variants, text, label),)

        if until is not None and until == self.histories.runs.until:
            return make_note(f"compared up to step {until}", "the trials had ended there before they trained on")
        if until is not None:
            return make_note(f"compared up to step {until}", "the last step at which all complete runs can be compared")
        lengths = {
            name: sorted({run.length for run in trained if run.variant == name}) for name in self.selection.variants
        }
        lengths = {name: steps for name, steps in lengths.items() if steps}
        if len(set(map(tuple, lengths.values()))) > 1:
            listing = ", ".join(f"{variant} {' or '.join(map(str, steps))}" for variant, steps in lengths.items())
            return make_note("compared after different numbers of steps", listing)
        denser = {run.variant for run in trained if run.run_id in measured and measured[str(run.run_id)].omitted}
        if denser and denser < set(lengths):
            return make_note(
                "compared at the steps that both have", f"{' and '.join(sorted(denser))} was evaluated more often"
            )
        return ()


def _recompute_differences(
    values: UnitDifferences, sides: Sequence[RunIdsByPair], levels: Sequence[Mapping[PairKey, float]]
) -> UnitDifferences:
    """Repeats a comparison with other `levels` of its two sides."""
    if values.samples is not None:
        return replace(values, samples=_build_unpaired_samples(levels, sides), alternatives=())
    by_unit = _average_by_unit({pair_key: levels[0][pair_key] - levels[1][pair_key] for pair_key in levels[0]})
    return replace(values, values=by_unit.values, alternatives=(), resolution=0.0)


def average_pairs_by_unit(sides: ValuesBySide) -> SensitivityCase:
    """The mean difference of each unit, for `find_sign_change`."""
    by_unit = _average_by_unit(sides[0])
    return SensitivityCase(Doubt.reversal, by_unit.values, by_unit.bases)


def _make_shifted_case(values: UnitDifferences, shift: float, doubt: Doubt) -> SensitivityCase:
    if values.samples is None:
        return SensitivityCase(doubt, values.values + shift, values.bases)
    of = replace(values.samples.of, values=values.samples.of.values + shift)
    return replace(values.samples, of=of).to_sensitivity_case(doubt)


def _list_run_ids(*sides: RunIdsByPair) -> list[str]:
    return [run for side in sides for row in side.values() for run in row]


def _drop_untrained(run_ids: Iterable[str]) -> list[str]:
    return [run for run in run_ids if not run.endswith(UNTRAINED_SUFFIX)]


def _mean(values: Sequence[float], weights: SideWeights = None) -> float:
    return sum(values) / len(values) if weights is None else float(np.dot(values, weights))


def _average_by_unit(values: Mapping[PairKey, float]) -> UnitSample:
    """The mean over the axes for each unit, sorted by base model and seed."""
    units: dict[tuple[int, int], list[float]] = {}
    for pair_key, value in values.items():
        units.setdefault(pair_key.unit, []).append(value)
    order = sorted(units)
    means = np.array([_mean(units[unit]) for unit in order], dtype=np.float64)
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


def _compute_run_weights(pairs: RunIdsByPair, side_size: int, baseline_weights: SideWeights) -> list[dict[str, float]]:
    """For each unit, the weight of every run in its difference. The weights of each side sum to 1 or -1."""
    units: dict[tuple[int, int], list[tuple[str, ...]]] = {}
    for pair_key, row in pairs.items():
        units.setdefault(pair_key.unit, []).append(row)
    weights_by_unit = []
    for _, rows in sorted(units.items()):
        pair_weight = 1 / len(rows)
        weights: dict[str, float] = {}
        for row in rows:
            variant_runs, baseline_runs = row[:side_size], row[side_size:]
            weights |= {run: pair_weight / len(variant_runs) for run in variant_runs}
            shares = baseline_weights or [1 / len(baseline_runs)] * len(baseline_runs)
            weights |= {run: -pair_weight * share for run, share in zip(baseline_runs, shares, strict=True)}
        weights_by_unit.append(weights)
    return weights_by_unit


def _keep_common_axis_values(sides: Sequence[RunIdsByPair]) -> list[RunIdsByPair]:
    """Keeps the axis values that both sides have, and the units that have all of them. Their means are comparable."""
    common = {pair_key.axes for pair_key in sides[0]} & {pair_key.axes for pair_key in sides[1]}
    return [
        {
            pair_key: row
            for pair_key, row in side.items()
            if pair_key.axes in common and all(pair_key._replace(axes=axes) in side for axes in common)
        }
        for side in sides
    ]


def _build_unpaired_samples(
    levels: Sequence[Mapping[PairKey, float]], sides: Sequence[RunIdsByPair]
) -> UnpairedSamples:
    of, against = map(_average_by_unit, levels)
    is_untrained = [all(row[0].endswith(UNTRAINED_SUFFIX) for row in side.values()) for side in sides]
    of = of.average_to_one_unit(against.bases) if is_untrained[0] else of
    return UnpairedSamples(of, against.average_to_one_unit(of.bases) if is_untrained[1] else against)


def _advise_more_evaluations(variant: str, step: float, x: XAxis) -> Condition:
    """Advises four evaluations up to this step, so that one of them falls into the last quarter."""
    every = max(1, int(step / 4))
    frequency = "after every step" if every == 1 else f"at least every {pluralize(every, 'step')}"
    reason = f"{variant} is compared{x.at_equal} near step {step:.0f}, between distant evaluations"
    return conditions.make_sparse_eval_failure(reason, f"evaluate it {frequency} (evaluation.every={every})")
