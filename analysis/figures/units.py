"""Shows accuracies in percent and their differences in points. A drawing's table keeps the logged values."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

import pandas as pd

from minrl.analysis.compare.percentage_points import infer_point_size
from minrl.analysis.measures.endpoints import SHARE, get_endpoint, with_declared_unit
from minrl.analysis.measures.headlines import classify_metric, is_accuracy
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


def choose_display_unit(runs: Runs, key: str, unit: str = "") -> DisplayUnit:
    """Percent for the metrics that `percentage_point_size` takes for accuracies. Other metrics keep their `unit`."""
    known_unit = unit or with_declared_unit(get_endpoint(key), runs).unit
    if known_unit == SHARE:
        return PERCENT
    if not known_unit and is_accuracy(classify_metric(key)):
        largest = runs.metrics["value"][runs.metrics["key"] == key].abs().max()
        if point_size := infer_point_size(key, largest):
            return replace(PERCENT, factor=1 / point_size)
    return DisplayUnit(unit, unit)
