"""Compares two runs at an equal budget of tokens, samples or time, instead of after equally many steps."""

from collections.abc import Callable, Mapping, Sequence
from itertools import compress

import numpy as np
import pandas as pd

from minrl.analysis.measures.cumulative_cost import read_cumulative_cost
from minrl.analysis.measures.curves import index_curves_by_cost
from minrl.analysis.measures.endpoints import (
    ENDPOINTS,
    WINDOW_SHARE,
    Curves,
    Endpoint,
    early_mean,
    get_endpoint,
    late_mean,
    normalized_auc,
)
from minrl.analysis.measures.histories import RunHistories
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import UNTRAINED_SUFFIX, Runs
from minrl.analysis.statistics.descriptive import area_under_curve
from minrl.analysis.statistics.means import Array
from minrl.analysis.statistics.spline import Spline
from minrl.core import keys
from minrl.core.errors import ConfigError

CostCurve = tuple[Array, Array]  # what a run had spent, and the metric's value at this point
BudgetWindow = tuple[float, float]  # start and end, as shares of the budget
RunIdsByUnit = Sequence[Sequence[str]]  # the ids of each unit's runs

# The part of the budget that each measure covers.
BUDGET_WINDOWS: Mapping[Callable[[Curves], Array], BudgetWindow] = {
    early_mean: (0.0, WINDOW_SHARE),
    late_mean: (1 - WINDOW_SHARE, 1.0),
    normalized_auc: (0.0, 1.0),
}
END_OF_BUDGET = (1.0, 1.0)
# Evaluations in a window may be this share of the window's end apart. Between more distant ones, the shape of a curve
# is unknown, and equal curves would seem to differ (`benchmarks/interpolation.py`).
MAX_EVALUATION_GAP = 2 / 3
_MIN_DENSE_VALUES = 16  # with this many values in a window, linear interpolation is accurate enough for any curve


class EqualBudgetCurves:
    """Measures the runs of a unit at the largest amount of `x` that all of them have spent.

    Early and late are the means over the first and last quarter of this amount. Values are interpolated linearly, so
    that a quarter without an evaluation has a mean too.

    As in comparisons at equal steps, a run that stopped early keeps its last accuracy, and its other metrics are
    missing. The untrained model has its value at any budget.
    """

    def __init__(self, histories: RunHistories, x: XAxis) -> None:
        """Raises `ConfigError` if no run has logged `x`, which must not be the step."""
        self._histories = histories
        self._cumulative_costs = histories.runs.cached(
            (EqualBudgetCurves, x), lambda: _read_costs_of_all_runs(histories.runs, x)
        )
        self._x = x
        # All budgets of these runs share their intermediate results.
        self._curves: dict[str, dict[str, CostCurve]] = histories.cached(("budget curves", x), dict)
        self._common_budgets: dict[tuple[object, ...], float] = histories.cached(("budget amounts", x), dict)
        if self._cumulative_costs.empty or not histories.run_ids:
            raise ConfigError(f"these runs have no {x.label}: compare them at equal steps")
        self._stopped = set(compress(histories.run_ids, histories.stopped))

    def measure_runs(self, endpoint: Endpoint, runs: Sequence[str]) -> dict[str, float]:
        """The endpoint of each run that has it, at the largest amount that all of these have spent."""
        curves = {run: self._get_cost_curve(endpoint, run) for run in runs}
        measured = [
            run for run, (cost, _) in curves.items() if len(cost) and self._max_measured_cost(endpoint, run, cost) > 0
        ]
        span = self._find_window_bounds(endpoint, measured, None) if measured else None
        return {} if span is None else {run: _mean_over_window(curves[run], *span) for run in measured}

    def estimate_interpolation_bias(
        self, endpoint: Endpoint, of: RunIdsByUnit, against: RunIdsByUnit, window: BudgetWindow | None = None
    ) -> float:
        """The mean difference that linear interpolation alone would cause, if all runs of a unit had the same curve.

        This curve is a cubic spline through the values of the run that has spent most. Each run gets its values where
        it was evaluated. window: by default the endpoint's.
        """
        errors = np.zeros(len(of))
        for unit, (first, second) in enumerate(zip(of, against, strict=True)):
            runs = [*first, *second]
            span = self._find_window_bounds(endpoint, runs, window)
            curves = [self._get_cost_curve(endpoint, run) for run in runs]
            if span is None or any(run.endswith(UNTRAINED_SUFFIX) or run in self._stopped for run in runs):
                continue  # a constant value needs no interpolation
            total_costs = [costs[-1] for costs, _ in curves]
            costliest = total_costs.index(max(total_costs))
            cost, _ = curves[costliest]
            if (
                len(cost) > 2
                and (np.diff(cost) > 0).all()
                and ((cost > span[0]) & (cost < span[1])).sum() < _MIN_DENSE_VALUES
            ):
                spline = self._fit_spline(endpoint, runs[costliest])
                errors[unit] = _difference_of_window_means(
                    [(costs, spline(np.maximum(costs, cost[0]))) for costs, _ in curves], len(first), *span
                )
        return float(errors.mean())

    def find_sparsely_evaluated(
        self, endpoint: Endpoint, of: RunIdsByUnit, against: RunIdsByUnit, window: BudgetWindow | None = None
    ) -> dict[str, float]:
        """The runs whose values in the window are too far apart (`MAX_EVALUATION_GAP`), with the step at which the
        window ends.
        """
        end_steps = {}
        for first, second in zip(of, against, strict=True):
            runs = [*first, *second]
            start, end = self._find_window_bounds(endpoint, runs, window) or (0.0, 0.0)
            for run in (run_id for run_id in runs if not run_id.endswith(UNTRAINED_SUFFIX)):
                costs = self._get_cost_curve(endpoint, run)[0]
                previous_costs = np.concatenate([[0.0], costs])[:-1]
                if (
                    (costs - previous_costs > MAX_EVALUATION_GAP * end) & (previous_costs < end) & (costs > start)
                ).any():
                    spent = self._cumulative_costs[run].dropna()
                    end_steps[run] = float(np.interp(end, np.append(0.0, spent), np.append(0.0, spent.index)))
        return end_steps

    def _find_window_bounds(
        self, endpoint: Endpoint, runs: Sequence[str], window: BudgetWindow | None
    ) -> tuple[float, float] | None:
        """The amounts at which the window of these runs starts and ends; None if one of them has no value there."""
        cache_key = endpoint.key, endpoint.survives_stop, *runs
        if cache_key not in self._common_budgets:
            self._common_budgets[cache_key] = self._find_common_budget(endpoint, runs)
        amount = self._common_budgets[cache_key]
        if not amount > 0:
            return None
        start, end = window or BUDGET_WINDOWS[endpoint.measure]
        return start * amount, end * amount

    def _find_common_budget(self, endpoint: Endpoint, runs: Sequence[str]) -> float:
        """The largest amount at which all of these runs have a value; NaN if there is none."""
        costs = [self._get_cost_curve(endpoint, run)[0] for run in runs]
        if not all(map(len, costs)):
            return float("nan")
        amount = float(
            np.min([self._max_measured_cost(endpoint, run, cost) for run, cost in zip(runs, costs, strict=True)])
        )
        return max(cost[-1] for cost in costs) if np.isinf(amount) else amount  # infinite if all have stopped

    def _get_cost_curve(self, endpoint: Endpoint, run: str) -> CostCurve:
        if endpoint.key not in self._curves:
            self._curves[endpoint.key] = self._read_curves(self._histories.resolve_key(endpoint.key))
        return self._curves[endpoint.key].get(run, (np.empty(0), np.empty(0)))

    def _read_curves(self, key: str) -> dict[str, CostCurve]:
        """The curves of all runs of the study, so that its comparisons can share them."""
        runs = self._histories.runs
        return runs.cached(
            (index_curves_by_cost, key, self._x),
            lambda: index_curves_by_cost(RunHistories(runs).curve(key, whole=True).T, self._cumulative_costs),
        )

    def _fit_spline(self, endpoint: Endpoint, run: str) -> Spline:
        """A cubic spline through the curve of a run that has not stopped early."""
        cache_key = Spline, self._histories.resolve_key(endpoint.key), self._x, run
        return self._histories.runs.cached(cache_key, lambda: Spline(*self._get_cost_curve(endpoint, run)))

    def _max_measured_cost(self, endpoint: Endpoint, run: str, cost: Array) -> float:
        """The largest amount at which the run has a value."""
        if run.endswith(UNTRAINED_SUFFIX):
            return float("inf")
        if run in self._stopped:
            return float("inf") if endpoint.survives_stop else float("nan")
        return float(cost[-1])


