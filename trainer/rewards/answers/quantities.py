r"""Reads numbers with units, times and ratios in answers. Pure."""

import re
from collections.abc import Sequence
from dataclasses import replace
from fractions import Fraction

from minrl.trainer.rewards.answers import units
from minrl.trainer.rewards.answers.notation import unwrap_text_commands
from minrl.trainer.rewards.answers.numerals import Numeral, parse_leading_numeral, parse_numeral
from minrl.trainer.rewards.answers.parsed_answers import NumberAnswer, TimeOrRatio
from minrl.trainer.rewards.answers.unspaced_text import (
    MINUS_WORD,
    MODIFIER,
    expand_myriads,
    has_unspaced_letters,
    separate_numbers,
)
from minrl.trainer.rewards.answers.words import is_word

_TIME_OR_RATIO = re.compile(
    r"(\d+(?:\.\d+)?)((?: ?: ?\d+(?:\.\d+)?){1,2}) ?(?:\\text\{ ?)?([ap]\.? ?m\.?)?[ }]*", re.IGNORECASE
)
_CURRENCY_SIGN = re.compile(r"([+-]? ?)(\\\$|[€£¥₹]|(?:US|A|C)\\\$|Rs\.?)\s*")
_MAGNITUDES = {"hundred": 10**2, "thousand": 10**3, "million": 10**6, "billion": 10**9, "trillion": 10**12, "dozen": 12}
_SMALL = """zero one two three four five six seven eight nine ten eleven twelve thirteen fourteen fifteen sixteen
seventeen eighteen nineteen twenty"""
_TENS = "thirty forty fifty sixty seventy eighty ninety"
NUMBER_WORDS = {name: number for number, name in enumerate(_SMALL.split())}
NUMBER_WORDS |= {name: 10 * (number + 3) for number, name in enumerate(_TENS.split())}
_MODIFIERS = {"and", "or", "not", "no", "never", "nor", "than", "least", "most", "plus", "minus", "over", "if", "is",
             "pi", "half", "halves", "quarter", "quarters", "thirds", "tenth", "tenths", "hundredth", "hundredths",
             "thousandth", "thousandths", "less", "tens", "hundreds", "thousands", "score", "squared", "cubed", "out",
             *NUMBER_WORDS}  # fmt: skip
_SHORT_NOUN = re.compile(r"[b-df-hj-np-tv-z][aeiou][b-df-hj-np-tv-z]|egg|toy|ant|tea|pie|boy|eye|ear|inch")
_SHORT_WORDS = {"a", "an", "is", "of", "in", "to", "at", "on", "he", "it", "we", "my", "by", "as", "so", "i", "s"}
_NEGATIONS = {"wrong", "incorrect", "false", "except", "but"}
_UNIT_CONNECTORS = {"of", "per", "sq", "cu"}
_ORDINAL = re.compile(r"^(?:\^ ?\{?)? ?(?:\\(?:text|mathrm)\{ ?)?(?:st|nd|rd|th)(?![a-zA-Z])[ }]*")


def parse_quantity(text: str, lenient: bool = False) -> NumberAnswer | None:
    r"""A number with or without a unit: ``\$1,251.50``, ``864 \text{ inches}^2``, ``18 apples``, ``3.5 million``."""
    currency = _CURRENCY_SIGN.match(text)
    if currency:
        sign = re.sub(r"^(?:US|A|C)|\.$", "", currency[2])
        amount = parse_quantity(currency[1] + text[currency.end() :])
        if amount is None or (amount.unit is not None and amount.unit != units.parse_unit(sign)):
            return None
        return replace(amount, unit=units.parse_unit(sign))
    whole = parse_numeral(text)
    if whole is not None:
        return NumberAnswer(whole)
    spelled = NUMBER_WORDS.get(re.sub(r"\\text|[{}\s]", "", text).lower())
    if spelled is not None:
        return NumberAnswer(Numeral(Fraction(spelled)))
    prefix = parse_leading_numeral(text)
    if prefix is None:
        return None
    number, rest = prefix
    return _attach_unit(number, rest, lenient)


