r"""Reads equations, assignments, inequalities and chains of them. Pure."""

import re
from collections.abc import Callable, Sequence

from minrl.trainer.rewards.answers.notation import split_outside_brackets
from minrl.trainer.rewards.answers.parsed_answers import (
    IntervalAnswer,
    NamedValue,
    ParsedAnswer,
    Relation,
    SetAnswer,
    SetUnion,
)
from minrl.trainer.rewards.answers.variable_names import is_variable_name, normalize_name

SideParser = Callable[[str], ParsedAnswer]  # reads one side of a relation
_RELATION_SIGN = re.compile(r"\\(?:le|ge|ne|in|approx)(?![a-z])|[<>=]")


def parse_relation(text: str, parse_side: SideParser) -> ParsedAnswer | None:
    """Parses an equation, an assignment, an inequality or a chain of them; None for any other text."""
    signs = list(_find_top_level_signs(text))
    if not signs:
        return None
    parts = split_outside_brackets(text, _RELATION_SIGN)
    if len(parts) != len(signs) + 1 or not all(parts):
        return None
    if set(signs) <= {"=", r"\approx"}:
        if signs[-1] == r"\approx" and (len(signs) > 1 or not is_variable_name(parts[0])):
            return _parse_equation(parse_side, parts[:-1], rounded=parts[-1])
        return _parse_equation(parse_side, parts)
    if len(signs) == 1:
        return _parse_inequality(parse_side, parts[0], signs[0], parts[1])
    if len(signs) == 2 and (set(signs) <= {"<", r"\le"} or set(signs) <= {">", r"\ge"}) and is_variable_name(parts[1]):
        low, middle, high = parts if signs[0] in ("<", r"\le") else parts[::-1]
        first, second = signs if signs[0] in ("<", r"\le") else signs[::-1]
        return IntervalAnswer(
            parse_interval_bound(low, parse_side),
            parse_interval_bound(high, parse_side),
            (first in (r"\le", r"\ge"), second in (r"\le", r"\ge")),
            normalize_name(middle),
        )
    return None


def _find_top_level_signs(text: str) -> list[str]:
    sides = split_outside_brackets(text, _RELATION_SIGN)
    signs, position = list[str](), 0
    for part in sides[:-1]:
        position = text.index(part, position) + len(part)
        match = _RELATION_SIGN.search(text, position)
        if match is None:
            return []
        signs.append(match[0])
        position = match.end()
    return signs


def _parse_equation(parse_side: SideParser, parts: Sequence[str], rounded: str | None = None) -> ParsedAnswer:
    """Parses a chain of equal parts. `rounded` is a decimal after the last one, and counts as a step."""
    first, *between = parts
    rounding_step = () if rounded is None else (rounded,)
    if not between:
        return Relation("=", first, first, rounding_step)
    *between, last = between
    steps = (*between, *rounding_step)
    if is_variable_name(first) and not re.search(rf"(?<![a-zA-Z\\]){re.escape(first)}(?![a-zA-Z])", last):
        return NamedValue(normalize_name(first), parse_side(last), first, steps)
    if not between and is_variable_name(last):
        return NamedValue(normalize_name(last), parse_side(first), last, steps)
    return Relation("=", first, last, steps)


def _parse_inequality(parse_side: SideParser, left: str, sign: str, right: str) -> ParsedAnswer | None:
    if sign == r"\in":
        return None
    if sign == r"\ne":
        value = parse_side(right)
        if not is_variable_name(left) or isinstance(value, SetAnswer):
            return Relation(r"\ne", left, right)
        sides = ((None, value), (value, None))
        return SetUnion(tuple(IntervalAnswer(low, high, (False, False), normalize_name(left)) for low, high in sides))
    if sign in (">", r"\ge"):
        left, right, sign = right, left, {">": "<", r"\ge": r"\le"}[sign]
    closed = sign == r"\le"
    if (absolute := re.fullmatch(r"\|([a-zA-Z])\|", left)) and right[:1] != "-":
        return IntervalAnswer(parse_side(f"-({right})"), parse_side(right), (closed, closed), absolute[1])
    if is_variable_name(left):
        return IntervalAnswer(None, parse_interval_bound(right, parse_side), (False, closed), normalize_name(left))
    if is_variable_name(right):
        return IntervalAnswer(parse_interval_bound(left, parse_side), None, (closed, False), normalize_name(right))
    return Relation("<" if sign == "<" else r"\le", left, right)


def parse_interval_bound(text: str, parse_side: SideParser) -> ParsedAnswer | None:
    unsigned = text.replace(" ", "").lstrip("+-")
    return None if unsigned == r"\infty" else parse_side(text)
