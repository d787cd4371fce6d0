"""What a variant's compared runs were chosen among: its other values, and those that were removed from its file."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from statistics import fmean
from typing import NamedTuple

import numpy as np

from minrl.analysis.compare.former_cells import FormerCell, Values, find_former_cells
from minrl.analysis.compare.selection import SelectedRun
from minrl.analysis.measures.endpoints import LOG_RATIO, Endpoint
from minrl.analysis.measures.headlines import infer_better_direction
from minrl.analysis.measures.histories import RunHistories
from minrl.analysis.runs import Runs
from minrl.analysis.runs.axis_rules import MEAN
from minrl.analysis.runs.contents import name_setting_column
from minrl.analysis.runs.slices import find_averaged_axes
from minrl.analysis.statistics.best_of import estimate_luck
from minrl.analysis.statistics.means import MIN_UNITS, TIE_TOLERANCE, Array, as_float

Unit = tuple[int, int]  # base model and seed
RunsByUnit = Mapping[Unit, Sequence[str]]


class Scores(NamedTuple):
    """An endpoint of all runs. name: as `Comparisons.resolve_endpoint` gives it. is_log: leads are of logarithms."""

    name: str
    endpoint: Endpoint
    by_run: Mapping[str, float]
    is_log: bool = False

    def subtract(self, first: float, second: float) -> float:
        if not self.is_log:
            return first - second
        return float(np.log(first / second)) if first > 0 and second > 0 else np.nan


def measure_scores(runs: Runs, name: str, endpoint: Endpoint) -> Scores:
    """A run that has diverged or was stopped has the worst value, so that no cell wins by its surviving runs."""
    histories = RunHistories(runs, after_stop="zero")
    values, direction = histories.values(endpoint), infer_better_direction(endpoint)
    if direction and np.isfinite(values).any():
        worst = direction * min(0.0, np.nanmin(direction * values))
        values[~np.isfinite(values) & histories.ended_early.to_numpy()] = worst
    by_run = dict(zip(histories.run_ids, values.tolist(), strict=True))
    return Scores(name, endpoint, by_run, is_log=endpoint.unit == LOG_RATIO)


@dataclass(frozen=True)
class RemovedValue:
    """Other settings with which a variant was trained. cells: its records, by the id of the run that replaces them."""

    cells: Mapping[str, Sequence[FormerCell]]

    @property
    def first(self) -> FormerCell:
        return next(iter(self.cells.values()))[0]

    def measure_lead(self, run_id: str, scores: Scores) -> float:
        """The run's cell minus the removed one, after equal training; NaN if that is not known.

        An accuracy that was not recorded, as of a later evaluation, has the lead of the main result.
        """
        for cell in self.cells.get(run_id, ()):
            if cell.result is None:
                continue
            trial, own, is_like_run = cell.result
            name = scores.name if scores.name in trial["scores"] or not scores.endpoint.is_share else cell.headline
            if own is not None and name in own["scores"]:
                return scores.subtract(own["scores"][name], trial["scores"].get(name, np.nan))
            if is_like_run:
                return scores.subtract(scores.by_run[run_id], trial["scores"].get(scores.name, np.nan))
        return np.nan


def find_removed_values(runs: Runs, chosen: Collection[SelectedRun], best_axes: Collection[str]) -> list[RemovedValue]:
    """Those of the chosen runs of one variant. Settings that the comparison holds or averages over are no choice."""
    former = find_former_cells(runs)
    if not former:
        return []
    fixed = {*runs.held, *runs.labelled_axes, *runs.cached(find_averaged_axes, lambda: find_averaged_axes(runs))}
    fixed |= {axis for axis, rule in runs.axis_rules.items() if rule == MEAN}
    fixed = {name_setting_column(name) for name in fixed - set(best_axes)}
    by_values: dict[Values, dict[str, list[FormerCell]]] = {}
    for run in chosen:
        for cell in former.get(run.run_id, ()):
            if cell.values and fixed.isdisjoint(dict(cell.values)):
                by_values.setdefault(cell.values, {}).setdefault(run.run_id, []).append(cell)
    return list(map(RemovedValue, by_values.values()))


@dataclass(frozen=True)
class Rivals:
    """The runs of a variant's chosen cell, and those of its other cells. deciding: the scores that have chosen it."""

    chosen: RunsByUnit
    others: Sequence[RunsByUnit]
    removed: Sequence[RemovedValue]
    deciding: Scores

    def estimate_luck(self, scores: Scores) -> float:
        """How much the choice has raised the mean of these scores, which may be of another endpoint."""
        gains = infer_better_direction(self.deciding.endpoint) * self._tabulate_leads(self.deciding)
        has_spread = np.isfinite(gains).sum(axis=1) > 1
        if not has_spread.any():
            return 0.0
        luck = as_float(estimate_luck(gains[has_spread], self._tabulate_leads(scores)[has_spread]))
        return luck if abs(luck) > TIE_TOLERANCE else 0.0

    def find_better_removed_value(self) -> RemovedValue | None:
        """The best removed value, if it was better than the chosen one in enough units for a test."""
        direction, gains = infer_better_direction(self.deciding.endpoint), {}
        for index, removed in enumerate(self.removed):
            leads = self._list_removed_leads(removed, self.deciding)
            if removed.first.is_choice and np.isfinite(leads).sum() >= MIN_UNITS:
                gains[index] = -direction * np.nanmean(leads)
        best = max(gains, key=gains.__getitem__, default=None)
        return self.removed[best] if best is not None and gains[best] > TIE_TOLERANCE else None

    def measure_forgone_gain(self, scores: Scores) -> float:
        """How much higher the mean of these scores is at `find_better_removed_value`; 0 without one."""
        removed = self.find_better_removed_value()
        leads = [] if removed is None else self._list_removed_leads(removed, scores)
        return -float(np.nanmean(leads)) if np.isfinite(leads).any() else 0.0

    def _tabulate_leads(self, scores: Scores) -> Array:
        """The chosen cell minus each rival [rivals, units]."""
        own, *others = tabulate_runs([self.chosen, *self.others], scores.by_run, sorted(self.chosen))
        rows = [list(map(scores.subtract, own, other, strict=True)) for other in others]
        rows += [self._list_removed_leads(removed, scores) for removed in self.removed]
        return np.array(rows, dtype=float).reshape(len(rows), len(self.chosen))

    def _list_removed_leads(self, removed: RemovedValue, scores: Scores) -> list[float]:
        return [fmean(removed.measure_lead(run, scores) for run in runs) for _, runs in sorted(self.chosen.items())]


def tabulate_runs(cells: Collection[RunsByUnit], by_run: Mapping[str, float], units: Sequence[Unit]) -> Array:
    """The mean of each unit's runs [cells, units]; NaN without one."""
    rows = [[fmean(by_run[run] for run in cell[unit]) if unit in cell else np.nan for unit in units] for cell in cells]
    return np.array(rows, dtype=float).reshape(len(cells), len(units))