def _attach_unit(number: Numeral, rest: str, lenient: bool) -> NumberAnswer | None:
    if re.fullmatch(r"[\s-]+", rest):  # some programs write -5 as 5-, and other times a line was cut off
        return None
    if MODIFIER.search(rest):
        return None
    rest = _ORDINAL.sub("", rest)
    plain = unwrap_text_commands(rest)
    magnitude = re.match(r"\s*([a-zA-Z]+)\b\s*(.*)", plain, re.DOTALL)
    if magnitude and (factor := _MAGNITUDES.get(magnitude[1].lower().removesuffix("s"))):
        scaled = Numeral(number.value * factor, number.decimal)
        return NumberAnswer(scaled) if not magnitude[2] else _attach_unit(scaled, " " + magnitude[2], lenient)
    words = re.findall(r"[A-Za-z]+", re.sub(r"\\(?:text|mathrm|circ|cdot|times|mu|Omega)(?![a-z])", " ", rest))
    if any(word.lower() in _MODIFIERS for word in words) or re.search(
        r"[=<>+|!_&@]|\\(?!text|mathrm|circ|cdot|times|mu|Omega|\$)", rest
    ):
        return None
    if _is_formula(rest) if lenient else _may_be_variables(rest):
        return None
    unit = units.parse_unit(rest)
    if unit is None:
        return None
    return NumberAnswer(number, unit if unit.dimensions else None)


def find_number_in_sentence(text: str) -> NumberAnswer | None:
    """The only number in a sentence: Janet makes 18 dollars a day. None if there are more, or a word changes it."""
    plain = separate_numbers(expand_myriads(unwrap_text_commands(text))).replace(r"\$", " ")
    plain = re.sub(rf"(?:{MINUS_WORD}) (?=\d)", " -", plain)
    numbers = re.findall(r"(?<![\w.])-?\d[\d,]*(?:\.\d+)?(?:/\d+)?(?![\w.]*\d)", plain)
    words = re.findall(r"[a-z]+", plain.lower())
    is_sentence = sum(len(word) > 2 for word in words) >= 2 or has_unspaced_letters(plain)
    if not is_sentence or any(len(word) < 3 and word not in _SHORT_WORDS for word in words):
        return None
    is_modified = (_MODIFIERS - {"is"} | _NEGATIONS) & set(words) or re.search(r"[=+*^_<>\\|]|\d\s*[-:]", plain)
    if len(numbers) != 1 or is_modified or MODIFIER.search(plain):
        return None
    number = parse_numeral(numbers[0].rstrip(","))
    return None if number is None else NumberAnswer(number)


def _may_be_variables(rest: str) -> bool:
    r"""Whether the text after a number may be a product of variables: 5m, 2 n k, 6 ab; not 5 cm, 5 \text{ m}."""
    bare = re.sub(r"\\(?:text|mathrm)\s*\{[^{}]*\}", " ", rest).strip()
    if not bare or re.fullmatch(r"[%]|\^\\circ ?[CFK]?|[\^{}\d\s/]+", bare):
        return False
    words = re.findall(r"[A-Za-z]+", bare)
    if all(units.is_known_unit(word) for word in words) and any(len(word) > 2 for word in words):  # miles/s
        return False
    short = [word for word in words if len(word) < 3 and word not in _UNIT_CONNECTORS]
    return any(len(word) == 1 or not units.is_known_unit(word) for word in short) or _has_letter_product(words)


def _is_formula(rest: str) -> bool:
    """Whether the text after a number cannot be a unit, even if one is expected: 2 cars may be 2, but 2abc may not."""
    bare = re.sub(r"\\(?:text|mathrm)\s*\{[^{}]*\}|\\[a-zA-Z]+", " ", rest)
    return _has_letter_product([word for word in re.findall(r"[A-Za-z]+", bare) if not _SHORT_NOUN.fullmatch(word)])


def _has_letter_product(words: Sequence[str]) -> bool:
    """Whether some of the words are not real words, and so are products of letters."""
    return any(not is_word(word) and not units.is_known_unit(word) and word not in _UNIT_CONNECTORS for word in words)


def parse_time_or_ratio(text: str) -> TimeOrRatio | None:
    match = _TIME_OR_RATIO.fullmatch(re.sub(r"(\d) (?:\\text\{ ?)?to ?\}? (\d)", r"\1:\2", text))
    if match is None:
        return None
    parts = [match[1], *re.findall(r"\d+(?:\.\d+)?", match[2])]
    return TimeOrRatio(tuple(Fraction(part) for part in parts), re.sub(r"[^apm]", "", (match[3] or "").lower()))
