r"""Parses an answer: first its structure, then the numbers and words in it.

Formulas stay text: `trainer.rewards.answers.formulas` parses them, in a process that can be killed. Pure.
"""

import re
from collections.abc import Sequence
from dataclasses import replace

from minrl.trainer.rewards.answers import units
from minrl.trainer.rewards.answers.dates import is_date
from minrl.trainer.rewards.answers.notation import find_brace_group_end, split_outside_brackets
from minrl.trainer.rewards.answers.parsed_answers import (
    FormulaAnswer,
    IntervalAnswer,
    MatrixAnswer,
    NamedValue,
    NumberAnswer,
    ParsedAnswer,
    SetAnswer,
    SetIntersection,
    SetUnion,
    TextAnswer,
    TupleAnswer,
)
from minrl.trainer.rewards.answers.quantities import parse_quantity, parse_time_or_ratio
from minrl.trainer.rewards.answers.relations import parse_interval_bound, parse_relation
from minrl.trainer.rewards.answers.statement import split_alternative_forms, strip_intro_and_condition
from minrl.trainer.rewards.answers.unspaced_text import expand_myriads
from minrl.trainer.rewards.answers.words import normalize_words, parse_all_reals, parse_choice, parse_text_answer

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
_FORMULA_WITH_UNIT = re.compile(
    rf"(.*?[\w)}}|])({_UNIT}+|(?:\s+(?:[a-zA-Z]{{3,}}|[cmk]m|ft|in|kg))+(?:\^\{{?\d\}}?)?)", re.DOTALL
)
_ENVIRONMENT = re.compile(r"\\begin\{([pbvBV]?matrix|smallmatrix|array)\}(?:\{[lcr| ]*\})?(.*)\\end\{\1\}", re.DOTALL)
_SET_BUILDER = re.compile(r"\\\{\s*\(?[\w, ]+\)?\s*(?:\\in\s*\\mathbb\{R\}\s*)?[|:](.*)\\\}", re.DOTALL)


def parse_answer(text: str, lenient: bool = False) -> list[ParsedAnswer]:
    r"""Returns the possible parses of a raw answer, the most likely first; empty if there is none.

    There are several only for ambiguous notation: ``1,251`` may be a number or a list. With `lenient`, a number before
    a letter (5 m) is one with a unit. Use it if the question asks for a number.
    """
    text = strip_intro_and_condition(text)
    if not text or text in ("?", "-"):
        return []
    plain = strip_thousands_separators(text)
    parses = [_parse_normalized(plain, lenient)]
    if plain != text and not re.search(r",0\d\d|,\d{3},", text) and re.search(r"(?<![\d,.])\d{1,3}(?![\d,.]*\d)", text):
        parses += [_parse_normalized(text, lenient)]  # 100, 200,300 may be three numbers
    if re.fullmatch(r"[\d,]+", text) and "," in text:
        parses += [_build_flat_set([_parse_normalized(part, lenient) for part in text.split(",")])]
    if (expanded := expand_myriads(text)) != text:  # questions often ask for a number of myriads, so 7万 is also 7
        parses += [_parse_normalized(expanded, lenient)]
    return parses


def strip_thousands_separators(text: str) -> str:
    """A list of numbers without thousands separators: commas without a space after them, if other commas have one."""
    return _THOUSANDS.sub("", text) if _NUMBERS.fullmatch(text) else text


def parse_reference(text: str, lenient: bool = False) -> list[ParsedAnswer]:
    r"""Returns the possible parses of a reference.

    If it gives two forms, like ``x<2:(-\infty,2)`` or ``12\pi \approx 37.7``, those of both. In an answer, two forms
    would be two guesses.
    """
    return [parsed for form in (text, *split_alternative_forms(text)) for parsed in parse_answer(form, lenient)]


def _parse_normalized(text: str, lenient: bool) -> ParsedAnswer:
    text = text.removeprefix(r"\approx").strip()
    if is_date(text):
        return TextAnswer(normalize_words(text))
    number = parse_quantity(text, lenient)
    if number is not None and (lenient or not _is_tuple(text)):
        return number
    for parse in (
        parse_time_or_ratio,
        parse_choice,
        parse_all_reals,
        parse_text_answer,
        _parse_union,
        _parse_list,
        _parse_matrix,
        _parse_relation,
        _parse_bracketed,
        _expand_plus_minus,
    ):
        parsed = parse(text)
        if parsed is not None:
            return parsed
    return _parse_formula(text)


