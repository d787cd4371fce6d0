"""The values that `minrl tune` tries. Pure.

Each variant is trained at each value, so all have equally many trials. A Bayesian search, such as Optuna's, would try
other values for each variant, and saves trials only if there are many settings.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from minrl.analysis.compare.best_values import extend_axis
from minrl.analysis.runs.axis_rules import are_numbers
from minrl.core.errors import ConfigError
from minrl.core.values import parse_scalar
from minrl.sweeps.grid.sweep_grid import Scalar

MAX_ADDED_VALUES = 2  # values beyond each end of the given ones

ChosenValues = Mapping[str, Scalar]  # one value of each tuned setting that a variant uses


@dataclass(frozen=True)
class TuningAxis:
    """The values of one setting: those that the user has given, and all that are tried. Numbers are sorted."""

    given: tuple[Scalar, ...]
    tried: tuple[Scalar, ...]

    @property
    def middle(self) -> Scalar:
        return self.given[(len(self.given) - 1) // 2]

    def widen(self, key: str, chosen: Collection[Scalar]) -> TuningAxis:
        """Adds the next value at each end that is in `chosen`, up to `MAX_ADDED_VALUES` at each end."""
        num_added = {
            self.tried[0]: self.tried.index(self.given[0]),
            self.tried[-1]: self.tried[::-1].index(self.given[-1]),
        }
        ends = [end for end, count in num_added.items() if end in chosen and count < MAX_ADDED_VALUES]
        return replace(self, tried=tuple(extend_axis(key, self.tried, ends)))


TuningGrid = Mapping[str, TuningAxis]


def build_tuning_grid(over: Mapping[str, Sequence[Scalar]], earlier: Mapping[str, Sequence[Scalar]]) -> TuningGrid:
    """The values `over` each setting, with those that an interrupted search of the same settings has added."""
    added = earlier if earlier.keys() == over.keys() else {}
    return {
        key: TuningAxis(_sort_numbers(values), _sort_numbers([*values, *added.get(key, ())]))
        for key, values in over.items()
    }


def widen_grid(grid: TuningGrid, chosen: Collection[ChosenValues]) -> TuningGrid:
    """Adds the next value at each end of the grid on which one of the `chosen` values lies."""
    return {key: axis.widen(key, [values[key] for values in chosen if key in values]) for key, axis in grid.items()}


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


def _sort_numbers(values: Sequence[Any]) -> tuple[Scalar, ...]:
    """Each value once, in order if all are numbers."""
    return tuple(dict.fromkeys(sorted(values) if are_numbers(values) else values))
