"""Finds what limits a comparison: unused runs, failed conditions, cases that its test must withstand, and notes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

import numpy as np

from minrl.analysis.compare import conditions
from minrl.analysis.compare.base_noise import estimate_shared_base_variance
from minrl.analysis.compare.before_training import InitialScoreCheck, check_initial_scores
from minrl.analysis.compare.compared_runs import ComparedRuns
from minrl.analysis.compare.compared_sides import ComparedSides
from minrl.analysis.compare.conditions import Condition, merge_failed_conditions
from minrl.analysis.compare.cost_ratio import measure_cost_ratio, note_large_cost
from minrl.analysis.compare.earlier_looks import count_units_at_looks, note_earlier_looks
from minrl.analysis.compare.estimator import (
    Doubt,
    SensitivityCase,
    two_sided_p_value,
)
from minrl.analysis.compare.evaluation_notes import note_evaluation
from minrl.analysis.compare.notes import ComparisonNote, NoteKind
from minrl.analysis.compare.provenance import read_provenance
from minrl.analysis.compare.reversals import SignChange, find_sign_change, note_sign_change
from minrl.analysis.compare.run_usage import NO_PARTNER, NOT_MEASURED, RunUsage
from minrl.analysis.compare.same_measure import check_same_measure, note_setting_assumptions
from minrl.analysis.compare.same_origin import check_same_origin
from minrl.analysis.compare.same_problems import UnsharedProblems, bound_unshared_effect, check_same_problems
from minrl.analysis.compare.same_training import check_same_training
from minrl.analysis.compare.selection import (
    PairKey,
    RunIdsByPair,
    list_pairing_axes,
)
from minrl.analysis.compare.training_notes import build_training_notes
from minrl.analysis.compare.unit_differences import (
    UnitDifferences,
    average_by_unit,
    average_pairs_by_unit,
    average_side,
    build_unpaired_samples,
    list_run_ids,
)
from minrl.analysis.measures.budget import END_OF_BUDGET, MAX_EVALUATION_GAP, EqualBudgetCurves
from minrl.analysis.measures.collapses import CollapseDetector
from minrl.analysis.measures.endpoints import (
    LOG_RATIO,
    Endpoint,
    late_mean,
)
from minrl.analysis.measures.pair_endpoints import PairEndpoint
from minrl.analysis.measures.shared_steps import RunMeasurement
from minrl.analysis.measures.statuses import CompletionStatus, find_run_endings
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import UNTRAINED_SUFFIX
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
    is_planned = dict(zip(histories.run_ids, histories.uses_minrl_trainer.tolist(), strict=True))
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
    variants = compared.selection.of, compared.selection.against
    runs = ComparedRuns(
        compared.histories,
        compared.endpoint,
        variants,
        (list_run_ids(sides[0]), list_run_ids(sides[1])),
        groups,
        at_steps,
    )
    if compared.options.counts_base_noise:
        base_weight = 1 / len(variants[1]) if compared.request.share is None else 1 - compared.request.share
        values = replace(values, shared_variance=base_weight**2 * estimate_shared_base_variance(runs, measured))
    if compared.request.share is not None and variants[1][1] == UNTRAINED_VARIANT:
        # Some checks skip the base model. They must still compare the two trained variants.
        leaders = [row[0] for row in sides[1].values()]
        runs = replace(runs, variants=(variants[0], variants[1][:1]), sides=(runs.sides[0], leaders))

    unshared = bound_unshared_effect(runs)
    initial_check = check_initial_scores(runs)
    same_training, training_notes = check_same_training(runs)
    same_origin, origin_notes = check_same_origin(runs)
    checked = _check_conditions(compared, runs, measured, initial_check, unshared, sparse_failure)
    checked += (*same_training, *same_origin)

    cases = list(values.alternatives)
    if runs.is_held_out and compared.at_steps and compared.endpoint.measure is late_mean:
        cases += _make_last_step_case(compared, values, sides, measured)
    if initial_check.scores is not None and not compared.options.accept:
        cases += _make_gain_case(compared, values, sides, measured, initial_check.scores)
    if unshared is not None and not compared.options.accept:
        cases += [make_shifted_case(values, sign * unshared.reach, Doubt.problems) for sign in (1, -1)]
    sign_change = _find_sign_change(compared, values, sides, measured)
    if sign_change is not None:
        cases += sign_change.extremes

    trained = [run for run in values.accounts if run.used and not run.is_untrained]
    until = _find_cutoff_step(compared, trained)
    cost = measure_cost_ratio(runs, until)
    unit = LOG_RATIO if compared.is_log else compared.request.measured.unit
    looks = count_units_at_looks(compared.histories.runs, sides, is_paired=values.samples is None)
    remarks = [*training_notes, *origin_notes, *note_earlier_looks(runs.all_variants, looks)]
    remarks += [*note_sign_change(runs, sign_change, unit), *note_large_cost(runs, cost)]
    if compared.request.compared_at is XAxis.step:
        remarks += _note_step_differences(compared, trained, at_steps, until)
    remarks += filter(None, (initial_check.note, unshared.note if unshared else None, *note_setting_assumptions(runs)))
    if compared.at_steps:
        compared_ids = compared.selection.list_compared_ids(compared.options.unpaired)
        remarks += note_evaluation(runs, compared.request.endpoint, compared_ids)
    remarks += build_training_notes(runs, compared.request.compared_at)

    by_run = dict(zip(compared.histories.run_ids, compared.histories.values(compared.endpoint).tolist(), strict=True))
    if compared.at_steps:
        by_run |= {run: measurement.value for run, measurement in measured.items()}
    return replace(
        values,
        conditions=tuple(condition.accepting() for condition in checked) if compared.options.accept else checked,
        looks_taken=looks,
        alternatives=tuple(cases),
        remarks=tuple(remarks),
        until=until,
        cost=cost,
        by_run=by_run,
    )


def _check_conditions(
    compared: ComparedSides,
    runs: ComparedRuns,
    measured: Mapping[str, RunMeasurement],
    initial_check: InitialScoreCheck,
    unshared: UnsharedProblems | None,
    sparse_failure: Condition | None,
) -> tuple[Condition, ...]:
    measure = check_same_measure(runs)
    problems = check_same_problems(runs, unshared is not None)
    has_known_cause = merge_failed_conditions([measure, problems]) is not None
    if initial_check.failure is not None and not has_known_cause:
        measure = initial_check.failure
    if sparse_failure is not None:
        steps = sparse_failure
    elif compared.at_steps:
        steps = conditions.check_same_steps(runs)
    else:
        steps = Condition(conditions.SAME_STEPS)
    if compared.is_log and len(compared.to_test_scale(measured)) < len(measured):
        one_value = conditions.make_non_positive_failure()
    else:
        one_value = conditions.check_one_value_per_run(runs)
    all_runs = conditions.check_all_runs_present(is_counted=runs.are_planned)
    draft = conditions.check_not_draft(runs, compared.options.names_metric)
    return (*draft, measure, problems, steps, one_value, all_runs)


def check_interpolation(
    compared: ComparedSides, of: Sequence[Sequence[str]], against: Sequence[Sequence[str]]
) -> tuple[float, Condition | None]:
    """The part of the difference that interpolation causes, and a failed condition if evaluations are too rare."""
    x = compared.request.compared_at
    window = END_OF_BUDGET if isinstance(compared.request.measured, PairEndpoint) else None
    if x is XAxis.step:
        return 0.0, None
    if compared.request.share is not None:
        against = [_drop_untrained(row) for row in against]
    budget = EqualBudgetCurves(compared.histories, x)
    if end_steps := budget.find_sparsely_evaluated(compared.endpoint, of, against, window):
        return 0.0, _advise_more_evaluations(compared, end_steps)
    bias = budget.estimate_interpolation_bias(compared.endpoint, of, against, window)
    if compared.is_log and bias:  # a small change of a logarithm is the change divided by the value
        bias /= average_side(
            [measurement.value for measurement in compared.measure_runs([[*of[0], *against[0]]]).values()]
        )
    return bias, None


def _find_sign_change(
    compared: ComparedSides,
    values: UnitDifferences,
    sides: Sequence[RunIdsByPair],
    measured: Mapping[str, RunMeasurement],
) -> SignChange | None:
    axes = list_pairing_axes(compared.histories.runs)
    if not axes:
        return None
    if values.samples is None:
        return find_sign_change(
            axes, [compared.subtract_pairs(compared.selection.pairs, measured)], average_pairs_by_unit
        )
    levels = compared.average_sides(sides, compared.to_test_scale(measured))
    return find_sign_change(
        axes, levels, lambda part: build_unpaired_samples(part, sides).to_sensitivity_case(Doubt.reversal)
    )


def _make_last_step_case(
    compared: ComparedSides,
    values: UnitDifferences,
    sides: Sequence[RunIdsByPair],
    measured: Mapping[str, RunMeasurement],
) -> Iterator[SensitivityCase]:
    """The differences at the last evaluation, if they clearly depart from the late mean, which would hide that."""
    lasts = {run: measurement.last for run, measurement in measured.items()}
    changes = {run: measurement.last - measurement.value for run, measurement in measured.items()}
    if np.isnan([lasts[run] for run in list_run_ids(*sides)]).any() or not any(changes.values()):
        return
    change = _recompute_differences(values, sides, compared.average_sides(sides, changes))
    if two_sided_p_value(replace(change, shared_variance=0.0).estimate(ONE_LOOK)) < _LAST_STEP_ALPHA:
        last = _recompute_differences(values, sides, compared.average_sides(sides, lasts))
        yield SensitivityCase(Doubt.last_step, last.values, last.bases, samples=last.samples)


def _make_gain_case(
    compared: ComparedSides,
    values: UnitDifferences,
    sides: Sequence[RunIdsByPair],
    measured: Mapping[str, RunMeasurement],
    initial_scores: Mapping[str, float],
) -> Iterator[SensitivityCase]:
    """The differences of the gains since step 0, if the endpoint has a value for each run."""
    if isinstance(compared.request.measured, Endpoint):
        gain_by_run = dict.fromkeys(measured, 0.0)  # the base model has gained nothing
        gain_by_run |= {run: measured[run].value - initial for run, initial in initial_scores.items()}
        gains = _recompute_differences(values, sides, compared.average_sides(sides, gain_by_run))
        yield SensitivityCase(Doubt.before_training, gains.values, gains.bases, samples=gains.samples)


def _find_cutoff_step(compared: ComparedSides, trained: Sequence[RunUsage]) -> int | None:
    histories, key = compared.histories, compared.endpoint.key
    if histories.runs.until is not None and {run.length for run in trained} == {histories.runs.until}:
        return histories.runs.until
    by_run = dict(zip(histories.run_ids, histories.last_compared_steps(key).tolist(), strict=True))
    horizons = {by_run[str(run.run_id)] for run in trained}
    is_cut = len(horizons) == 1 and max(horizons) < max(run.length for run in trained)
    is_by_step = compared.request.budget is XAxis.step
    return max(horizons) if is_cut and is_by_step and not histories.has_late_final_result(key) else None


def _note_step_differences(
    compared: ComparedSides, trained: Sequence[RunUsage], measured: Mapping[str, RunMeasurement], until: int | None
) -> tuple[ComparisonNote, ...]:
    """A remark if the runs have different numbers of steps, or were evaluated at different intervals."""

    def make_note(label: str, text: str) -> tuple[ComparisonNote]:
        return (ComparisonNote(NoteKind.steps, compared.selection.variants, text, label),)

    if until is not None and until == compared.histories.runs.until:
        return make_note(f"compared up to step {until}", "the trials had ended there before they trained on")
    if until is not None:
        return make_note(f"compared up to step {until}", "the last step at which all complete runs can be compared")
    lengths = {
        name: sorted({run.length for run in trained if run.variant == name}) for name in compared.selection.variants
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
        return replace(values, samples=build_unpaired_samples(levels, sides), alternatives=())
    by_unit = average_by_unit({pair_key: levels[0][pair_key] - levels[1][pair_key] for pair_key in levels[0]})
    return replace(values, values=by_unit.values, alternatives=(), resolution=0.0)


def make_shifted_case(values: UnitDifferences, shift: float, doubt: Doubt) -> SensitivityCase:
    if values.samples is None:
        return SensitivityCase(doubt, values.values + shift, values.bases)
    of = replace(values.samples.of, values=values.samples.of.values + shift)
    return replace(values.samples, of=of).to_sensitivity_case(doubt)


def _drop_untrained(run_ids: Iterable[str]) -> list[str]:
    return [run for run in run_ids if not run.endswith(UNTRAINED_SUFFIX)]


def _advise_more_evaluations(compared: ComparedSides, end_steps: Mapping[str, float]) -> Condition:
    """Advises four evaluations up to the earliest of these steps, so that one of them falls into the last quarter.

    end_steps: by run_id, the step at which a sparsely evaluated run is compared.
    """
    variant_by_run = {str(run.run_id): run.variant for run in compared.selection.runs}
    earliest_run = min(end_steps, key=end_steps.__getitem__)
    step, at_equal = end_steps[earliest_run], compared.request.compared_at.at_equal
    reason = f"{variant_by_run[earliest_run]} is compared{at_equal} near step {step:.0f}, between distant evaluations"
    every = max(1, int(step / 4))
    variants = sorted({variant_by_run[run] for run in end_steps})
    if every > MAX_EVALUATION_GAP * step:
        remedy = "train the cheaper variant for more steps"
    elif not compared.histories.uses_minrl_trainer.all():
        frequency = "after every step" if every == 1 else f"at least every {every} steps"
        remedy = f"evaluate {' and '.join(variants)} {frequency}"
    else:  # the setting alone would keep the finished trials as they are
        remedy = f"set evaluation.every={every}, and run the sweep with --retrain --variants {','.join(variants)}"
    return conditions.make_sparse_eval_failure(reason, remedy)