def _is_tuple(text: str) -> bool:
    """Whether commas in brackets separate members, as in (4,256). In (4,000) they cannot: no member is written 000."""
    if not (text.startswith("(") and _is_enclosed_in_brackets(text)):
        return False
    members = split_outside_brackets(text[1:-1], re.compile(","))
    return len(members) > 1 and not any(re.match(r"0\d", member) for member in members)


def _parse_formula(text: str) -> FormulaAnswer:
    r"""The formula, with its unit if it has one: ``12\pi \text{ cm}^2``, ``70\sqrt{2} feet``."""
    match = _FORMULA_WITH_UNIT.fullmatch(text)
    unit = units.parse_unit(match[2]) if match else None
    if match is None or unit is None or not unit.dimensions or not _is_unit_text(match[2]):
        return FormulaAnswer(text)
    if "\\text" in match[1] or not re.search(r"[\d\\^+]", match[1]):  # words before the unit are not a formula
        return FormulaAnswer(text)
    return FormulaAnswer(match[1].strip(), unit)


def _is_unit_text(text: str) -> bool:
    """Whether the text after a formula consists of units. An upright i, for example, is the imaginary unit."""
    spelled = re.findall(r"[A-Za-z]+", re.sub(r"\\[a-zA-Z]+", " ", text))
    return all(len(word) > 2 or units.is_known_unit(word) for word in spelled)


def _parse_part(text: str) -> ParsedAnswer:
    return _parse_normalized(text.strip(), lenient=False)


def _parse_union(text: str) -> ParsedAnswer | None:
    parts = [part for part in split_outside_brackets(text, _CUP) if part.strip(", ")]
    membership = re.match(r"(\w|\([\w, ]+\))\s*\\in\s*(.*)", text, re.DOTALL)
    if membership and not any(mark in membership[2] for mark in (r"\mathbb{Z}", "=")):
        return _parse_part(membership[2])
    return (
        SetUnion(tuple(_pair_to_open_interval(_parse_part(part.strip(", "))) for part in parts))
        if len(parts) > 1
        else None
    )


def _pair_to_open_interval(parsed: ParsedAnswer) -> ParsedAnswer:
    """A pair in a union becomes an interval."""
    if isinstance(parsed, TupleAnswer) and len(parsed.items) == 2:
        return IntervalAnswer(*parsed.items, (False, False))
    return parsed


def _parse_list(text: str) -> ParsedAnswer | None:
    parts = [part for part in split_outside_brackets(text, _COMMA) if part]
    if len(parts) < 2:
        return None
    halves = (
        [_parse_part(part) for part in conjuncts] if len(conjuncts := split_outside_brackets(text, _AND)) > 1 else []
    )
    if halves and all(_is_inequality(half) for half in halves):
        return SetIntersection(tuple(halves))
    if any(re.search(r"\\text\{\s*(?!and|or)(?:where|for|if|when)", part) for part in parts):
        return None
    parts = [re.sub(r"^\\text\{\s*(?:and|or)\s+", r"\\text{", part) for part in parts]
    items = [_parse_part(part) for part in parts]
    if any(_is_inequality(item) for item in items) and all(
        _is_inequality(item) or isinstance(item, NamedValue) for item in items
    ):
        return _combine_conditions(items, text)
    return _build_flat_set(items)


def _combine_conditions(items: Sequence[ParsedAnswer], text: str) -> ParsedAnswer:
    """Several conditions on one variable. They are alternatives if they exclude each other or the text says "or"."""
    names = {name for item in items for name in _list_variable_names(item)}
    if len(names) > 1:
        return _build_flat_set(items)
    alternatives = re.search(r"(?<![a-zA-Z])or(?![a-zA-Z])|\\(?:lor|vee)(?![a-z])", text)
    low = [item.low for item in items if isinstance(item, IntervalAnswer) and item.high is None]
    high = [item.high for item in items if isinstance(item, IntervalAnswer) and item.low is None]
    are_disjoint = len(low) == len(high) == 1 and _is_less_or_equal(high[0], low[0])
    is_union = bool(alternatives) or are_disjoint or any(isinstance(item, NamedValue) for item in items)
    return SetUnion(tuple(items)) if is_union else SetIntersection(tuple(items))


