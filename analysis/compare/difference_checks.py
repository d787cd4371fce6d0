"""Finds what limits a comparison: unused runs, failed conditions, cases that its test must withstand, and notes."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

import numpy as np

from minrl.analysis.compare import conditions
from minrl.analysis.compare.base_noise import estimate_shared_base_variance
from minrl.analysis.compare.before_training import check_initial_scores
from minrl.analysis.compare.compared_runs import ComparedRuns
from minrl.analysis.compare.compared_sides import ComparedSides
from minrl.analysis.compare.compared_steps import find_cutoff_step, note_step_differences
from minrl.analysis.compare.conditions import Condition, merge_failed_conditions
from minrl.analysis.compare.cost_ratio import measure_cost_ratio, note_large_cost
from minrl.analysis.compare.earlier_looks import find_earlier_looks, note_earlier_looks
from minrl.analysis.compare.estimator import (
    Doubt,
    SensitivityCase,
    two_sided_p_value,
)
from minrl.analysis.compare.evaluation_notes import note_evaluation
from minrl.analysis.compare.notes import ComparisonNote
from minrl.analysis.compare.provenance import read_provenance
from minrl.analysis.compare.reversals import SignChange, find_sign_change, note_sign_change
from minrl.analysis.compare.run_usage import NO_PARTNER, NOT_MEASURED, RunUsage
from minrl.analysis.compare.same_measure import check_same_measure, note_setting_assumptions
from minrl.analysis.compare.same_origin import check_same_origin
from minrl.analysis.compare.same_problems import bound_unshared_effect, check_same_problems
from minrl.analysis.compare.same_training import check_same_training
from minrl.analysis.compare.selection import (
    RunIdsByPair,
    list_pairing_axes,
)
from minrl.analysis.compare.training_notes import build_training_notes
from minrl.analysis.compare.unit_differences import (
    UnitDifferences,
    average_by_unit,
    average_pairs_by_unit,
    build_unpaired_samples,
    list_run_ids,
)
from minrl.analysis.measures.collapses import CollapseDetector
from minrl.analysis.measures.endpoints import (
    LOG_RATIO,
    Endpoint,
    late_mean,
)
from minrl.analysis.measures.shared_steps import RunMeasurement
from minrl.analysis.measures.statuses import CompletionStatus, find_run_endings
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs.untrained import UNTRAINED_VARIANT
from minrl.analysis.statistics.looks import ONE_LOOK

_LAST_STEP_ALPHA = 0.01  # low, so that noise at the last step rarely puts a result in doubt


def account_for_runs(compared: ComparedSides, used: set[str]) -> tuple[RunUsage, ...]:
    """Records for every selected or missing run whether it is used, and why not."""
    histories = compared.histories
    selection = compared.selection
    ends = find_run_endings(histories, compared.endpoint, not compared.at_steps)
    provenances = read_provenance(histories.runs)
    sparse_ids = histories.find_sparse_runs(compared.endpoint) if compared.at_steps else frozenset()
    collapses = CollapseDetector(histories).find_collapses(compared.endpoint)
    complete = {run for run, ending in ends.items() if ending.status is CompletionStatus.complete}
    paired = {run for row in selection.pairs.values() if set(row) <= complete for run in row}
    lengths = dict(zip(histories.run_ids, histories.length.tolist(), strict=True))
    is_planned = dict(zip(histories.run_ids, histories.is_standard.tolist(), strict=True))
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
            is_planned=is_planned[run],
            collapse=collapses.get(run),
            reported=provenances[run].reported if run in provenances else "",
            names=histories.runs.display_names,
        )
        accounts.append(account)
    return (*accounts, *selection.list_missing_runs(histories.runs))


def add_conditions(
    compared: ComparedSides,
    values: UnitDifferences,
    sides: Sequence[RunIdsByPair],
    groups: Sequence[Sequence[str]],
    measured: Mapping[str, RunMeasurement],
    sparse_failure: Condition | None,
) -> UnitDifferences:
    """Adds the conditions, the cases that a test must withstand, the remarks, and the value of each run."""
    complete = {run.run_id for run in values.accounts if run.used and run.condition is CompletionStatus.complete}
    at_steps = {run: measurement for run, measurement in measured.items() if run in complete and compared.at_steps}
    variants, share = (compared.selection.of, compared.selection.against), compared.request.share
    run_ids = list_run_ids(sides[0]), list_run_ids(sides[1])
    runs = ComparedRuns(compared.histories, compared.endpoint, variants, run_ids, groups, at_steps)
    if compared.options.counts_base_noise:
        base_weight = 1 / len(variants[1]) if share is None else 1 - share
        values = replace(values, shared_variance=base_weight**2 * estimate_shared_base_variance(runs, measured))
    if share is not None and variants[1][1] == UNTRAINED_VARIANT:
        # Some checks skip the base model. They must still compare the two trained variants.
        leaders = [row[0] for row in sides[1].values()]
        runs = replace(runs, variants=(variants[0], variants[1][:1]), sides=(run_ids[0], leaders))
    return _DifferenceChecker(compared, runs, values, sides, measured).check(sparse_failure)


class _DifferenceChecker:
    """The checks of one comparison. Several of them give a condition or a case, and also a note."""

    def __init__(
        self,
        compared: ComparedSides,
        runs: ComparedRuns,
        values: UnitDifferences,
        sides: Sequence[RunIdsByPair],
        measured: Mapping[str, RunMeasurement],
    ) -> None:
        self._compared, self._runs, self._values, self._sides, self._measured = compared, runs, values, sides, measured
        self._trained = [run for run in values.accounts if run.used and not run.is_untrained]
        self._unshared = bound_unshared_effect(runs)
        self._initial = check_initial_scores(runs)
        self._sign_change = self._find_sign_change()
        self._until = find_cutoff_step(compared, self._trained)
        self._cost = measure_cost_ratio(runs, self._until)
        self._looks = find_earlier_looks(compared.histories.runs, sides, is_paired=values.samples is None)

    def check(self, sparse_failure: Condition | None) -> UnitDifferences:
        """The differences with the results of all checks."""
        compared, histories = self._compared, self._compared.histories
        same_training, training_notes = check_same_training(self._runs)
        same_origin, origin_notes = check_same_origin(self._runs)
        checked = (*self._check_conditions(sparse_failure), *same_training, *same_origin)
        by_run = dict(zip(histories.run_ids, histories.values(compared.endpoint).tolist(), strict=True))
        if compared.at_steps:
            by_run |= {run: measurement.value for run, measurement in self._measured.items()}
        return replace(
            self._values,
            conditions=tuple(condition.accepting() for condition in checked) if compared.options.accept else checked,
            earlier_looks=self._looks,
            alternatives=(*self._values.alternatives, *self._list_cases()),
            remarks=(*training_notes, *origin_notes, *self._list_remarks()),
            until=self._until,
            cost=self._cost,
            by_run=by_run,
        )

    def _check_conditions(self, sparse_failure: Condition | None) -> tuple[Condition, ...]:
        compared, runs = self._compared, self._runs
        measure = check_same_measure(runs)
        problems = check_same_problems(runs, self._unshared is not None)
        has_known_cause = merge_failed_conditions([measure, problems]) is not None
        if self._initial.failure is not None and not has_known_cause:
            measure = self._initial.failure
        steps = conditions.check_same_steps(runs) if compared.at_steps else Condition(conditions.SAME_STEPS)
        if compared.is_log and len(compared.to_test_scale(self._measured)) < len(self._measured):
            one_value = conditions.make_non_positive_failure()
        else:
            one_value = conditions.check_one_value_per_run(runs)
        all_runs = conditions.check_all_runs_present(is_counted=runs.are_planned)
        draft = conditions.check_not_draft(runs, compared.options.names_metric)
        return (*draft, measure, problems, sparse_failure or steps, one_value, all_runs)

    def _list_cases(self) -> Iterator[SensitivityCase]:
        """The cases that a test must withstand."""
        compared = self._compared
        if self._runs.is_held_out and compared.at_steps and compared.endpoint.measure is late_mean:
            yield from self._make_last_step_case()
        if self._initial.scores is not None and not compared.options.accept:
            yield from self._make_gain_case(self._initial.scores)
        if self._unshared is not None and not compared.options.accept:
            for sign in (1, -1):
                yield make_shifted_case(self._values, sign * self._unshared.reach, Doubt.problems)
        if self._sign_change is not None:
            yield from self._sign_change.extremes

    def _list_remarks(self) -> Iterator[ComparisonNote]:
        compared, runs, request = self._compared, self._runs, self._compared.request
        yield from note_earlier_looks(runs.all_variants, self._looks)
        yield from note_sign_change(runs, self._sign_change, LOG_RATIO if compared.is_log else request.measured.unit)
        yield from note_large_cost(runs, self._cost)
        if request.compared_at is XAxis.step:
            yield from note_step_differences(compared, self._trained, runs.measurements, self._until)
        yield from filter(None, (self._initial.note, self._unshared.note if self._unshared else None))
        yield from note_setting_assumptions(runs)
        if compared.at_steps:
            compared_ids = compared.selection.list_compared_ids(compared.options.unpaired)
            yield from note_evaluation(runs, request.endpoint, compared_ids)
        yield from build_training_notes(runs, request.compared_at)

    def _find_sign_change(self) -> SignChange | None:
        compared, sides = self._compared, self._sides
        axes = list_pairing_axes(compared.histories.runs)
        if not axes:
            return None
        if self._values.samples is None:
            differences = compared.subtract_pairs(compared.selection.pairs, self._measured)
            return find_sign_change(axes, [differences], average_pairs_by_unit)
        levels = compared.average_sides(sides, compared.to_test_scale(self._measured))
        return find_sign_change(
            axes, levels, lambda part: build_unpaired_samples(part, sides).to_sensitivity_case(Doubt.reversal)
        )

    def _make_last_step_case(self) -> Iterator[SensitivityCase]:
        """The differences at the last evaluation, if they clearly depart from the late mean, which would hide that."""
        lasts = {run: measurement.last for run, measurement in self._measured.items()}
        changes = {run: measurement.last - measurement.value for run, measurement in self._measured.items()}
        if np.isnan([lasts[run] for run in list_run_ids(*self._sides)]).any() or not any(changes.values()):
            return
        change = replace(self._subtract_again(changes), shared_variance=0.0)
        if two_sided_p_value(change.estimate(ONE_LOOK)) < _LAST_STEP_ALPHA:
            last = self._subtract_again(lasts)
            yield SensitivityCase(Doubt.last_step, last.values, last.bases, samples=last.samples)

    def _make_gain_case(self, initial_scores: Mapping[str, float]) -> Iterator[SensitivityCase]:
        """The differences of the gains since step 0, if the endpoint has a value for each run."""
        if isinstance(self._compared.request.measured, Endpoint):
            gain_by_run = dict.fromkeys(self._measured, 0.0)  # the base model has gained nothing
            gain_by_run |= {run: self._measured[run].value - initial for run, initial in initial_scores.items()}
            gains = self._subtract_again(gain_by_run)
            yield SensitivityCase(Doubt.before_training, gains.values, gains.bases, samples=gains.samples)

    def _subtract_again(self, by_run: Mapping[str, float]) -> UnitDifferences:
        """Repeats the comparison with other values of its runs."""
        levels = self._compared.average_sides(self._sides, by_run)
        if self._values.samples is not None:
            return replace(self._values, samples=build_unpaired_samples(levels, self._sides), alternatives=())
        by_unit = average_by_unit({pair_key: levels[0][pair_key] - levels[1][pair_key] for pair_key in levels[0]})
        return replace(self._values, values=by_unit.values, alternatives=(), resolution=0.0)


def make_shifted_case(values: UnitDifferences, shift: float, doubt: Doubt) -> SensitivityCase:
    if values.samples is None:
        return SensitivityCase(doubt, values.values + shift, values.bases)
    of = replace(values.samples.of, values=values.samples.of.values + shift)
    return replace(values.samples, of=of).to_sensitivity_case(doubt)
