r"""Parses an answer: first its structure, then the numbers and words in it.

Formulas stay text: `trainer.rewards.answers.formulas` parses them, in a process that can be killed. Pure.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace

from minrl.trainer.rewards.answers import units
from minrl.trainer.rewards.answers.dates import is_date
from minrl.trainer.rewards.answers.notation import group_end, split_top
from minrl.trainer.rewards.answers.quantities import clock, quantity
from minrl.trainer.rewards.answers.readings import (
    Both,
    Formula,
    Interval,
    Matrix,
    Named,
    Point,
    Quantity,
    Reading,
    Several,
    Union,
    Words,
)
from minrl.trainer.rewards.answers.relations import end, relation
from minrl.trainer.rewards.answers.statement import statement, two_forms
from minrl.trainer.rewards.answers.words import choice, everything, spoken, words

_COMMA = re.compile(
    r"[,;]|\\text\{\s*,?\s*(?:and|or)\s*\}|(?<![a-zA-Z])(?:and|or)(?![a-zA-Z])|\\(?:land|lor|vee|wedge)(?![a-z])|\\\\"
)
_AND = re.compile(r"\\text\{\s*,?\s*and\s*\}|(?<![a-zA-Z])and(?![a-zA-Z])|\\(?:land|wedge)(?![a-z])")
_THOUSANDS = re.compile(r"(?<=\d),(?=\d{3}(?!\d))")
_NUMBERS = re.compile(  # at least two numbers, one of them with thousands
    r"(?=.*\d,\d{3})(?:\\\{|[(\[])?\s*(?:-?\d{1,3}(?:,\d{3})+|-?\d+)(?:\.\d+)?"
    r"(?:(?:,? (?:\\text\{ ?)?(?:and|or)(?: ?\})? ?|[,;] )(?:-?\d{1,3}(?:,\d{3})+|-?\d+)(?:\.\d+)?)+\s*(?:\\\}|[)\]])?"
)
_CUP = re.compile(r"\\cup(?![a-z])|(?<= )U(?= )|(?<=[)\]])\s*U\s*(?=[(\[])")
_UNIT = r"(?:\s*(?:/|\\cdot)?\s*\\(?:text|mathrm)\s*\{[^{}]*\}(?:\s*\^\s*\{?\s*-?\d\s*\}?)?)"
_MEASURED = re.compile(
    rf"(.*?[\w)}}|])({_UNIT}+|(?:\s+(?:[a-zA-Z]{{3,}}|[cmk]m|ft|in|kg))+(?:\^\{{?\d\}}?)?)", re.DOTALL
)
_ENVIRONMENT = re.compile(r"\\begin\{([pbvBV]?matrix|smallmatrix|array)\}(?:\{[lcr| ]*\})?(.*)\\end\{\1\}", re.DOTALL)
_SET_BUILDER = re.compile(r"\\\{\s*\(?[\w, ]+\)?\s*(?:\\in\s*\\mathbb\{R\}\s*)?[|:](.*)\\\}", re.DOTALL)


def read(text: str, lenient: bool = False) -> list[Reading]:
    r"""Returns the possible parses of a raw answer, the most likely first; empty if there is none.

    There are several only for ambiguous notation: ``1,251`` may be a number or a list. With `lenient`, a number before
    a letter (5 m) is one with a unit. Use it if the question asks for a number.
    """
    text = statement(text)
    if not text or text in ("?", "-"):
        return []
    plain = without_thousands(text)
    parses = [_one(plain, lenient)]
    if plain != text and not re.search(r",0\d\d|,\d{3},", text) and re.search(r"(?<![\d,.])\d{1,3}(?![\d,.]*\d)", text):
        parses += [_one(text, lenient)]  # 100, 200,300 may be three numbers
    if re.fullmatch(r"[\d,]+", text) and "," in text:
        parses += [_several([_one(part, lenient) for part in text.split(",")])]
    return parses


def without_thousands(text: str) -> str:
    """A list of numbers without thousands separators: commas without a space after them, if other commas have one."""
    return _THOUSANDS.sub("", text) if _NUMBERS.fullmatch(text) else text


def read_reference(text: str, lenient: bool = False) -> list[Reading]:
    r"""Returns the possible parses of a reference.

    If it gives two forms, like ``x<2:(-\infty,2)`` or ``12\pi \approx 37.7``, those of both. In an answer, two forms
    would be two guesses.
    """
    return [parsed for form in (text, *two_forms(text)) for parsed in read(form, lenient)]


def _one(text: str, lenient: bool) -> Reading:
    text = text.removeprefix(r"\approx").strip()
    if is_date(text):
        return Words(spoken(text))
    number = quantity(text, lenient)
    if number is not None and (lenient or not _is_tuple(text)):
        return number
    for parse in (clock, choice, everything, words, _union, _list, _matrix, _relation, _bracketed, _plus_minus):
        parsed = parse(text)
        if parsed is not None:
            return parsed
    return _formula(text)


def _is_tuple(text: str) -> bool:
    """Whether commas in brackets separate members, as in (4,256). In (4,000) they cannot: no member is written 000."""
    if not (text.startswith("(") and _closes_last(text)):
        return False
    members = split_top(text[1:-1], re.compile(","))
    return len(members) > 1 and not any(re.match(r"0\d", member) for member in members)


def _formula(text: str) -> Formula:
    r"""The formula, with its unit if it has one: ``12\pi \text{ cm}^2``, ``70\sqrt{2} feet``."""
    match = _MEASURED.fullmatch(text)
    unit = units.unit(match[2]) if match else None
    if match is None or unit is None or not unit.dimensions or not _is_measure(match[2]):
        return Formula(text)
    if "\\text" in match[1] or not re.search(r"[\d\\^+]", match[1]):  # words before the unit are not a formula
        return Formula(text)
    return Formula(match[1].strip(), unit)


def _is_measure(text: str) -> bool:
    """Whether the text after a formula consists of units. An upright i, for example, is the imaginary unit."""
    spelled = re.findall(r"[A-Za-z]+", re.sub(r"\\[a-zA-Z]+", " ", text))
    return all(len(word) > 2 or units.known(word) for word in spelled)


def _inner(text: str) -> Reading:
    return _one(text.strip(), lenient=False)


def _union(text: str) -> Reading | None:
    parts = [part for part in split_top(text, _CUP) if part.strip(", ")]
    membership = re.match(r"(\w|\([\w, ]+\))\s*\\in\s*(.*)", text, re.DOTALL)
    if membership and not any(mark in membership[2] for mark in (r"\mathbb{Z}", "=")):
        return _inner(membership[2])
    return Union(tuple(_open(_inner(part.strip(", "))) for part in parts)) if len(parts) > 1 else None


def _open(parsed: Reading) -> Reading:
    """A pair in a union becomes an interval."""
    if isinstance(parsed, Point) and len(parsed.items) == 2:
        return Interval(*parsed.items, (False, False))
    return parsed


def _list(text: str) -> Reading | None:
    parts = [part for part in split_top(text, _COMMA) if part]
    if len(parts) < 2:
        return None
    halves = [_inner(part) for part in conjuncts] if len(conjuncts := split_top(text, _AND)) > 1 else []
    if halves and all(_is_bound(half) for half in halves):
        return Both(tuple(halves))
    if any(re.search(r"\\text\{\s*(?!and|or)(?:where|for|if|when)", part) for part in parts):
        return None
    parts = [re.sub(r"^\\text\{\s*(?:and|or)\s+", r"\\text{", part) for part in parts]
    items = [_inner(part) for part in parts]
    if any(_is_bound(item) for item in items) and all(_is_bound(item) or isinstance(item, Named) for item in items):
        return _together(items, text)
    return _several(items)


def _together(items: Sequence[Reading], text: str) -> Reading:
    """Several conditions on one variable. They are alternatives if they exclude each other or the text says "or"."""
    names = {name for item in items for name in _names(item)}
    if len(names) > 1:
        return _several(items)
    alternatives = re.search(r"(?<![a-zA-Z])or(?![a-zA-Z])|\\(?:lor|vee)(?![a-z])", text)
    low = [item.low for item in items if isinstance(item, Interval) and item.high is None]
    high = [item.high for item in items if isinstance(item, Interval) and item.low is None]
    are_disjoint = len(low) == len(high) == 1 and _below(high[0], low[0])
    is_union = bool(alternatives) or are_disjoint or any(isinstance(item, Named) for item in items)
    return Union(tuple(items)) if is_union else Both(tuple(items))


def _names(parsed: Reading) -> list[str]:
    parts = parsed.parts if isinstance(parsed, Union) else (parsed,)
    return [part.name for part in parts if isinstance(part, Interval | Named)]


def _below(first: Reading | None, second: Reading | None) -> bool:
    return isinstance(first, Quantity) and isinstance(second, Quantity) and first.numeral.value <= second.numeral.value


def _is_bound(parsed: Reading) -> bool:
    """Whether the answer is an inequality, or excludes a value (x is not 3)."""
    if isinstance(parsed, Union):
        return all(_is_bound(part) for part in parsed.parts)
    return isinstance(parsed, Interval) and bool(parsed.name)


def _several(items: Sequence[Reading]) -> Several:
    flat: list[Reading] = []
    for item in items:
        if isinstance(item, Named) and isinstance(item.value, Several):
            flat += [replace(item, value=value) for value in item.value.items]  # x = \\pm 2
        else:
            flat += item.items if isinstance(item, Several) else [item]
    return Several(tuple(flat))


def _matrix(text: str) -> Reading | None:
    match = _ENVIRONMENT.fullmatch(text.strip("()[] ") if text[:1] in "([" and "\\begin" in text[:10] else text)
    if match is None:
        angled = re.fullmatch(r"(?:\\langle|<)(.*)(?:\\rangle|>)", text, re.DOTALL)
        return Point(tuple(_inner(part) for part in split_top(angled[1], re.compile(",")))) if angled else None
    rows = [row for row in re.split(r"\\\\(?:\[[^\]]*\])?|\\cr", match[2].replace(r"\hline", "")) if row.strip()]
    return Matrix(tuple(tuple(_inner(cell) for cell in row.split("&")) for row in rows))


def _relation(text: str) -> Reading | None:
    return relation(text, _inner)


def _bracketed(text: str) -> Reading | None:
    builder = _SET_BUILDER.fullmatch(text)
    if builder:
        return _inner(builder[1])
    if text.startswith("{") and group_end(text, 0) == len(text) and len(split_top(text[1:-1], _COMMA)) > 1:
        text = rf"\{{{text[1:-1]}\}}"  # a set whose braces lack their backslashes
    if text.startswith(r"\{") and text.endswith(r"\}"):
        inside = split_top(text[2:-2], re.compile("[,;]"))
        return _several([_inner(part) for part in inside if part])
    if text[:1] not in "([" or text[-1:] not in ")]" or not _closes_last(text):
        return None
    ends = split_top(text[1:-1], re.compile(","))
    if text[0] == "[" and all("=" in part for part in ends):
        return _several([_inner(part) for part in ends])  # [x = 1, y = 2], as algebra systems write solutions
    if len(ends) == 1:
        return _inner(ends[0]) if (text[0], text[-1]) == ("(", ")") or (text[0], text[-1]) == ("[", "]") else None
    if len(ends) == 2 and (text[0] == "[" or text[-1] == "]" or r"\infty" in text):
        return Interval(end(ends[0], _inner), end(ends[1], _inner), (text[0] == "[", text[-1] == "]"))
    return Point(tuple(_inner(part) for part in ends))


def _closes_last(text: str) -> bool:
    """Whether the last character of `text` closes its first bracket. Intervals mix both kinds of brackets."""
    depth = 0
    for index, character in enumerate(text):
        depth += (character in "([") - (character in ")]")
        if depth == 0:
            return index == len(text) - 1
    return False


def _plus_minus(text: str) -> Several | None:
    if r"\pm" not in text:
        return None
    upper = text.replace(r"\pm", "+").replace(r"\mp", "-")
    lower = text.replace(r"\pm", "-").replace(r"\mp", "+")
    return Several(tuple(_inner(side.strip().removeprefix("+")) for side in (upper, lower)))
