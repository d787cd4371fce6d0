r"""Reads equations, assignments, inequalities and chains of them. Pure."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence

from minrl.trainer.rewards.answers.names import is_name, name_of
from minrl.trainer.rewards.answers.notation import split_top
from minrl.trainer.rewards.answers.readings import Interval, Named, Reading, Relation, Several, Union

Inner = Callable[[str], Reading]  # reads one side of a relation
_COMPARED = re.compile(r"\\(?:le|ge|ne|in|approx)(?![a-z])|[<>=]")


def relation(text: str, parse_side: Inner) -> Reading | None:
    """Parses an equation, an assignment, an inequality or a chain of them; None for any other text."""
    signs = list(_top_signs(text))
    if not signs:
        return None
    parts = split_top(text, _COMPARED)
    if len(parts) != len(signs) + 1 or not all(parts):
        return None
    if set(signs) <= {"=", r"\approx"}:
        if signs[-1] == r"\approx" and (len(signs) > 1 or not is_name(parts[0])):
            return _equation(parse_side, parts[:-1], rounded=parts[-1])
        return _equation(parse_side, parts)
    if len(signs) == 1:
        return _inequality(parse_side, parts[0], signs[0], parts[1])
    if len(signs) == 2 and (set(signs) <= {"<", r"\le"} or set(signs) <= {">", r"\ge"}) and is_name(parts[1]):
        low, middle, high = parts if signs[0] in ("<", r"\le") else parts[::-1]
        first, second = signs if signs[0] in ("<", r"\le") else signs[::-1]
        return Interval(
            end(low, parse_side),
            end(high, parse_side),
            (first in (r"\le", r"\ge"), second in (r"\le", r"\ge")),
            name_of(middle),
        )
    return None


def _top_signs(text: str) -> list[str]:
    sides = split_top(text, _COMPARED)
    signs, position = list[str](), 0
    for part in sides[:-1]:
        position = text.index(part, position) + len(part)
        match = _COMPARED.search(text, position)
        if match is None:
            return []
        signs.append(match[0])
        position = match.end()
    return signs


def _equation(parse_side: Inner, parts: Sequence[str], rounded: str | None = None) -> Reading:
    """Parses a chain of equal parts. `rounded` is a decimal after the last one, and counts as a step."""
    first, *between = parts
    rounding_step = () if rounded is None else (rounded,)
    if not between:
        return Relation("=", first, first, rounding_step)
    *between, last = between
    steps = (*between, *rounding_step)
    if is_name(first) and not re.search(rf"(?<![a-zA-Z\\]){re.escape(first)}(?![a-zA-Z])", last):
        return Named(name_of(first), parse_side(last), first, steps)
    if not between and is_name(last):
        return Named(name_of(last), parse_side(first), last, steps)
    return Relation("=", first, last, steps)


def _inequality(parse_side: Inner, left: str, sign: str, right: str) -> Reading | None:
    if sign == r"\in":
        return None
    if sign == r"\ne":
        value = parse_side(right)
        if not is_name(left) or isinstance(value, Several):
            return Relation(r"\ne", left, right)
        sides = ((None, value), (value, None))
        return Union(tuple(Interval(low, high, (False, False), name_of(left)) for low, high in sides))
    if sign in (">", r"\ge"):
        left, right, sign = right, left, {">": "<", r"\ge": r"\le"}[sign]
    closed = sign == r"\le"
    if (absolute := re.fullmatch(r"\|([a-zA-Z])\|", left)) and right[:1] != "-":
        return Interval(parse_side(f"-({right})"), parse_side(right), (closed, closed), absolute[1])
    if is_name(left):
        return Interval(None, end(right, parse_side), (False, closed), name_of(left))
    if is_name(right):
        return Interval(end(left, parse_side), None, (closed, False), name_of(right))
    return Relation("<" if sign == "<" else r"\le", left, right)


def end(text: str, parse_side: Inner) -> Reading | None:
    unsigned = text.replace(" ", "").lstrip("+-")
    return None if unsigned == r"\infty" else parse_side(text)
