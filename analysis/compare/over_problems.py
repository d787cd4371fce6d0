"""Compares two trained models problem by problem. This says nothing about other seeds of their methods."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

import pandas as pd

from minrl.analysis.measures.endpoints import Endpoint, late_mean
from minrl.analysis.measures.histories import RunHistories
from minrl.analysis.measures.problems import ProblemResults
from minrl.analysis.measures.shared_steps import RunMeasurement, measure_at_shared_steps
from minrl.analysis.runs import Runs
from minrl.analysis.runs.problems import matches_logged_value
from minrl.analysis.statistics.means import MIN_UNITS, MeanEstimate, as_float, estimate_mean
from minrl.analysis.statistics.unpaired import average_estimates


@dataclass(frozen=True)
class ProblemInterval:
    """The 95% t interval of the mean difference over `problems`. by_position: they have no id, only their order."""

    low: float
    high: float
    problems: int
    by_position: bool = False


class ProblemIntervalEstimator:
    """Reads the results for each problem only when two single runs are compared."""

    def __init__(self, sources: Sequence[Runs], histories: RunHistories) -> None:
        self._results, self._histories = ProblemResults(sources), histories

    def interval(self, of: str, against: str, endpoint: Endpoint) -> ProblemInterval | str | None:
        """The interval for two run_ids, or why they have none. None if results are missing, too few or constant."""
        if endpoint.measure is not late_mean:
            return None
        parts: list[MeanEstimate] = []
        keys = endpoint.parts or (endpoint.key,)
        for key in keys:
            measured = measure_at_shared_steps(
                self._histories.select_runs([of, against]), Endpoint("", endpoint.unit, key, late_mean), [[of, against]]
            )
            first, second = (
                self._read_run_results(run, key, measured[run]) if run in measured else None for run in (of, against)
            )
            if first is None or second is None:
                return None
            if len(first) != len(second) or not first.index.isin(second.index).all():
                return "the runs were evaluated on different problems"
            parts.append(estimate_mean(first - second))
        if min(part.n for part in parts) < MIN_UNITS:
            return None
        overall = average_estimates(parts)
        if not overall.se:
            return None
        by_position = any(self._results.matched_by(of, key) == "position" for key in keys)
        low, high = map(as_float, overall.interval())
        return ProblemInterval(low, high, overall.n, by_position)

    def _read_run_results(self, run: str, key: str, measured: RunMeasurement) -> pd.Series[float] | None:
        """The results whose mean is the run's compared value: those of its late steps, or of its final result."""
        by_step = self._results.read_by_step(run, key)
        if not by_step:
            return None
        for steps in ([step for step in by_step if step in measured.steps], [max(by_step)]):
            table = pd.DataFrame({step: by_step[step] for step in steps})
            if (
                steps
                and table.notna().all(axis=None)
                and matches_logged_value(float(table.to_numpy().mean()), measured.value)
            ):
                return table.mean(axis=1)
        return None