def _read_costs_of_all_runs(runs: Runs, x: XAxis) -> pd.DataFrame:
    """`read_cumulative_cost` with a column for every run."""
    return read_cumulative_cost(runs, x).reindex(columns=RunHistories(runs).last.index)


def is_budget_logged(runs: Runs, x: XAxis) -> bool:
    """Whether any of these runs can be compared at equal `x`."""
    return x is XAxis.step or not read_cumulative_cost(runs, x).empty


def _difference_of_window_means(curves: Sequence[CostCurve], num_first: int, start: float, end: float) -> float:
    """The mean of the `num_first` curves minus that of the others."""
    values = [_mean_over_window(curve, start, end) for curve in curves]
    return sum(values[:num_first]) / num_first - sum(values[num_first:]) / (len(values) - num_first)


def _mean_over_window(curve: CostCurve, start: float, end: float) -> float:
    """The mean of the curve from `start` to `end`. It is constant before its first and after its last value."""
    cost, values = curve
    if start == end:
        return float(np.interp(end, cost, values))
    grid = np.concatenate([[start], cost[(cost > start) & (cost < end)], [end]])
    return float(area_under_curve(grid, np.interp(grid, cost, values)))


def metric_supports_budget(name: str) -> bool:
    """Whether this endpoint or metric can be measured at another budget than steps."""
    return endpoint_supports_budget(get_endpoint(name))


def endpoint_supports_budget(endpoint: Endpoint) -> bool:
    """Whether this built-in or custom endpoint can be measured at another budget than steps."""
    return endpoint.measure in BUDGET_WINDOWS and not endpoint.key.startswith(keys.AFTER_TRAINING)


def describe_budget(x: XAxis) -> str:
    """How metrics are measured at equal `x`, for the notes under tables."""
    unit = x.amount
    return (
        f"Budget: the most {unit} that both runs of a pair have reached. Early, late: means over the first and last "
        "quarter of this budget, interpolated between evaluations."
    )


def check_budget_supported(name: str, x: XAxis) -> None:
    """Raises `ConfigError` if the endpoint `name` cannot be measured at equal `x`."""
    if x is XAxis.step or metric_supports_budget(name):
        return
    if get_endpoint(name).key.startswith(keys.AFTER_TRAINING):
        raise ConfigError(f"{name} is measured only at the end of a run: with --budget, use score or pass_at_k")
    supported = ", ".join(endpoint for endpoint in ENDPOINTS if metric_supports_budget(endpoint))
    raise ConfigError(f"{name} is not supported with --budget; these endpoints are: {supported}")
