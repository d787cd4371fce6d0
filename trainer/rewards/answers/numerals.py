r"""Reads numbers in every notation of references and answers, exactly, as fractions of integers. Pure.

    1,251   1 251   .5   1./3   4.5 \times 10^{33}   \frac{3}{4}   1\frac{4}{5}   0.1\overline{6}   0.(3)   52_8

The input must come from `trainer.rewards.answers.notation`.
"""

import re
from dataclasses import dataclass
from fractions import Fraction

from minrl.trainer.rewards.answers.notation import find_brace_group_end

MAX_EXPONENT = 2000  # of ten; no answer needs a larger one, and it would take too long

_INTEGER = r"(?:\d{1,3}(?:,\d{3})+(?!\d)|\d{1,3}(?: \d{3})+(?!\d)|\d+)"
_DECIMAL = rf"(?:{_INTEGER}(?:\.\d*)?|\.\d+)"
_PERIOD = r"(?:\d*\\(?:overline|bar|dot)\{\d+\}|\d*\(\d+\)|\d+ ?\\dots)"
_REPEATING = rf"(?:{_INTEGER}?\.{_PERIOD})"
_POWER = r"10 ?\^ ?(?:\{ ?[+-]? ?\d+ ?\}|[+-]?\d+)"
_SCIENTIFIC = rf"(?:{_DECIMAL} ?\\(?:times|cdot) ?{_POWER}|{_POWER}|{_DECIMAL}[eE][+-]?\d+)"
_SIGNED = rf"[+-]? ?(?:{_SCIENTIFIC}|{_REPEATING}|{_DECIMAL})"
_FRACTION = rf"(?:\\frac\{{ ?{_SIGNED} ?\}}\{{ ?{_SIGNED} ?\}}|{_DECIMAL} ?/ ?{_DECIMAL})"
_MIXED = rf"{_INTEGER} ?(?:\\frac\{{ ?\d+ ?\}}\{{ ?\d+ ?\}}|(?<=\d) \d+ ?/ ?\d+)"
_SUBSCRIPT = r"(?:\\text\{ ?[a-z]+ ?\}|\d+)"
_BASED = rf"(?:\( ?[0-9A-Fa-f]+ ?\)|[0-9]+|[0-9][0-9A-F]*)_ ?(?:\{{ ?{_SUBSCRIPT} ?\}}|{_SUBSCRIPT})"
NUMERAL = re.compile(
    rf"(?P<sign>[+-] ?)?(?:(?P<based>{_BASED})|(?P<mixed>{_MIXED})|(?P<fraction>{_FRACTION})|(?P<plain>{_SIGNED}))"
)

_PART = rf"(?:{_SIGNED}|[+-]? ?\( ?{_SIGNED} ?\)|\{{ ?{_SIGNED} ?\}})"
_IN_PARTS = re.compile(rf"([+-]?) ?(?:({_PART}) ?/ ?({_PART})|\\frac\{{ ?({_PART}) ?\}}\{{ ?({_PART}) ?\}})")

_BASES = {"two": 2, "three": 3, "four": 4, "five": 5, "six": 6, "seven": 7, "eight": 8, "nine": 9, "ten": 10,
          "eleven": 11, "twelve": 12, "sixteen": 16}  # fmt: skip


@dataclass(frozen=True, slots=True)
class Numeral:
    """A number as it was written.

    `decimal`: it has a decimal point, so it may stand for a non-terminating number. `base` and `digits` are set
    only for a numeral with a subscript: its base, and the digits before the subscript.
    """

    value: Fraction
    decimal: bool = False
    base: int | None = None
    digits: str = ""


def parse_numeral(text: str) -> Numeral | None:
    """The number in `text`, which may be in brackets; None if it is anything else."""
    stripped = _strip_brackets(text.strip())
    if not NUMERAL.fullmatch(stripped) and (
        parts := _IN_PARTS.fullmatch(stripped) or _IN_PARTS.fullmatch(text.strip())
    ):
        return _parse_quotient(parts)
    if stripped.startswith(("-(", "- (")) and stripped.endswith(")"):
        stripped = f"-{_strip_brackets(stripped.lstrip('- '))}"
    match = NUMERAL.fullmatch(stripped)
    return _parse_signed_match(match) if match else None


def parse_leading_numeral(text: str) -> tuple[Numeral, str] | None:
    """The number at the start of `text`, and the text after it.

    None if there is none, or if the number is part of a formula.
    """
    match = NUMERAL.match(text)
    if match is None or re.match(
        r"[\d_!]|[.,]\d|[ ]?(?:/ ?\d|\\(?:times|cdot|div|frac|sqrt|pm)|\^(?!\\circ))", text[match.end() :]
    ):
        return None
    number = _parse_signed_match(match)
    return None if number is None else (number, text[match.end() :])


def is_terminating_decimal(value: Fraction) -> bool:
    """Whether a decimal can be exactly `value`: true for 3/8, false for 1/3."""
    rest = value.denominator
    for prime in (2, 5):
        while rest % prime == 0:
            rest //= prime
    return rest == 1


