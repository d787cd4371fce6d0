"""Compares sets of real numbers that are written differently: [0, 2] and [2, 5] make [0, 5]. Imports SymPy."""

from __future__ import annotations

from typing import Any

import sympy

from minrl.trainer.rewards.answers.latex import parsed
from minrl.trainer.rewards.answers.readings import Both, Formula, Interval, Named, Quantity, Reading, Several, Union
from minrl.trainer.rewards.answers.spelled import latex_of


def same_region(reference: Reading, answer: Reading) -> bool:
    """Whether two unions or intersections of intervals contain the same numbers. False if an end is not a number."""
    first, second = _region(reference), _region(answer)
    return first is not None and second is not None and first.symmetric_difference(second) is sympy.S.EmptySet


def _region(answer: Reading) -> sympy.Set | None:
    match answer:
        case Interval():
            low = _end(answer.low, -sympy.oo)
            high = _end(answer.high, sympy.oo)
            if low is None or high is None:
                return None
            return sympy.Interval(low, high, not answer.closed[0], not answer.closed[1])
        case Union(parts) | Several(parts):
            return _joined(sympy.Union, parts)
        case Both(parts):
            return _joined(sympy.Intersection, parts)
        case Named():
            return _region(answer.value)
    value = _end(answer, None)
    return None if value is None else sympy.FiniteSet(value)


def _joined(operation: Any, parts: tuple[Reading, ...]) -> sympy.Set | None:
    sets = [_region(part) for part in parts]
    return None if any(subset is None for subset in sets) else operation(*sets)


def _end(answer: Reading | None, default: sympy.Expr | None) -> sympy.Expr | None:
    if answer is None:
        return default
    if not isinstance(answer, Quantity | Formula):
        return None
    value = parsed(latex_of(answer)).formula.doit()
    return value if value.is_extended_real else None
