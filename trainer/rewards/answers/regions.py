"""Compares sets of real numbers that are written differently: [0, 2] and [2, 5] make [0, 5]. Imports SymPy."""

from typing import Any

import sympy

from minrl.trainer.rewards.answers.latex import parse_latex
from minrl.trainer.rewards.answers.latex_formatting import value_to_latex
from minrl.trainer.rewards.answers.parsed_answers import (
    FormulaAnswer,
    IntervalAnswer,
    NamedValue,
    NumberAnswer,
    ParsedAnswer,
    SetAnswer,
    SetIntersection,
    SetUnion,
)


def is_same_real_set(reference: ParsedAnswer, answer: ParsedAnswer) -> bool:
    """Whether two unions or intersections of intervals contain the same numbers. False if an end is not a number."""
    first, second = _to_sympy_set(reference), _to_sympy_set(answer)
    return first is not None and second is not None and first.symmetric_difference(second) is sympy.S.EmptySet


def _to_sympy_set(answer: ParsedAnswer) -> sympy.Set | None:
    match answer:
        case IntervalAnswer():
            low = _evaluate_bound(answer.low, -sympy.oo)
            high = _evaluate_bound(answer.high, sympy.oo)
            if low is None or high is None:
                return None
            return sympy.Interval(low, high, not answer.closed[0], not answer.closed[1])
        case SetUnion(parts) | SetAnswer(parts):
            return _combine_sets(sympy.Union, parts)
        case SetIntersection(parts):
            return _combine_sets(sympy.Intersection, parts)
        case NamedValue():
            return _to_sympy_set(answer.value)
    value = _evaluate_bound(answer, None)
    return None if value is None else sympy.FiniteSet(value)


def _combine_sets(operation: Any, parts: tuple[ParsedAnswer, ...]) -> sympy.Set | None:
    sets = [_to_sympy_set(part) for part in parts]
    return None if any(subset is None for subset in sets) else operation(*sets)


def _evaluate_bound(answer: ParsedAnswer | None, default: sympy.Expr | None) -> sympy.Expr | None:
    if answer is None:
        return default
    if not isinstance(answer, NumberAnswer | FormulaAnswer):
        return None
    value = parse_latex(value_to_latex(answer)).formula.doit()
    return value if value.is_extended_real else None
