"""Finds each variant's best value on some axes, for `minrl compare` and `minrl tune`.

All seeds choose, and all seeds test. Choosing on other seeds has less power and more false verdicts, because a test
then takes one noisy choice for the method. `analysis.statistics.best_of` allows for the luck in the choice.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import chain
from statistics import fmean
from typing import Any

import numpy as np

from minrl.analysis.compare.rivals import RemovedValue, Rivals, Scores, Unit, find_removed_values, tabulate_runs
from minrl.analysis.compare.selection import SelectedRun, select_compared_runs
from minrl.analysis.compare.tries import list_tried_ids
from minrl.analysis.compare.value_faults import list_ruled_out_runs, list_unmeasured_runs
from minrl.analysis.measures.endpoints import Endpoint
from minrl.analysis.measures.headlines import infer_better_direction
from minrl.analysis.runs import UNTRAINED_SUFFIX, Runs
from minrl.analysis.runs.axis_rules import BEST, are_numbers, is_learning_rate
from minrl.analysis.runs.frames import format_setting_value, list_used_axis_values
from minrl.analysis.runs.searches import list_dropped_values
from minrl.analysis.runs.slices import keep_runs_without_axes
from minrl.analysis.statistics.best_of import compute_choice_means
from minrl.records.search import read_fault

Cell = tuple[tuple[str, Any], ...]  # the value of each axis that a run uses


@dataclass(frozen=True)
class VariantChoice:
    """The values of the axes at which one variant was trained, and the best of them.

    means, counts: the mean of the endpoint over all runs of each cell that has one, and the number of their units.
    narrowed: the removed values at which the present version has run. Other ones belong to earlier tries.
    ruled_out: the cells with a run that counts as the worst score.
    """

    best: Cell
    cells: tuple[Cell, ...]
    means: Mapping[Cell, float]
    counts: Mapping[Cell, int]
    rivals: Rivals
    narrowed: Sequence[RemovedValue] = ()
    ruled_out: frozenset[Cell] = frozenset()

    @property
    def values(self) -> dict[str, Any]:
        """The best value of each axis."""
        return dict(self.best)

    @property
    def tried(self) -> dict[str, list[Any]]:
        """All values of each axis. Numbers are sorted."""
        return list_tried_values(self.cells)

    @property
    def kept(self) -> dict[str, Any]:
        """`values`, with the present value of each setting that had others before."""
        return {name: value for removed in self.narrowed for name, value in removed.first.present} | self.values

    @property
    def ever_tried(self) -> dict[str, list[Any]]:
        """`tried`, with the settings and values that were removed from the sweep file."""
        removed = [value.first for value in self.narrowed]
        return list_tried_values([*self.cells, *(values for cell in removed for values in (cell.values, cell.present))])


@dataclass(frozen=True)
class BestValues:
    """The best values of these axes by one endpoint.

    by_variant: the variants that use one of the axes, or that had other values in an earlier version of their file.
    searched_by: the endpoint by which a search has dropped values; None if it has dropped none.
    unsearched: `endpoint` and the main result, if the search went by another one. A dropped value may be their best.
    """

    axes: tuple[str, ...]
    endpoint: Endpoint
    by_variant: Mapping[str, VariantChoice]
    searched_by: Endpoint | None = None
    unsearched: tuple[Endpoint, ...] = ()

    @property
    def limit(self) -> str:
        """The words after "best" if a search by another endpoint has narrowed the choice; otherwise ""."""
        if self.searched_by is None or self.endpoint not in self.unsearched:
            return ""
        return f" among those that the search by {self.searched_by.label} has kept"


def choose_best_values(runs: Runs, axes: Sequence[str], measure: Callable[[str], Scores]) -> BestValues:
    """The cell of each variant with the best mean over its seeds and the other axes.

    measure: gives the scores for a variant, whose endpoint must have a better direction.
    """
    cell_by_run = dict(zip(runs.read_column("run_id"), _list_cells(runs, axes), strict=True))
    by_variant = {}
    for variant in dict.fromkeys(runs.read_column("variant")):
        selected = select_compared_runs(runs, [variant], ()).runs
        if not all(run.run_id.endswith(UNTRAINED_SUFFIX) for run in selected):
            choice = _choose_cell(runs, axes, {run: cell_by_run[run.run_id] for run in selected}, measure(variant))
            if choice.cells != ((),) or choice.rivals.removed:
                by_variant[variant] = choice
    scores = next((choice.rivals.deciding for choice in by_variant.values()), None) or measure(runs.variants[0])
    return BestValues(tuple(axes), scores.endpoint, by_variant)


def _choose_cell(
    runs: Runs, axes: Sequence[str], selected: Mapping[SelectedRun, Cell], scores: Scores
) -> VariantChoice:
    measured: dict[Cell, dict[Unit, list[str]]] = {cell: {} for cell in selected.values()}
    ruled_out, unmeasured = list_ruled_out_runs(runs), list_unmeasured_runs(runs, axes)
    for run, cell in selected.items():
        if run.has_ended and run.run_id not in unmeasured and np.isfinite(scores.by_run[run.run_id]):
            measured[cell].setdefault(run.place.unit, []).append(run.run_id)
    cells, variant = tuple(measured), next(iter(selected)).variant
    table = tabulate_runs(measured.values(), scores.by_run, sorted(set().union(*measured.values())))
    dropped = [value for value in list_dropped_values(runs) if value["variant"] == variant]
    faults = {cell: read_fault(value) for value in dropped for cell in cells if _has_values(cell, value["values"])}
    is_dropped = [cell in faults for cell in cells]
    gains = compute_choice_means(infer_better_direction(scores.endpoint) * table, np.array(is_dropped))
    best = find_best_cell(dict(zip(cells, gains.tolist(), strict=True)), list_tried_values(cells))
    removed = find_removed_values(runs, [run for run, cell in selected.items() if cell == best], axes)
    removed = [value for value in removed if not value.lacks_results(scores.name)]
    # A value that is out because of a fault has not lost by chance.
    lost = {cell for run, cell in selected.items() if run.run_id in ruled_out}
    others = [measured[cell] for cell in cells if cell != best and faults.get(cell) is None and cell not in lost]
    excluded = [cell for cell, gain in zip(cells, gains, strict=True) if cell != best and gain == -np.inf]
    behind = [cell for cell in excluded if cell in faults and faults[cell] is None]
    # Only a divergence or a stop rule says something about a value. After any other fault, it may be the best one.
    unfinished = [measured[cell] for cell in excluded if cell not in lost and cell not in behind]
    for value in dropped:
        has_runs = any(_has_values(cell, value["values"]) for cell in cells)
        if read_fault(value) and not has_runs and not value["values"].keys().isdisjoint(axes):
            unfinished.append({})
    rivals = Rivals(measured[best], others, removed, scores, [measured[cell] for cell in behind], unfinished)
    ids = {cell: list(chain(*by_unit.values())) for cell, by_unit in measured.items() if by_unit}
    means = {cell: fmean(scores.by_run[run] for run in ids[cell]) for cell in ids}
    tried_ids = list_tried_ids(runs)
    narrowed = [value for value in removed if any(trial["trial_id"] not in tried_ids for trial in value.trials)]
    return VariantChoice(
        best, cells, means, {cell: len(measured[cell]) for cell in ids}, rivals, narrowed, frozenset(lost)
    )


def _has_values(cell: Cell, values: Mapping[str, Any]) -> bool:
    return set(_format_cell(values)) <= set(_format_cell(dict(cell)))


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


def list_tried_values(cells: Sequence[Cell]) -> dict[str, list[Any]]:
    by_axis: dict[str, dict[Any, None]] = {}
    for axis, value in (pair for cell in cells for pair in cell):
        by_axis.setdefault(axis, {})[value] = None
    return {axis: sorted(values) if are_numbers(list(values)) else list(values) for axis, values in by_axis.items()}