def _parse_quotient(match: re.Match[str]) -> Numeral | None:
    """A fraction with brackets or signs in its parts: (-3)/4, 3/-4."""
    numerator, denominator = (parse_numeral(part) for part in match.groups()[1:] if part)
    if numerator is None or denominator is None or denominator.value == 0:
        return None
    return Numeral(numerator.value / denominator.value * (-1 if match[1] == "-" else 1))


def _strip_brackets(text: str) -> str:
    while len(text) > 2 and (text[0], text[-1]) in (("(", ")"), ("{", "}")) and not re.search(r"[(){}].*_", text):
        inner = text[1:-1].strip()
        if "(" in inner and ")" in inner and inner.find(")") < inner.find("("):
            break
        text = inner
    return text


def _parse_signed_match(match: re.Match[str]) -> Numeral | None:
    try:
        number = _parse_unsigned_match(match)
    except ZeroDivisionError, ValueError:  # 1/0, a digit that the base does not have, or too many digits
        return None
    if not (match["sign"] or "").startswith("-"):
        return number
    return Numeral(-number.value, number.decimal, number.base, f"-{number.digits}" if number.digits else "")


def _parse_unsigned_match(match: re.Match[str]) -> Numeral:
    if based := match["based"]:
        return _parse_numeral_with_base(based)
    if mixed := match["mixed"]:
        whole, numerator, denominator = re.fullmatch(
            rf"({_INTEGER}) ?(?:\\frac\{{)? ?(\d+) ?(?:\}}\{{|/) ?(\d+) ?\}}?", mixed
        ).groups()  # type: ignore[union-attr]
        return Numeral(Fraction(_parse_digits(whole)) + Fraction(int(numerator), int(denominator)))
    if fraction := match["fraction"]:
        numerator, denominator = (part.strip(" {}") for part in _split_fraction(fraction))
        first, second = _parse_decimal(numerator), _parse_decimal(denominator)
        return Numeral(first.value / second.value)  # a fraction is meant exactly, also 1./3 and 2.5/7
    return _parse_decimal(match["plain"])


def _split_fraction(fraction: str) -> tuple[str, str]:
    if not fraction.startswith("\\frac"):
        numerator, _, denominator = fraction.partition("/")
        return numerator, denominator
    end = find_brace_group_end(fraction, len(r"\frac"))
    if end is None:
        raise ValueError(fraction)
    return fraction[len(r"\frac{") : end - 1], fraction[end + 1 : -1]


def _parse_decimal(text: str) -> Numeral:
    text = text.strip()
    sign = -1 if text.startswith("-") else 1
    text = text.lstrip("+- ")
    if repeating := re.fullmatch(r"([^.]*)\.(\d*)(?:\\[a-z]+\{(\d+)\}|\((\d+)\)|( ?\\dots))", text):
        return Numeral(sign * _parse_repeating_decimal(repeating), decimal=repeating[5] is not None)
    exponent = 0
    if power := re.search(r"10 ?\^ ?\{? ?([+-]? ?\d+) ?\}?$|[eE]([+-]?\d+)$", text):
        exponent = int((power[1] or power[2]).replace(" ", ""))
        text = re.sub(r" ?\\(?:times|cdot) ?$", "", text[: power.start()]).strip() or "1"
    if abs(exponent) > MAX_EXPONENT:
        raise ValueError(text)
    return Numeral(sign * _parse_digits(text) * Fraction(10) ** exponent, decimal="." in text)


def _parse_digits(text: str) -> Fraction:
    return Fraction(text.replace(",", "").replace(" ", "").rstrip(".") or "0")


def _parse_repeating_decimal(match: re.Match[str]) -> Fraction:
    r"""The value of a repeating decimal: 0.1\overline{6} is 1/6.

    Before dots, digits repeat only if they are written three times: 0.1666..., but not 3.14...
    """
    whole = match[1]
    fixed = match[2]
    period = match[3] or match[4]
    if period is None:
        repetition = re.fullmatch(r"(\d*?)(\d+?)\2{2,}", fixed)
        if repetition is None:
            return _parse_digits(f"{whole or '0'}.{fixed}")
        fixed, period = repetition[1], repetition[2]
    scale = Fraction(10) ** len(fixed)
    return (
        _parse_digits(whole or "0")
        + Fraction(int(fixed or "0")) / scale
        + Fraction(int(period), 10 ** len(period) - 1) / scale
    )


def _parse_numeral_with_base(text: str) -> Numeral:
    digits, _, subscript = text.rpartition("_")
    digits = digits.strip(" ()")
    base_name = re.sub(r"\\text|[{} ]", "", subscript)
    base = _BASES.get(base_name) or int(base_name)
    if not 2 <= base <= 36:
        raise ValueError(text)
    return Numeral(Fraction(int(digits, base)), base=base, digits=digits.lstrip("0").upper() or "0")
