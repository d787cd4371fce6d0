"""Measures the selected runs of one comparison, on the scale on which they are tested."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property

import numpy as np

from minrl.analysis.compare.request import ComparisonOptions, ComparisonRequest
from minrl.analysis.compare.selection import (
    PairKey,
    RunIdsByPair,
    RunSelection,
)
from minrl.analysis.compare.unit_differences import (
    average_side,
)
from minrl.analysis.measures.budget import EqualBudgetCurves
from minrl.analysis.measures.endpoints import (
    LOG_RATIO,
    Endpoint,
)
from minrl.analysis.measures.histories import RunHistories
from minrl.analysis.measures.pair_endpoints import PairEndpoint
from minrl.analysis.measures.shared_steps import RunMeasurement, measure_at_shared_steps
from minrl.analysis.measures.statuses import find_run_endings
from minrl.analysis.measures.x_axis import XAxis


@dataclass(frozen=True)
class ComparedSides:
    """The runs of both sides, and what to measure. With `is_ratio`, it takes logarithms for any endpoint."""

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

    @cached_property
    def failed_run_ids(self) -> set[str]:
        return {
            run
            for run, ending in find_run_endings(self.histories, self.endpoint, not self.at_steps).items()
            if ending.failed
        }

    def measure_runs(self, groups: Iterable[Sequence[str]]) -> dict[str, RunMeasurement]:
        """The runs of each group, at the steps or the budget that all of them have."""
        if self.request.budget is XAxis.step:
            return measure_at_shared_steps(self.histories, self.endpoint, groups)
        budget = EqualBudgetCurves(self.histories, self.request.budget)
        levels = (budget.measure_runs(self.endpoint, group) for group in groups)
        return {
            run: RunMeasurement(value, np.empty(0)) for group_values in levels for run, value in group_values.items()
        }

    def to_test_scale(self, measured: Mapping[str, RunMeasurement]) -> dict[str, float]:
        """The numbers that are subtracted. A value that is not above 0 has no logarithm."""
        if self.is_log:
            return {
                run: float(np.log(measurement.value)) for run, measurement in measured.items() if measurement.value > 0
            }
        return {run: measurement.value for run, measurement in measured.items() if not np.isnan(measurement.value)}

    def subtract_pairs(self, pairs: RunIdsByPair, measured: Mapping[str, RunMeasurement]) -> dict[PairKey, float]:
        """The difference of each pair that has one."""
        endpoint = self.request.measured
        side_size = len(self.selection.of)
        numbers = self.to_test_scale(measured)
        if isinstance(endpoint, PairEndpoint):
            values = endpoint.measure(self.histories, *([row[side] for row in pairs.values()] for side in (0, 1)))
            return {
                pair_key: float(value) for pair_key, value in zip(pairs, values, strict=True) if not np.isnan(value)
            }
        rows = {
            pair_key: [numbers[run] for run in row] for pair_key, row in pairs.items() if set(row) <= numbers.keys()
        }
        weights = self.request.side_weights[1]
        return {
            pair_key: average_side(row[:side_size]) - average_side(row[side_size:], weights)
            for pair_key, row in rows.items()
        }

    def average_sides(self, sides: Sequence[RunIdsByPair], numbers: Mapping[str, float]) -> list[dict[PairKey, float]]:
        """For each side, its mean at each pair key. `numbers` has the values by run_id."""
        return [
            {
                pair_key: average_side([numbers.get(run, np.nan) for run in row], weights)
                for pair_key, row in side.items()
            }
            for side, weights in zip(sides, self.request.side_weights, strict=True)
        ]