def _list_variable_names(parsed: ParsedAnswer) -> list[str]:
    parts = parsed.parts if isinstance(parsed, SetUnion) else (parsed,)
    return [part.name for part in parts if isinstance(part, IntervalAnswer | NamedValue)]


def _is_less_or_equal(first: ParsedAnswer | None, second: ParsedAnswer | None) -> bool:
    return (
        isinstance(first, NumberAnswer)
        and isinstance(second, NumberAnswer)
        and first.numeral.value <= second.numeral.value
    )


def _is_inequality(parsed: ParsedAnswer) -> bool:
    """Whether the answer is an inequality, or excludes a value (x is not 3)."""
    if isinstance(parsed, SetUnion):
        return all(_is_inequality(part) for part in parsed.parts)
    return isinstance(parsed, IntervalAnswer) and bool(parsed.name)


def _build_flat_set(items: Sequence[ParsedAnswer]) -> SetAnswer:
    flat: list[ParsedAnswer] = []
    for item in items:
        if isinstance(item, NamedValue) and isinstance(item.value, SetAnswer):
            flat += [replace(item, value=value) for value in item.value.items]  # x = \\pm 2
        else:
            flat += item.items if isinstance(item, SetAnswer) else [item]
    return SetAnswer(tuple(flat))


def _parse_matrix(text: str) -> ParsedAnswer | None:
    match = _ENVIRONMENT.fullmatch(text.strip("()[] ") if text[:1] in "([" and "\\begin" in text[:10] else text)
    if match is None:
        angled = re.fullmatch(r"(?:\\langle|<)(.*)(?:\\rangle|>)", text, re.DOTALL)
        return (
            TupleAnswer(tuple(_parse_part(part) for part in split_outside_brackets(angled[1], re.compile(","))))
            if angled
            else None
        )
    rows = [row for row in re.split(r"\\\\(?:\[[^\]]*\])?|\\cr", match[2].replace(r"\hline", "")) if row.strip()]
    return MatrixAnswer(tuple(tuple(_parse_part(cell) for cell in row.split("&")) for row in rows))


def _parse_relation(text: str) -> ParsedAnswer | None:
    return parse_relation(text, _parse_part)


def _parse_bracketed(text: str) -> ParsedAnswer | None:
    builder = _SET_BUILDER.fullmatch(text)
    if builder:
        return _parse_part(builder[1])
    if (
        text.startswith("{")
        and find_brace_group_end(text, 0) == len(text)
        and len(split_outside_brackets(text[1:-1], _COMMA)) > 1
    ):
        text = rf"\{{{text[1:-1]}\}}"  # a set whose braces lack their backslashes
    if text.startswith(r"\{") and text.endswith(r"\}"):
        inside = split_outside_brackets(text[2:-2], re.compile("[,;]"))
        return _build_flat_set([_parse_part(part) for part in inside if part])
    if text[:1] not in "([" or text[-1:] not in ")]" or not _is_enclosed_in_brackets(text):
        return None
    ends = split_outside_brackets(text[1:-1], re.compile(","))
    if text[0] == "[" and all("=" in part for part in ends):
        # [x = 1, y = 2], as algebra systems write solutions.
        return _build_flat_set([_parse_part(part) for part in ends])
    if len(ends) == 1:
        return _parse_part(ends[0]) if (text[0], text[-1]) == ("(", ")") or (text[0], text[-1]) == ("[", "]") else None
    if len(ends) == 2 and (text[0] == "[" or text[-1] == "]" or r"\infty" in text):
        return IntervalAnswer(
            parse_interval_bound(ends[0], _parse_part),
            parse_interval_bound(ends[1], _parse_part),
            (text[0] == "[", text[-1] == "]"),
        )
    return TupleAnswer(tuple(_parse_part(part) for part in ends))


def _is_enclosed_in_brackets(text: str) -> bool:
    """Whether the last character of `text` closes its first bracket. Intervals mix both kinds of brackets."""
    depth = 0
    for index, character in enumerate(text):
        depth += (character in "([") - (character in ")]")
        if depth == 0:
            return index == len(text) - 1
    return False


def _expand_plus_minus(text: str) -> SetAnswer | None:
    if r"\pm" not in text:
        return None
    upper = text.replace(r"\pm", "+").replace(r"\mp", "-")
    lower = text.replace(r"\pm", "-").replace(r"\mp", "+")
    return SetAnswer(tuple(_parse_part(side.strip().removeprefix("+")) for side in (upper, lower)))
