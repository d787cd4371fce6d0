"""The values that `minrl tune` tries, and the best of them. Pure.

Each variant is trained at each value, so all have equally many trials. A Bayesian search, such as Optuna's, would try
other values for each variant, and saves trials only if there are many settings.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from minrl.core.errors import ConfigError
from minrl.core.values import parse_scalar
from minrl.sweeps.file.spec import Scalar

MAX_ADDED_VALUES = 2  # values beyond each end of the given ones

TuningCell = tuple[Scalar, ...]  # one value of each tuned setting


@dataclass(frozen=True)
class TuningAxis:
    """The values of one setting: those that the user has given, and all that are tried. Numbers are sorted."""

    given: tuple[Scalar, ...]
    tried: tuple[Scalar, ...]

    def distance_from_middle(self, value: Scalar) -> float:
        """The number of steps from `value` to the middle of the given values."""
        return abs(self.tried.index(value) - (self.tried.index(self.given[0]) + self.tried.index(self.given[-1])) / 2)

    def is_at_edge(self, value: Scalar) -> bool:
        """Whether no value was tried on one side of this number."""
        return len(_sort_if_all_positive(self.tried)) > 1 and value in (self.tried[0], self.tried[-1])

    def widen(self, chosen: Collection[Scalar]) -> TuningAxis:
        """Adds the next value at each end that is in `chosen`, in equal ratios, up to `MAX_ADDED_VALUES` at each end.

        Only numbers above 0 have a next value.
        """
        tried = _sort_if_all_positive(self.tried)
        if len(tried) < 2:
            return self
        added_below = self.tried.index(self.given[0])
        added_above = len(tried) - 1 - self.tried.index(self.given[-1])
        low = (
            _extrapolate_geometric(tried[1], tried[0]) if tried[0] in chosen and added_below < MAX_ADDED_VALUES else []
        )
        high = (
            _extrapolate_geometric(tried[-2], tried[-1])
            if tried[-1] in chosen and added_above < MAX_ADDED_VALUES
            else []
        )
        return replace(self, tried=(*low, *tried, *high))


TuningGrid = Mapping[str, TuningAxis]


def build_tuning_grid(over: Mapping[str, Sequence[Scalar]], earlier: Mapping[str, Sequence[Scalar]]) -> TuningGrid:
    """The values `over` each setting, with those that an interrupted search of the same settings has added."""
    is_same_search = earlier.keys() == over.keys()
    grid = {}
    for key, values in over.items():
        initial = tuple(_sort_if_all_positive(values) or values)
        added = earlier.get(key, ()) if is_same_search else ()
        combined = (*initial, *added)
        grid[key] = TuningAxis(initial, tuple(dict.fromkeys(_sort_if_all_positive(combined) or combined)))
    return grid


def find_best_cell(means: Mapping[TuningCell, float], grid: TuningGrid) -> TuningCell:
    """The grid cell with the highest mean. A tie goes to the cell closest to the middle of the given values."""

    def sort_key(cell: TuningCell) -> tuple[float, float]:
        steps = (values.distance_from_middle(value) for values, value in zip(grid.values(), cell, strict=True))
        return round(means[cell], 9), -sum(steps)

    return max(means, key=sort_key)


def widen_grid(grid: TuningGrid, chosen: Collection[TuningCell]) -> TuningGrid:
    """Adds the next value at each end of the grid on which one of the `chosen` cells lies."""
    columns = zip(*chosen, strict=True)
    return {key: values.widen(column) for (key, values), column in zip(grid.items(), columns, strict=True)}


def parse_tuning_values(options: Sequence[str]) -> dict[str, tuple[Scalar, ...]]:
    """Converts ``["optim.lr=1e-4,3e-4"]`` to ``{"optim.lr": (1e-4, 3e-4)}``. Raises `ConfigError` for anything else."""
    parsed: dict[str, tuple[Scalar, ...]] = {}
    for option in options:
        key, _, listed = option.partition("=")
        texts = [text.strip() for text in listed.split(",")]
        values = tuple(parse_scalar(text) for text in texts if text)
        if not key or key in parsed or len(set(values)) < 2 or len(set(values)) < len(values):
            raise ConfigError(f"--over {option!r}: write each setting once, with different values: optim.lr=1e-4,3e-4")
        parsed[key] = values
    return parsed


def _sort_if_all_positive(values: Sequence[Scalar]) -> list[int | float]:
    """The values in order if all are finite numbers above 0, otherwise nothing."""
    numbers = [
        value for value in values if isinstance(value, int | float) and not isinstance(value, bool) and value > 0
    ]
    return sorted(numbers) if len(numbers) == len(values) and all(map(math.isfinite, numbers)) else []


def _extrapolate_geometric(inner: float, outer: float) -> list[int | float]:
    """The number after `outer` in the same ratio, with three digits; nothing if a whole number would get a fraction."""
    value = float(f"{outer * outer / inner:.3g}")
    if isinstance(inner, int) and isinstance(outer, int):
        return [int(value)] if value.is_integer() else []
    return [value]
