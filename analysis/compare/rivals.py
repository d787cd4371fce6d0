"""What a variant's compared runs were chosen among: its other values, and those that were removed from its file."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain
from statistics import fmean
from typing import NamedTuple

import numpy as np
from scipy.special import stdtrit

from minrl.analysis.compare.former_cells import FormerCell, FormerResult, Values, find_former_cells
from minrl.analysis.compare.selection import SelectedRun
from minrl.analysis.compare.value_faults import list_ruled_out_runs
from minrl.analysis.measures.endpoints import LOG_RATIO, Endpoint
from minrl.analysis.measures.headlines import infer_better_direction
from minrl.analysis.measures.histories import RunHistories
from minrl.analysis.runs import Runs
from minrl.analysis.runs.axis_rules import MEAN
from minrl.analysis.runs.contents import name_setting_column
from minrl.analysis.runs.slices import find_averaged_axes
from minrl.analysis.statistics.best_of import estimate_luck
from minrl.analysis.statistics.means import ALPHA, MIN_UNITS, TIE_TOLERANCE, Array, as_float
from minrl.records.tried import TriedTrial

Unit = tuple[int, int]  # base model and seed
RunsByUnit = Mapping[Unit, Sequence[str]]
_UNBOUNDED = 1e9  # a gain that no test withstands. Infinity would make the estimates NaN


class GainRange(NamedTuple):
    """How much higher a variant's mean may be at a value that is not compared."""

    low: float
    high: float


NO_GAIN = GainRange(0.0, 0.0)


class Scores(NamedTuple):
    """An endpoint of all runs. name: as `EndpointLookup.resolve` gives it. is_log: leads are of logarithms."""

    name: str
    endpoint: Endpoint
    by_run: Mapping[str, float]
    is_log: bool = False

    def has_endpoint(self, endpoint: Endpoint) -> bool:
        """Whether they measure the same, under any of its names."""
        return (self.endpoint.key, self.endpoint.measure) == (endpoint.key, endpoint.measure)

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
        is_ruled_out = np.isin(histories.run_ids, list(list_ruled_out_runs(runs)))  # it may have all steps
        values[is_ruled_out | ~np.isfinite(values) & histories.ended_early.to_numpy()] = worst
    by_run = dict(zip(histories.run_ids, values.tolist(), strict=True))
    return Scores(name, endpoint, by_run, is_log=endpoint.unit == LOG_RATIO)


@dataclass(frozen=True)
class RemovedValue:
    """Other settings with which a variant was trained. cells: its records, by the id of the run that replaces them.

    is_searched: it has shared a row with the present value, and minrl has chosen between them. Otherwise it is a try.
    """

    cells: Mapping[str, Sequence[FormerCell]]
    is_searched: bool

    @property
    def first(self) -> FormerCell:
        return next(iter(self.cells.values()))[0]

    @property
    def trials(self) -> list[TriedTrial]:
        return [result.trial for cells in self.cells.values() for cell in cells for result in cell.results]

    @property
    def has_diverged(self) -> bool:
        """Whether one of its trials has."""
        return any(trial.get("diverged") for trial in self.trials)

    def lacks_results(self, name: str) -> bool:
        """Whether none of its trials has this endpoint, although it was recorded. Then it was never tried."""
        results = [result for cells in self.cells.values() for cell in cells for result in cell.results]
        was_recorded = any(result.own is not None and name in result.own["scores"] for result in results)
        return was_recorded and not self.has_diverged and not any(name in trial["scores"] for trial in self.trials)

    def measure_lead(self, run_id: str, scores: Scores) -> float:
        """The run's cell minus the removed one, after equal training; NaN if that is not known."""
        cells = self.cells.get(run_id, ())
        leads = (_measure_lead(cell.result, run_id, scores) for cell in cells if cell.result is not None)
        return next((lead for lead in leads if lead is not None), np.nan)

    def list_recorded_leads(self, scores: Scores) -> Array:
        """The lead in each seed that it had, also if that seed is not compared.

        If the present value never had that seed, the mean of its runs stands in.
        """
        paired: dict[tuple[int, int], list[float]] = {}
        unpaired: dict[tuple[int, int], list[float]] = {}
        for run_id, cells in self.cells.items():
            for cell in cells:
                for result in cell.results:
                    lead = _measure_lead(result, run_id, scores)
                    if lead is not None and np.isfinite(lead):
                        is_paired = result is cell.result or result.own is not None
                        (paired if is_paired else unpaired).setdefault(result.seeds, []).append(lead)
        return np.array(list(map(fmean, (unpaired | paired).values())))


def _measure_lead(result: FormerResult, run_id: str, scores: Scores) -> float | None:
    """None without equal training, and NaN if this endpoint was not recorded."""
    trial, own, is_like_run = result
    name = scores.name
    if own is not None and name in own["scores"]:
        return scores.subtract(own["scores"][name], trial["scores"].get(name, np.nan))
    return scores.subtract(scores.by_run[run_id], trial["scores"].get(name, np.nan)) if is_like_run else None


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
    axes = set(map(name_setting_column, best_axes))
    return [
        RemovedValue(cells, any(dict(values).keys() <= cell.chosen | axes for cell in chain(*cells.values())))
        for values, cells in by_values.items()
    ]


