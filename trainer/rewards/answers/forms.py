r"""Writes a reference in other usual forms, and in similar but wrong ones. Pure.

A reference can be used only if the answer checker also recognises it in another form. With its own text alone, any
reference seems fine. `minrl data prepare` tests every reference like this.
"""

import re
from fractions import Fraction

from minrl.trainer.rewards.answers import Expects, Reference
from minrl.trainer.rewards.answers.notation import find_brace_group_end, split_outside_brackets
from minrl.trainer.rewards.answers.numerals import is_terminating_decimal
from minrl.trainer.rewards.answers.parsed_answers import (
    ChoiceAnswer,
    FormulaAnswer,
    IntervalAnswer,
    MatrixAnswer,
    NamedValue,
    NumberAnswer,
    ParsedAnswer,
    Relation,
    SetAnswer,
    SetIntersection,
    SetUnion,
    TextAnswer,
    TimeOrRatio,
    TupleAnswer,
)
from minrl.trainer.rewards.answers.parsing import parse_answer, strip_thousands_separators
from minrl.trainer.rewards.answers.statement import split_alternative_forms, strip_intro_and_condition
from minrl.trainer.rewards.answers.variable_names import normalize_name

_COMMA = re.compile("[,;]")
_SUM = re.compile(r"(?<=[\w})!' ])\s*(?=[+-](?!\s*\\infty))")
_FRACTION = re.compile(r"\\frac\{")


def make_test_answers(reference: Reference) -> list[tuple[str, bool]]:
    """Builds (answer, is correct) pairs that test the answer checker on a reference.

    With a tolerance, near misses may be correct, so they are left out.
    """
    tests = [(text, True) for text in make_equivalent_forms(reference)]
    if not reference.tolerance:
        tests += [(text, False) for text in make_near_misses(reference)]
    return tests


def make_equivalent_forms(reference: Reference) -> list[str]:
    """Texts that mean the same as the reference, without its own text. At least two if it can be read."""
    text = _extract_first_form(reference.text)
    parses = parse_answer(text, reference.expects is Expects.number)
    if not parses:
        return []
    if isinstance(parses[0], FormulaAnswer):
        text = parses[0].latex  # without its unit
    forms = [
        *_make_forms_by_type(parses[0], text),
        f"${text}$",
        text.replace(r"\frac", r"\dfrac"),
        rf"\displaystyle {text}.",
    ]
    return list(dict.fromkeys(form for form in forms if form != reference.text))


def make_near_misses(reference: Reference) -> list[str]:
    """Texts that are similar to the reference but wrong."""
    text = _extract_first_form(reference.text)
    parses = parse_answer(text, reference.expects is Expects.number)
    if not parses:
        return []
    return _make_misses_by_type(parses[0], parses[0].latex if isinstance(parses[0], FormulaAnswer) else text)


def _extract_first_form(text: str) -> str:
    """What the reference says. If it gives two forms, the first of them."""
    forms = split_alternative_forms(text)
    return forms[0] if forms else strip_intro_and_condition(text)


def _make_forms_by_type(parsed: ParsedAnswer, text: str) -> list[str]:
    match parsed:
        case NumberAnswer():
            return _make_quantity_forms(parsed, text)
        case TimeOrRatio():
            return [text.replace(":", " : "), re.sub(r"\s*([ap])\.?\s*m\.?", r" \1m", text, flags=re.IGNORECASE)]
        case TextAnswer():
            return [rf"\text{{{parsed.text}}}", parsed.text.upper() + "."]
        case ChoiceAnswer():
            return [f"({parsed.letter})", rf"\text{{{parsed.letter}}}", rf"\textbf{{({parsed.letter})}}"]
        case NamedValue() | Relation() if len(_split_relation_sides(text)) < 2:
            return []  # the sign is inside brackets, as in \{x | x = 3\}
        case NamedValue():
            left, *_, right = _split_relation_sides(text)
            value = right if normalize_name(left) == parsed.name else left
            swapped = f"{right} = {left}"
            if value.isupper() and len(value) > 1:
                return [swapped]
            return [swapped, value]
        case Relation():
            left, *_, right = _split_relation_sides(text)
            return [f"{right} {_find_equality_sign(text)} {left}"] if parsed.sign in ("=", r"\ne") else []
        case IntervalAnswer() | TupleAnswer():
            return [_make_interval_form(text)]
        case MatrixAnswer():
            return [text.replace("pmatrix", "bmatrix").replace(r"\\ ", r"\\")]
        case SetUnion():
            return (
                [r" \cup ".join(reversed(split_outside_brackets(text, re.compile(r"\\cup"))))]
                if r"\cup" in text
                else []
            )
        case SetAnswer():
            return _make_set_forms(text)
        case SetIntersection():
            return []
    return _make_formula_forms(text)


