"""Compares sets of real numbers that are written differently: [0, 2] and [2, 5] make [0, 5]. Imports SymPy."""

from __future__ import annotations

from typing import Any

import sympy

from minrl.trainer.rewards.answers.latex import parsed
from minrl.trainer.rewards.answers.readings import Both, Formula, Interval, Named, Quantity, Reading, Several, Union
from minrl.trainer.rewards.answers.spelled import latex_of


def same_region(one: Reading, other: Reading) -> bool:
    """Whether two unions or intersections of intervals contain the same numbers. False if an end is not a number."""
    first, second = _region(one), _region(other)
    return first is not None and second is not None and first.symmetric_difference(second) is sympy.S.EmptySet


def _region(reading: Reading) -> sympy.Set | None:
    match reading:
        case Interval():
            low = _end(reading.low, -sympy.oo)
            high = _end(reading.high, sympy.oo)
            if low is None or high is None:
                return None
            return sympy.Interval(low, high, not reading.closed[0], not reading.closed[1])
        case Union(parts) | Several(parts):
            return _joined(sympy.Union, parts)
        case Both(parts):
            return _joined(sympy.Intersection, parts)
        case Named():
            return _region(reading.value)
    value = _end(reading, None)
    return None if value is None else sympy.FiniteSet(value)


def _joined(join: Any, parts: tuple[Reading, ...]) -> sympy.Set | None:
    sets = [_region(part) for part in parts]
    return None if any(each is None for each in sets) else join(*sets)


def _end(reading: Reading | None, otherwise: sympy.Expr | None) -> sympy.Expr | None:
    if reading is None:
        return otherwise
    if not isinstance(reading, Quantity | Formula):
        return None
    value = parsed(latex_of(reading)).formula.doit()
    return value if value.is_extended_real else None
