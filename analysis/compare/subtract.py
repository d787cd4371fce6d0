"""The second step of a comparison: subtracts the selected runs, in pairs or as two samples."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

import numpy as np

from minrl.analysis.compare.compared_sides import ComparedSides
from minrl.analysis.compare.compared_steps import check_interpolation
from minrl.analysis.compare.difference_checks import account_for_runs, add_conditions
from minrl.analysis.compare.estimator import (
    Doubt,
    SensitivityCase,
    UnitSample,
)
from minrl.analysis.compare.failed_runs import impute_failed_pairs, impute_failed_unpaired
from minrl.analysis.compare.provenance import read_provenance
from minrl.analysis.compare.request import ComparisonOptions, ComparisonRequest, SideWeights
from minrl.analysis.compare.run_usage import describe_unused_runs
from minrl.analysis.compare.selection import (
    RunIdsByPair,
    RunSelection,
    describe_absent_variants,
    format_axis_suffix,
)
from minrl.analysis.compare.unit_differences import (
    UnitDifferences,
    average_by_unit,
    build_unpaired_samples,
    list_run_ids,
)
from minrl.analysis.measures.end_scores import EndScoreResolver
from minrl.analysis.measures.endpoints import (
    Endpoint,
    choose_runs_measure,
    get_endpoint,
    with_declared_unit,
)
from minrl.analysis.measures.histories import RunHistories
from minrl.analysis.measures.metric_aliases import find_metrics_named_like
from minrl.analysis.measures.pair_endpoints import PairEndpoint
from minrl.analysis.measures.shared_steps import RunMeasurement
from minrl.analysis.measures.statuses import CompletionStatus
from minrl.analysis.runs import UNTRAINED_SUFFIX, Runs
from minrl.analysis.statistics.rounding import are_tied_before_rounding, find_tie_resolution
from minrl.analysis.statistics.unpaired import is_confounded_by_base


def with_common_endpoint(
    pool: Runs, selection: RunSelection, request: ComparisonRequest, options: ComparisonOptions
) -> ComparisonRequest:
    """Replaces an endpoint such as end_score by the evaluation that the compared runs have (`EndScoreResolver`).

    It also adds what their result measures, and the k of their pass@k.
    """
    histories = RunHistories(pool).select_runs(selection.run_ids) if selection.runs else RunHistories(pool)
    name = EndScoreResolver(histories).resolve(request.endpoint, selection.list_compared_ids(options.unpaired))
    logged_key = histories.resolve_key(get_endpoint(name).key)
    return replace(request, endpoint=name, measure=choose_runs_measure(pool), logged_key=logged_key)


def compute_unit_differences(
    pool: Runs, selection: RunSelection, request: ComparisonRequest, options: ComparisonOptions
) -> UnitDifferences:
    """`of` minus `against`, in pairs or as two samples. Runs that are not selected have no influence on it."""
    if request.custom_endpoint is None and pool.declared.stated and isinstance(request.measured, Endpoint):
        request = replace(
            request, custom_endpoint=with_declared_unit(get_endpoint(request.endpoint, request.measure), pool)
        )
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
    histories = RunHistories(pool).select_runs(selection.run_ids)
    compared = ComparedSides(histories, selection, request, options)
    if absent := selection.absent:
        started = sorted(set(absent) & {run.variant for run in selection.runs})
        missing = describe_absent_variants(absent, format_axis_suffix(request.at)) + (
            f"; {', '.join(started)} not finished" if started else ""
        )
        return UnitDifferences(np.empty(0), (), (), account_for_runs(compared, set()), absent=absent, missing=missing)
    if not request.has_value:
        return UnitDifferences(np.empty(0), (), (), missing=f"{request.measured.words} is not defined")
    values = _subtract_sides(compared)
    if collapsed := [run.run_id for run in values.accounts if run.collapse and run.used]:
        without = _subtract_sides(replace(compared, selection=selection.without(collapsed)))
        values = replace(values, without=without if without.n else None)
    if values.n and request.share is not None:
        ends = [_subtract_sides(replace(compared, request=replace(request, share=share))) for share in (0.0, 1.0)]
        values = replace(values, share_ends=tuple(ends))
    elif values.n and not compared.is_log and _is_kl(request.measured):
        ratio = _subtract_sides(replace(compared, is_ratio=True))
        values = replace(values, ratio=ratio if ratio.counts == values.counts and ratio.keeps_numbers else None)
    return values


def _is_kl(endpoint: Endpoint | PairEndpoint) -> bool:
    """KL is skewed: a few runs are far above the others, which gives a t test of differences too many stars."""
    return isinstance(endpoint, Endpoint) and bool(find_metrics_named_like("kl", [endpoint.key]))


def _subtract_sides(compared: ComparedSides) -> UnitDifferences:
    """The differences: paired if the selection allows it, and otherwise of two samples if possible."""
    selection = compared.selection
    side_size = len(compared.selection.of)
    measured = compared.measure_runs(selection.pairs.values())
    differences = compared.subtract_pairs(selection.pairs, measured)
    pairs = {pair_key: selection.pairs[pair_key] for pair_key in differences}
    by_unit = average_by_unit(differences)
    used = {run for row in pairs.values() for run in row}
    run_weights = _compute_run_weights(pairs, side_size, compared.request.side_weights[1])
    is_paired = selection.is_paired(pairs, compared.options.unpaired) and not _has_doubtful_copies(compared, measured)
    if not is_paired and (values := _compare_unpaired(compared)) is not None:
        all_paired = used == {run.run_id for run in values.accounts if run.used} and compared.at_steps
        if all_paired and selection.may_pair(compared.options.unpaired):
            return replace(values, **vars(by_unit), weights=run_weights)
        return values
    if not pairs:
        accounts = account_for_runs(compared, set())
        missing = f"no seed has all of its runs with this measured: {'; '.join(describe_unused_runs(accounts))}"
        return UnitDifferences(np.empty(0), (), (), accounts, missing=missing)
    sides = [
        {pair_key: row[:side_size] for pair_key, row in pairs.items()},
        {pair_key: row[side_size:] for pair_key, row in pairs.items()},
    ]
    levels = compared.average_sides(sides, compared.to_test_scale(measured))
    resolution = 0.0
    if compared.at_steps and not compared.is_log:
        scores = [average_by_unit(side).values for side in levels]
        resolution = find_tie_resolution(*scores)
        if are_tied_before_rounding(*scores):
            by_unit = replace(by_unit, values=np.full(len(by_unit.values), by_unit.values.mean()))
    bias, sparse_failure = check_interpolation(compared, *(list(side.values()) for side in sides))
    alternatives = [*impute_failed_pairs(compared, differences), *_make_unpartnered_case(compared, by_unit, used)]
    if bias:
        alternatives.append(SensitivityCase(Doubt.interpolation, by_unit.values - bias, by_unit.bases))
    values = UnitDifferences(
        by_unit.values, by_unit.bases, by_unit.seeds, account_for_runs(compared, used), tuple(alternatives)
    )
    values = replace(values, weights=run_weights, resolution=resolution)
    return add_conditions(compared, values, sides, list(pairs.values()), measured, sparse_failure)


def _compare_unpaired(compared: ComparedSides) -> UnitDifferences | None:
    """Compares the sides as two samples. None if a side has no measured run, or if pairs are required."""
    if not isinstance(compared.request.measured, Endpoint):
        return None
    sides: list[RunIdsByPair] = [
        compared.selection.match_ended_runs(side) for side in (compared.selection.of, compared.selection.against)
    ]
    measured = compared.measure_runs([list_run_ids(*sides)])
    numbers = compared.to_test_scale(measured)
    sides = _keep_common_axis_values(
        [{pair_key: row for pair_key, row in side.items() if set(row) <= numbers.keys()} for side in sides]
    )
    if not all(sides):
        return None
    levels = compared.average_sides(sides, numbers)
    samples = build_unpaired_samples(levels, sides)
    if is_confounded_by_base(samples.of.bases, samples.against.bases):
        return None
    bias, sparse_failure = check_interpolation(compared, *([list_run_ids(side)] for side in sides))
    alternatives = list(impute_failed_unpaired(compared, levels, sides))
    if bias:
        shifted = replace(samples, of=replace(samples.of, values=samples.of.values - bias))
        alternatives.append(shifted.to_sensitivity_case(Doubt.interpolation))
    accounts = tuple(
        run
        for run in account_for_runs(compared, set(list_run_ids(*sides)))
        if run.condition is not CompletionStatus.not_run
    )
    values = UnitDifferences(samples.differences, samples.of.bases, samples.of.seeds, accounts, tuple(alternatives))
    by_axes = [
        list_run_ids(*({pair_key: row for pair_key, row in side.items() if pair_key.axes == axes} for side in sides))
        for axes in dict.fromkeys(pair_key.axes for pair_key in sides[0])
    ]
    return add_conditions(compared, replace(values, samples=samples), sides, by_axes, measured, sparse_failure)


def _has_doubtful_copies(compared: ComparedSides, measured: Mapping[str, RunMeasurement]) -> bool:
    """Whether the import took a result for the untrained model only by its name, and `trusts_names` is off."""
    provenances = read_provenance(compared.histories.runs)
    copies = {
        measurement.value
        for run, measurement in measured.items()
        if run.endswith(UNTRAINED_SUFFIX) and run in provenances
    }
    return not compared.options.trusts_names and len(copies) == 1 and bool(compared.histories.is_unplanned.all())


def _make_unpartnered_case(compared: ComparedSides, pairs: UnitSample, used: set[str]) -> Iterator[SensitivityCase]:
    """If the runs without a partner reverse the sign: the pairs' differences, shifted to the mean of all runs."""
    selection = compared.selection
    is_extra = (
        run.has_ended and run.run_id not in used and run.run_id not in compared.failed_run_ids for run in selection.runs
    )
    if not any(is_extra) or (unpaired := _compare_unpaired(compared)) is None or unpaired.samples is None:
        return
    unpaired_mean = float(unpaired.samples.differences.mean())
    paired_mean = float(pairs.values.mean())
    if unpaired_mean * paired_mean < 0:
        yield SensitivityCase(
            Doubt.unpartnered, pairs.values + unpaired_mean - paired_mean, pairs.bases, is_for_sign=True
        )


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
            for run in variant_runs:  # a run that does not use an axis is in several pairs
                weights[run] = weights.get(run, 0.0) + pair_weight / len(variant_runs)
            shares = baseline_weights or [1 / len(baseline_runs)] * len(baseline_runs)
            for run, share in zip(baseline_runs, shares, strict=True):
                weights[run] = weights.get(run, 0.0) - pair_weight * share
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