def _make_quantity_forms(parsed: NumberAnswer, text: str) -> list[str]:
    numeral, value = parsed.numeral, parsed.numeral.value
    if numeral.base is not None:
        return [f"{numeral.digits}_{{{numeral.base}}}", f"({numeral.digits})_{numeral.base}"]
    forms = [_format_number(value)]
    if value.denominator == 1:
        forms += [f"{value.numerator:,}", f"{value.numerator:,}".replace(",", "{,}"), f"{value.numerator}.0"]
    else:
        sign = "-" if value < 0 else ""
        forms += [
            rf"{sign}\frac{{{abs(value.numerator)}}}{{{value.denominator}}}",
            f"{value.numerator}/{value.denominator}",
        ]
    if value and (abs(value) >= 10**4 or abs(value) < Fraction(1, 100)) and is_terminating_decimal(value):
        forms += _make_scientific_forms(value)
    if parsed.unit is None:
        return [*forms, f"x = {forms[0]}"]
    return [*forms, text.replace(r"\text{", r"\mathrm{")]


def _format_number(value: Fraction) -> str:
    """The value as a decimal if possible, else as a fraction."""
    if value.denominator == 1:
        return str(value.numerator)
    if not is_terminating_decimal(value):
        return f"{value.numerator}/{value.denominator}"
    places = next(places for places in range(1, 5000) if (value * 10**places).denominator == 1)
    digits = str(abs(value.numerator * 10**places // value.denominator)).rjust(places + 1, "0")
    return f"{'-' if value < 0 else ''}{digits[:-places]}.{digits[-places:]}"


def _make_scientific_forms(value: Fraction) -> list[str]:
    exponent = 0
    size = abs(value)
    while size >= 10:
        size, exponent = size / 10, exponent + 1
    while size < 1:
        size, exponent = size * 10, exponent - 1
    mantissa = f"{'-' if value < 0 else ''}{_format_number(size)}"
    return [rf"{mantissa} \times 10^{{{exponent}}}", rf"{mantissa}\cdot 10^{{{exponent}}}", f"{mantissa}e{exponent}"]


def _make_set_forms(text: str) -> list[str]:
    inside = text[2:-2].strip() if text.startswith(r"\{") and text.endswith(r"\}") else text
    parts = [part for part in split_outside_brackets(strip_thousands_separators(inside), _COMMA) if part]
    if len(parts) < 2 or re.search(r"=|\\text|[a-z]{2} ", inside):
        return []
    return [", ".join(reversed(parts)), r"\{" + ", ".join(parts) + r"\}", r" \text{ and } ".join(parts)]


def _make_interval_form(text: str) -> str:
    if text[:1] in "([" and text[-1:] in ")]":
        return rf"\left{text[0]} {text[1:-1]} \right{text[-1]}"
    return text.replace(r"\le ", r"\leq ").replace("<", r" \lt ")


def _split_relation_sides(text: str) -> list[str]:
    return split_outside_brackets(text, re.compile(r"=|\\ne(?![a-z])|\\le(?![a-z])|\\ge(?![a-z])|<|>|\\approx"))


def _find_equality_sign(text: str) -> str:
    return r"\ne" if r"\ne" in text else "="


def _make_formula_forms(text: str) -> list[str]:
    """The formula with its terms in another order, fractions with a slash, roots as powers, or additional brackets."""
    forms = list[str]()
    terms = (
        split_outside_brackets(text, _SUM)
        if not re.search(r"\\(?:int|sum|lim|prod|pm|mod|dots)(?![a-z])", text)
        else [text]
    )
    terms = [term for term in terms if term]
    if len(terms) > 1 and not text.startswith("|"):
        first, *others = reversed(terms)
        last = others.pop()
        forms.append(" ".join([first.removeprefix("+"), *others, last if last[0] in "+-" else f"+ {last}"]))
    slashed = _rewrite_frac_with_slash(text)
    if slashed != text:
        forms.append(slashed)
    root = re.search(r"(?<![\w\\])\\sqrt\{", text)
    end = find_brace_group_end(text, root.end() - 1) if root else None
    if root and end is not None:
        forms.append(f"{text[: root.start()]}({text[root.end() : end - 1]})^{{1/2}}{text[end:]}")
    return [*forms, rf"\left({text}\right)", rf"({text}) \cdot 1"]


def _rewrite_frac_with_slash(text: str) -> str:
    match = _FRACTION.search(text)
    if match is None:
        return text
    end = find_brace_group_end(text, match.end() - 1)
    if end is None or text[end : end + 1] != "{":
        return text
    last = find_brace_group_end(text, end)
    if last is None:
        return text
    return f"{text[: match.start()]}(({text[match.end() : end - 1]})/({text[end + 1 : last - 1]})){text[last:]}"


def _make_misses_by_type(parsed: ParsedAnswer, text: str) -> list[str]:
    match parsed:
        case NumberAnswer():
            return _make_wrong_numbers(parsed)
        case TimeOrRatio():
            return [re.sub(r"\d+", lambda match: str(int(match[0]) + 1), text, count=1)]
        case TextAnswer():
            return [f"not {parsed.text}", parsed.text[::-1] if parsed.text[::-1] != parsed.text else "otherwise"]
        case ChoiceAnswer():
            return ["ABCDEFGHIJ"["ABCDEFGHIJ".index(parsed.letter) - 1]]
        case IntervalAnswer():
            return _make_wrong_intervals(parsed, text)
        case SetAnswer() | TupleAnswer() | MatrixAnswer():
            changed = f"{text[:1]}{_increment_first_number(text[1:])}" if text[:1] in "([" else f"{text}, 1234567"
            return [changed] if changed != text else []
        case NamedValue() | Relation():
            return _make_wrong_equations(text)
        case SetUnion():
            return []
    return [] if "infty" in text else [f"({text}) + 1", f"2 \\cdot ({text}) + 3"]


def _make_wrong_equations(text: str) -> list[str]:
    sides = _split_relation_sides(text)
    if len(sides) < 2 or _find_equality_sign(text) != "=" or _make_set_forms(sides[-1]) or "infty" in text:
        return []
    return [f"{sides[0]} = ({sides[-1]}) + 1"]


def _make_wrong_numbers(parsed: NumberAnswer) -> list[str]:
    value = parsed.numeral.value
    if parsed.numeral.base is not None:
        return [
            f"{parsed.numeral.digits}0_{parsed.numeral.base}",
            f"{parsed.numeral.digits}_{parsed.numeral.base + 1}",
        ]
    near = value * Fraction(1001, 1000) if value else Fraction(1, 10**9)
    return [_format_number(value + 1), _format_number(near), _format_number(-value) if value else "1"]


def _make_wrong_intervals(parsed: IntervalAnswer, text: str) -> list[str]:
    if text[:1] in "([" and text[-1:] in ")]" and parsed.low is not None:
        return [("(" if text[0] == "[" else "[") + text[1:]]
    return []


def _increment_first_number(text: str) -> str:
    match = re.search(r"\d+", text)
    return text if match is None else f"{text[: match.start()]}{int(match[0]) + 1}{text[match.end() :]}"
