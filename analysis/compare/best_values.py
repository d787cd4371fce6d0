"""Finds each variant's best value on some axes, for `minrl compare` and `minrl tune`.

All seeds choose, and all seeds test. Choosing on other seeds has less power and more false verdicts, because a test
then takes one noisy choice for the method. `analysis.statistics.best_of` allows for the luck in the choice.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from statistics import fmean
from typing import Any

import numpy as np

from minrl.analysis.compare.selection import select_compared_runs
from minrl.analysis.measures.endpoints import Endpoint
from minrl.analysis.measures.headlines import infer_better_direction
from minrl.analysis.measures.histories import RunHistories
from minrl.analysis.runs import UNTRAINED_SUFFIX, Runs
from minrl.analysis.runs.axis_rules import BEST, are_numbers, is_learning_rate
from minrl.analysis.runs.frames import format_setting_value, list_used_axis_values
from minrl.analysis.runs.slices import keep_runs_without_axes
from minrl.analysis.statistics.best_of import estimate_choice_bias
from minrl.analysis.statistics.means import MIN_UNITS, Array, as_float

Cell = tuple[tuple[str, Any], ...]  # the value of each axis that a run uses
Unit = tuple[int, int]  # base model and seed


@dataclass(frozen=True)
class VariantChoice:
    """The values of the axes at which one variant was trained, and the best of them.

    means: the mean of the endpoint in each cell that has one.
    rivals: the cells that had enough runs to compete, each with the ids of its runs in each unit.
    gains: by run id, the endpoint with the sign that makes more better.
    """

    best: Cell
    cells: tuple[Cell, ...]
    means: Mapping[Cell, float]
    rivals: Mapping[Cell, Mapping[Unit, Sequence[str]]]
    gains: Mapping[str, float]

    @property
    def values(self) -> dict[str, Any]:
        """The best value of each axis."""
        return dict(self.best)

    @property
    def tried(self) -> dict[str, list[Any]]:
        """All values of each axis. Numbers are sorted."""
        return _list_tried_values(self.cells)

    def estimate_bias(self, by_run: Mapping[str, float]) -> float:
        """How much the choice overstates the mean of these values, which may be of another endpoint."""
        if len(self.rivals) < 2:
            return 0.0
        return as_float(estimate_choice_bias(_tabulate(self.rivals, self.gains), _tabulate(self.rivals, by_run)))


@dataclass(frozen=True)
class BestValues:
    """The best values of these axes by one endpoint. Variants that use none of the axes are not in `by_variant`."""

    axes: tuple[str, ...]
    endpoint: Endpoint
    by_variant: Mapping[str, VariantChoice]


def choose_best_values(runs: Runs, axes: Sequence[str], get_endpoint: Callable[[str], Endpoint]) -> BestValues:
    """The cell of each variant with the best mean over its seeds and the other axes.

    get_endpoint: gives a variant's endpoint, which must have a better direction.
    """
    cell_by_run = dict(zip(runs.read_column("run_id"), _list_cells(runs, axes), strict=True))
    by_variant, endpoints = {}, []
    for variant in dict.fromkeys(runs.read_column("variant")):
        selected = select_compared_runs(runs, [variant], ()).runs
        cells = tuple(dict.fromkeys(cell_by_run[run.run_id] for run in selected))
        if cells == ((),) or all(run.run_id.endswith(UNTRAINED_SUFFIX) for run in selected):
            continue
        endpoints.append(get_endpoint(variant))
        gains = measure_gains(runs, endpoints[-1])
        measured: dict[Cell, dict[Unit, list[str]]] = {}
        for run in selected:
            if run.has_ended and np.isfinite(gains[run.run_id]):
                measured.setdefault(cell_by_run[run.run_id], {}).setdefault(run.place.unit, []).append(run.run_id)
        rivals = _select_rivals(measured)
        best = find_best_cell(_average_cells(rivals, gains) or dict.fromkeys(cells, 0.0), _list_tried_values(cells))
        direction = infer_better_direction(endpoints[-1])
        means = {cell: direction * mean for cell, mean in _average_cells(measured | rivals, gains).items()}
        by_variant[variant] = VariantChoice(best, cells, means, rivals, gains)
    return BestValues(tuple(axes), endpoints[0] if endpoints else get_endpoint(runs.variants[0]), by_variant)


def find_best_cell(gains: Mapping[Cell, float], tried: Mapping[str, Sequence[Any]]) -> Cell:
    """The cell with the highest gain. A tie goes to the one that is closest to the middle of the `tried` values."""

    def rank(cell: Cell) -> tuple[float, float]:
        steps = (abs(tried[axis].index(value) - (len(tried[axis]) - 1) / 2) for axis, value in cell)
        return round(gains[cell], 9), -sum(steps)

    return max(gains, key=rank)


def keep_best_runs(runs: Runs, best: BestValues) -> Runs:
    """The runs of each variant at its best values, without these axes."""
    chosen = {variant: _format_cell(choice.values) for variant, choice in best.by_variant.items()}
    texts = [_format_cell(dict(cell)) for cell in _list_cells(runs, best.axes)]
    # The copies of an untrained model are equal, so any one cell stands for them.
    variants = runs.read_column("variant")
    is_kept = [chosen.setdefault(variant, text) == text for variant, text in zip(variants, texts, strict=True)]
    missing = []
    for trial in runs.missing:
        text = _format_cell({axis: trial["axes"][axis] for axis in best.axes if axis in trial["axes"]})
        if chosen.setdefault(trial["variant"], text) == text:
            missing.append(trial)
    return replace(
        keep_runs_without_axes(runs, runs.runs[is_kept], best.axes),
        known_missing=tuple(missing),
        axis_rules={**runs.axis_rules, **dict.fromkeys(best.axes, BEST)},
    )


def is_at_edge(tried: Sequence[Any], value: Any) -> bool:
    """Whether no value was tried on one side of this number. Nothing lies beyond 0."""
    return are_numbers(tried) and len(set(tried)) > 1 and value in (min(tried), max(tried)) and value != 0


def extend_axis(axis: str, tried: Sequence[Any], best: Collection[Any]) -> list[Any]:
    """Adds the next number, in the same ratio, at each end that is among the `best` values.

    Only numbers above 0 have a next one. Whole numbers get no fraction, unless they are learning rates.
    """
    positive = sorted(value for value in tried if value > 0) if are_numbers(tried) else []
    if len(positive) < 2:
        return list(tried)
    added = []
    for inner, outer in ((positive[1], positive[0]), (positive[-2], positive[-1])):
        value = float(f"{outer * outer / inner:.3g}")
        is_whole = isinstance(inner, int) and isinstance(outer, int)
        is_valid = value.is_integer() or not is_whole or is_learning_rate(axis)
        if outer in best and is_at_edge(tried, outer) and is_valid and value not in tried:
            added.append(int(value) if is_whole and value.is_integer() else value)
    return sorted([*tried, *added])


def _list_cells(runs: Runs, axes: Sequence[str]) -> list[Cell]:
    return [tuple(values.items()) for values in list_used_axis_values(runs.runs, axes)]


def _format_cell(values: Mapping[str, Any]) -> list[str]:
    return [f"{axis}={format_setting_value(value)}" for axis, value in values.items()]


def _list_tried_values(cells: Sequence[Cell]) -> dict[str, list[Any]]:
    by_axis: dict[str, dict[Any, None]] = {}
    for axis, value in (pair for cell in cells for pair in cell):
        by_axis.setdefault(axis, {})[value] = None
    return {axis: sorted(values) if are_numbers(list(values)) else list(values) for axis, values in by_axis.items()}


def measure_gains(runs: Runs, endpoint: Endpoint) -> dict[str, float]:
    """The endpoint by run id, with the sign that makes more better.

    A run that has diverged or was stopped has the worst value, so that no cell wins by its surviving runs.
    """
    histories = RunHistories(runs, after_stop="zero")
    gains = infer_better_direction(endpoint) * histories.values(endpoint)
    if np.isfinite(gains).any():
        gains[~np.isfinite(gains) & histories.ended_early.to_numpy()] = min(0.0, np.nanmin(gains))
    return dict(zip(histories.run_ids, gains.tolist(), strict=True))


def _select_rivals(measured: Mapping[Cell, dict[Unit, list[str]]]) -> dict[Cell, dict[Unit, list[str]]]:
    """The cells with enough units for a test, or else with the most. They keep only shared units, if these suffice."""
    needed = min(MIN_UNITS, max(map(len, measured.values()), default=0))
    rivals = {cell: by_unit for cell, by_unit in measured.items() if len(by_unit) >= needed}
    shared = [unit for unit in next(iter(rivals.values()), {}) if all(unit in by_unit for by_unit in rivals.values())]
    if len(shared) < needed:
        return rivals
    return {cell: {unit: by_unit[unit] for unit in shared} for cell, by_unit in rivals.items()}


def _average_cells(
    cells: Mapping[Cell, Mapping[Unit, Sequence[str]]], by_run: Mapping[str, float]
) -> dict[Cell, float]:
    return {cell: float(np.nanmean(row)) for cell, row in zip(cells, _tabulate(cells, by_run), strict=True)}


def _tabulate(cells: Mapping[Cell, Mapping[Unit, Sequence[str]]], by_run: Mapping[str, float]) -> Array:
    """The mean of each unit's runs [cells, units]; NaN without one."""
    units = sorted({unit for by_unit in cells.values() for unit in by_unit})
    rows = [
        [fmean(by_run[run] for run in by_unit[unit]) if unit in by_unit else np.nan for unit in units]
        for by_unit in cells.values()
    ]
    return np.array(rows, dtype=float)