@dataclass(frozen=True)
class Rivals:
    """The runs of a variant's chosen cell, and those of its other cells.

    others: those that have lost by chance, and not by a fault. deciding: the scores that have chosen it.
    dropped, unfinished: cells that could not be chosen, because they trailed in a search, or because they lack results.
    """

    chosen: RunsByUnit
    others: Sequence[RunsByUnit]
    removed: Sequence[RemovedValue]
    deciding: Scores
    dropped: Sequence[RunsByUnit]
    unfinished: Sequence[RunsByUnit]

    def estimate_luck(self, scores: Scores) -> float:
        """How much the choice has raised the mean of these scores, which may be of another endpoint."""
        gains = infer_better_direction(self.deciding.endpoint) * self._tabulate_leads(self.deciding)
        has_spread = np.isfinite(gains).sum(axis=1) > 1
        if not has_spread.any():
            return 0.0
        luck = as_float(estimate_luck(gains[has_spread], self._tabulate_leads(scores)[has_spread]))
        return luck if abs(luck) > TIE_TOLERANCE else 0.0

    def find_better_removed_value(self) -> RemovedValue | None:
        """The best removed value, if it was better than the chosen one."""
        choices = [removed for removed in self.removed if removed.first.is_choice]
        best = _find_better([removed.list_recorded_leads(self.deciding) for removed in choices], self.deciding)
        return None if best is None else choices[best]

    def bound_removed_gain(self, scores: Scores) -> GainRange:
        """The gain at `find_better_removed_value`."""
        removed = self.find_better_removed_value()
        if removed is None:
            return NO_GAIN
        leads = removed.list_recorded_leads(scores)
        return self._bound_gain(leads, scores, self.deciding) if len(leads) or scores.endpoint.is_share else NO_GAIN

    def bound_dropped_gain(self, scores: Scores) -> GainRange:
        """The gain at the best value that a search has dropped, if it is better by these scores."""
        leads = [self._list_leads(cell, scores) for cell in self.dropped]
        best = _find_better(leads, scores)
        return NO_GAIN if best is None else self._bound_gain(leads[best], scores, scores)

    def bound_unfinished_gain(self, scores: Scores) -> GainRange:
        """The gain at the unfinished values that may be better."""
        ranges = [NO_GAIN]
        for cell in self.unfinished:
            if self._bound_gain(self._list_leads(cell, self.deciding), self.deciding, self.deciding) != NO_GAIN:
                ranges.append(self._bound_gain(self._list_leads(cell, scores), scores, self.deciding))
        return GainRange(min(low for low, _ in ranges), max(high for _, high in ranges))

    def _bound_gain(self, leads: Array, scores: Scores, deciding: Scores) -> GainRange:
        """The 95% interval. A variant loses nothing by the scores that decide, because it could keep its value."""
        most = 1.0 if scores.endpoint.is_share and not scores.is_log else _UNBOUNDED
        low, high = -most, most
        if len(leads):
            samples = [leads] if len(leads) >= MIN_UNITS else [leads, self._list_own_gaps(scores)]
            sd = max((float(sample.std(ddof=1)) for sample in samples if len(sample) > 1), default=most)
            margin = float(stdtrit(max(*map(len, samples), 2) - 1, 1 - ALPHA / 2)) * sd / len(leads) ** 0.5
            low, high = -float(leads.mean()) - margin, -float(leads.mean()) + margin
        if not scores.has_endpoint(deciding.endpoint):
            return GainRange(low, high)
        limit = max if infer_better_direction(deciding.endpoint) > 0 else min
        return GainRange(limit(low, 0.0), limit(high, 0.0))

    def _list_own_gaps(self, scores: Scores) -> Array:
        """Numbers that vary like the gap between two runs of the chosen cell."""
        [own] = tabulate_runs([self.chosen], scores.by_run, sorted(self.chosen))
        gaps = np.array([scores.subtract(value, own[0]) for value in own])
        return np.asarray(gaps[np.isfinite(gaps)] * 2**0.5)

    def _list_leads(self, cell: RunsByUnit, scores: Scores) -> Array:
        """The chosen cell minus this one, in the units that both have."""
        own, other = tabulate_runs([self.chosen, cell], scores.by_run, sorted(self.chosen))
        leads = np.array(list(map(scores.subtract, own, other, strict=True)))
        return np.asarray(leads[np.isfinite(leads)])

    def _tabulate_leads(self, scores: Scores) -> Array:
        """The chosen cell minus each rival [rivals, units]."""
        own, *others = tabulate_runs([self.chosen, *self.others], scores.by_run, sorted(self.chosen))
        rows = [list(map(scores.subtract, own, other, strict=True)) for other in others]
        lucky = (removed for removed in self.removed if removed.is_searched and not removed.has_diverged)
        rows += [self._list_removed_leads(removed, scores) for removed in lucky]
        return np.array(rows, dtype=float).reshape(len(rows), len(self.chosen))

    def _list_removed_leads(self, removed: RemovedValue, scores: Scores) -> list[float]:
        return [fmean(removed.measure_lead(run, scores) for run in runs) for _, runs in sorted(self.chosen.items())]


def _find_better(leads: Sequence[Array], scores: Scores) -> int | None:
    """The index of the best rival that beats the chosen cell: in the mean of enough units, or in both of two."""
    gains = [-infer_better_direction(scores.endpoint) * row for row in leads]
    better = [
        index
        for index, row in enumerate(gains)
        if len(row) > 1 and (row.mean() if len(row) >= MIN_UNITS else row.min()) > TIE_TOLERANCE
    ]
    return max(better, key=lambda index: gains[index].mean(), default=None)


def tabulate_runs(cells: Collection[RunsByUnit], by_run: Mapping[str, float], units: Sequence[Unit]) -> Array:
    """The mean of each unit's runs [cells, units]; NaN without one."""
    rows = [[fmean(by_run[run] for run in cell[unit]) if unit in cell else np.nan for unit in units] for cell in cells]
    return np.array(rows, dtype=float).reshape(len(cells), len(units))
