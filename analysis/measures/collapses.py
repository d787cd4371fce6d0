"""Finds the runs whose main score ends far below its own peak, or far below the other runs of their variant."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from functools import cached_property

import numpy as np
import pandas as pd

from minrl.analysis.measures.benchmarks import MEAN, benchmarks
from minrl.analysis.measures.conditions import Condition, run_conditions
from minrl.analysis.measures.endpoints import ENDPOINTS, SHARE, Endpoint, endpoint_of, late
from minrl.analysis.measures.headlines import columns, headlines, is_accuracy, meaning, more_is_better
from minrl.analysis.measures.histories import Histories
from minrl.analysis.measures.numbers import number, scale_of
from minrl.analysis.runs.untrained import is_untrained
from minrl.analysis.statistics.falls import LEAST_VALUES, Scale, far_below, shapes
from minrl.core import keys


@dataclass(frozen=True)
class Fall:
    """A run's score from its peak, at `step`, to its end. metric: a description. scale: for `number`."""

    metric: str
    peak: float
    step: int
    end: float
    scale: float
    is_far: bool


@dataclass(frozen=True)
class Collapse:
    """A run has ended at `end`, far below `high`: its peak at `step`, or without a step the median of other runs."""

    metric: str
    high: float
    end: float
    step: int | None
    scale: float

    @property
    def words(self) -> str:
        high, end, gap = (number(value, self.scale, 3) for value in (self.high, self.end, self.high - self.end))
        if self.step is None:
            return f"{self.metric} ends at {end}, {gap} below the other runs"
        return f"{self.metric} fell by {gap}, from {high} at step {self.step} to {end}"


class Collapses:
    """Applies the rule of `analysis.statistics.falls` to the headlines of a study, on first use."""

    def __init__(
        self, histories: Histories, values: Callable[[Endpoint], pd.Series[float]], settled: Callable[[str], str]
    ) -> None:
        """values: measures an endpoint of each run. settled: the endpoint that a name stands for in these runs."""
        self._histories, self._runs, self._values, self._settled = histories, histories.runs, values, settled

    @cached_property
    def found(self) -> dict[str, Collapse]:
        """The collapsed runs by run_id. Runs that have failed count as that instead."""
        return self._runs.cached((Collapses, self._histories.after_stop), self._find)

    def _find(self) -> dict[str, Collapse]:
        found = {run: collapse for endpoint in reversed(self._scores) for run, collapse in self._below(endpoint)}
        fallen = {run: each for run, each in self.falls.items() if each.is_far}
        found |= {run: Collapse(it.metric, it.peak, it.end, it.step, it.scale) for run, it in fallen.items()}
        conditions = run_conditions(self._histories) if found else pd.Series(dtype=object)
        return {run: each for run, each in found.items() if conditions[run] == Condition.complete}

    @cached_property
    def falls(self) -> dict[str, Fall]:
        """Peak and end by run_id, of the first headline with a curve, or else of another accuracy or reward."""
        during = [ENDPOINTS["score"] if each.key.startswith(keys.AFTER_TRAINING) else each for each in self._scores]
        found: dict[str, Fall] = {}
        for endpoint in during:
            found |= {run: each for run, each in self._falls(endpoint) if run not in found or each.is_far}
        if self._runs.has_one_step or len(found) == len(self._runs.runs):
            return found
        for endpoint in filter(more_is_better, map(self._endpoint, columns(self._runs))):
            found = dict(self._falls(endpoint)) | found
        return found

    @property
    def is_checked(self) -> bool:
        """Whether the study has a score to which the rule applies."""
        return bool(self._scores or self.falls)

    @cached_property
    def _scores(self) -> list[Endpoint]:
        found = map(self._endpoint, headlines(self._runs))
        return [each for each in found if each.parts or more_is_better(each)]

    def _endpoint(self, name: str) -> Endpoint:
        if name != MEAN:
            return endpoint_of(self._settled(name))
        parts = tuple(benchmarks(self._runs).values())
        unit = SHARE if all(endpoint_of(key).is_share for key in parts) else ""
        return Endpoint("the mean of the benchmarks", unit, MEAN, late, parts)

    def _falls(self, endpoint: Endpoint) -> Iterator[tuple[str, Fall]]:
        curves = [self._histories.curve(key) for key in endpoint.parts or (endpoint.key,)]
        wide = sum(curves[1:], curves[0]) / len(curves)
        rows = {
            str(run): (wide.columns[np.isfinite(row)], row[np.isfinite(row)])
            for run, row in zip(wide.index, wide.to_numpy(dtype=float), strict=True)
            if np.isfinite(row).sum() >= LEAST_VALUES
        }
        found = shapes([values for _, values in rows.values()])
        scale, size = _scales(endpoint, [value for each in found for value in (each.peak, each.end)])
        for (run, (steps, _)), each in zip(rows.items(), found, strict=True):
            is_far = scale.is_far(each.peak, each.end, each.noise)
            yield run, Fall(_name(endpoint), each.peak, int(steps[each.at]), each.end, size, is_far)

    def _below(self, endpoint: Endpoint) -> Iterator[tuple[str, Collapse]]:
        table = self._runs.runs[["run_id", "point", "state"]].set_index("run_id")
        is_counted = table["state"].isin(keys.ENDED).to_numpy(dtype=bool) & ~is_untrained(table.index)
        values = self._values(replace(endpoint, words="")).reindex(table.index[is_counted]).dropna()
        scale, size = _scales(endpoint, list(values))
        for _, own in values.groupby(table["point"].reindex(values.index).to_numpy()):
            for at, usual in far_below(np.asarray(own, dtype=np.float64), scale).items():
                yield str(own.index[at]), Collapse(_name(endpoint), usual, float(own.iloc[at]), None, size)


def _scales(endpoint: Endpoint, values: list[float]) -> tuple[Scale, float]:
    """The range of the score, and its size for `number`. The range of a reward is that of all runs, with 0 and 1."""
    is_share = endpoint.is_share or bool(endpoint.parts) or is_accuracy(meaning(endpoint.key))
    low, high = min(values, default=0.0), max(values, default=0.0)
    top = 100.0 if is_share and 1 < high <= 100 else max(1.0, high)
    return Scale(min(0.0, low), top), 1.0 if endpoint.is_share else scale_of(values, is_share)


def _name(endpoint: Endpoint) -> str:
    return endpoint.words.removeprefix("late ")
