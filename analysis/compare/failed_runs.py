"""Computes the differences again, with the worst case in place of each failed run.

A result must not rest on a value that was not measured. So a test must hold for each `SensitivityCase`, too. These do
not change the mean or its interval.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import compress

import numpy as np

from minrl.analysis.compare.compared_sides import ComparedSides
from minrl.analysis.compare.estimator import Doubt, SensitivityCase
from minrl.analysis.compare.selection import PairKey, RunIdsByPair
from minrl.analysis.compare.unit_differences import average_by_unit, average_side, build_unpaired_samples
from minrl.analysis.measures.collapses import CollapseDetector
from minrl.analysis.measures.endpoints import WINDOW_SHARE, late_mean
from minrl.analysis.measures.headlines import is_higher_better
from minrl.analysis.measures.shared_steps import measure_at_shared_steps


def impute_failed_pairs(compared: ComparedSides, differences: Mapping[PairKey, float]) -> Iterator[SensitivityCase]:
    """The differences again, with failed runs counted against each side in turn.

    A failed run of that side counts as the lowest value. If less can be better, a failed run of the other side
    counts as the highest. Otherwise it keeps its value: a variant that is clearly worse must not become unclear
    because its runs also fail.
    """
    selection = compared.selection
    if compared.failed_run_ids.isdisjoint(selection.run_ids):
        return
    by_run = compared.to_test_scale(
        measure_at_shared_steps(compared.histories, compared.endpoint, ([run] for run in selection.run_ids))
    )
    interrupted = _find_interrupted_worst_values(compared)
    lowest, highest = _find_imputation_bounds(compared, by_run.values() or [0.0])
    for low, high, sign in ((selection.of, selection.against, 1), (selection.against, selection.of, -1)):
        worst = {pair_key: sign * value for pair_key, value in differences.items()}
        low_weights, high_weights = compared.request.side_weights[::sign]
        is_changed = False
        for pair_key, row in selection.grid.items():
            lows, highs = ([row[name].run_id if name in row else "" for name in side] for side in (low, high))
            imputed = {run: interrupted.get(run, lowest) for run in compared.failed_run_ids.intersection(lows)}
            if not is_higher_better(compared.endpoint):
                imputed |= dict.fromkeys(compared.failed_run_ids & set(highs), highest)
            if imputed:
                first = [imputed.get(run, by_run.get(run, np.nan)) for run in lows]
                second = [imputed.get(run, by_run.get(run, np.nan)) for run in highs]
                lead = average_side(first, low_weights) - average_side(second, high_weights)
                if compared.request.measured.unit != compared.endpoint.unit:
                    # A step at which curves cross has no sides.
                    lead = min(0.0, *(sign * value for value in differences.values()))
                worst[pair_key] = float(np.fmin(lead, worst.get(pair_key, np.nan)))
                is_changed = True
        if is_changed:
            by_unit = average_by_unit(
                {pair_key: sign * value for pair_key, value in worst.items() if not np.isnan(value)}
            )
            yield SensitivityCase(Doubt.failed_runs, by_unit.values, by_unit.bases, above=sign > 0, below=sign < 0)


def impute_failed_unpaired(
    compared: ComparedSides, levels: Sequence[Mapping[PairKey, float]], sides: Sequence[RunIdsByPair]
) -> Iterator[SensitivityCase]:
    """`impute_failed_pairs` for two samples."""
    axes = {pair_key.axes for pair_key in sides[0]}
    variants = (compared.selection.of, compared.selection.against)
    placed = compared.selection.placed_runs
    runs = [run for run in placed if run.run_id in compared.failed_run_ids and run.place.axes in axes]
    if not runs:
        return
    failed = [[run.place for run in runs if run.variant in side] for side in variants]
    interrupted = _find_interrupted_worst_values(compared)
    lowest, highest = _find_imputation_bounds(compared, [value for side in levels for value in side.values()])
    for low, high in ((0, 1), (1, 0)):
        imputed = {low: lowest}
        if not is_higher_better(compared.endpoint):
            imputed[high] = highest
        if any(failed[side] for side in imputed):
            worst = [dict(levels[0]), dict(levels[1])]
            for side, value in imputed.items():
                worst[side].update(dict.fromkeys(failed[side], value))
            for run in runs:
                if run.variant in variants[low] and run.run_id in interrupted:
                    worst[low][run.place] = interrupted[run.run_id]
            yield build_unpaired_samples(worst, sides).to_sensitivity_case(
                Doubt.failed_runs, above=low == 0, below=low == 1
            )


def _find_interrupted_worst_values(compared: ComparedSides) -> dict[str, float]:
    """The worst case of runs whose logs end in the late window without a sign of failure, as after a pre-emption.

    They have measured part of the result. So they count as the lowest value that any run has there, and not as 0.
    """
    histories, endpoint = compared.histories, compared.endpoint
    if not compared.at_steps or endpoint.measure is not late_mean or not is_higher_better(endpoint):
        return {}
    logged = histories.logged(endpoint.key)
    is_late = logged.steps > (1 - WINDOW_SHARE) * histories.last_compared_steps(endpoint.key)[:, None]
    has_value = is_late & ~np.isnan(logged.values)
    is_cut = has_value.any(axis=1) & (histories.states == "interrupted")
    falls = CollapseDetector(histories).falls
    cut = [run for run in compress(histories.run_ids, is_cut) if run in falls and not falls[run].is_far]
    return {run: float(logged.values[has_value].min()) for run in cut}


def _find_imputation_bounds(compared: ComparedSides, numbers: Iterable[float]) -> tuple[float, float]:
    """The values that replace a failed run: the lowest and the highest of 0 and the values of all runs."""
    candidates = list(numbers)
    if not compared.is_log:
        candidates.append(0.0)
    return min(candidates), max(candidates)
