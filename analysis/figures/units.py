"""Shows accuracies in percent and their differences in points. A drawing's table keeps the logged values."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

import pandas as pd

from minrl.analysis.measures.endpoints import SHARE, get_endpoint, with_declared_unit
from minrl.analysis.measures.headlines import classify_metric, is_accuracy
from minrl.analysis.measures.metric_aliases import split_into_word_set
from minrl.analysis.runs import Runs

_VALUE_COLUMNS = ("value", "mean", "low", "high", "sd")


@dataclass(frozen=True)
class DisplayUnit:
    """The unit of a metric's values in figures, that of their differences, and the factor from the logged values."""

    name: str
    difference_name: str
    factor: float = 1

    @property
    def is_percent(self) -> bool:
        return self.name == PERCENT.name

    def convert_table(self, table: pd.DataFrame, columns: Sequence[str] = _VALUE_COLUMNS) -> pd.DataFrame:
        if self.factor == 1:
            return table
        return table.assign(**{name: self.factor * table[name] for name in columns if name in table})

    def convert_range(self, ends: Sequence[float]) -> list[float]:
        return [self.factor * end for end in ends]


PERCENT = DisplayUnit("percent", "points", 100)
_LOGGED_PERCENT = DisplayUnit("percent", "points")


def choose_display_unit(runs: Runs, key: str, unit: str = "") -> DisplayUnit:
    """Percent for the metrics that `percentage_point_size` takes for accuracies. Other metrics keep their `unit`."""
    known_unit = unit or with_declared_unit(get_endpoint(key), runs).unit
    if known_unit == SHARE:
        return PERCENT
    if not known_unit and is_accuracy(classify_metric(key)):
        largest = runs.metrics["value"][runs.metrics["key"] == key].abs().max()
        if 1 < largest <= 100:
            return _LOGGED_PERCENT
        if largest <= 1 and "%" not in key and not split_into_word_set(key) & {"pct", "percent"}:
            return PERCENT
    return DisplayUnit(unit, unit)
