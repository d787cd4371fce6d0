r"""Recognises units of measurement in answers, and converts them exactly. Pure.

This has its own table, for two reasons. Units have many spellings (``\text{ in}^2``, sq. inches, miles per hour). And
conversions must be exact: packages for units calculate in floating point, but 0.1 inch has to be 0.00254 m. An unknown
word is a unit by itself, so 5 oranges are wrong if the reference says 5 apples.
"""

import re
from dataclasses import dataclass
from fractions import Fraction
from functools import lru_cache

from minrl.trainer.rewards.answers.notation import unwrap_text_commands
from minrl.trainer.rewards.answers.unspaced_text import UNSPACED_LETTER

# Each line: dimension and factor, then every spelling. Factors are exact by definition of the units.
_TABLE = """
length 1: m meter metre
length 1/100: cm centimeter centimetre
length 1/1000: mm millimeter millimetre
length 1/10: dm decimeter decimetre
length 1000: km kilometer kilometre
length 1/1000000: μm um micrometer micrometre micron
length 1/1000000000: nm nanometer nanometre
length 1/10000000000: angstrom
length 254/10000: in inch
length 3048/10000: ft foot feet
length 9144/10000: yd yard
length 1609344/1000: mi mile
mass 1/1000: g gm gram gramme
mass 1: kg kilogram kilo kilogramme
mass 1/1000000: mg milligram
mass 1000: tonne
mass 45359237/100000000: lb pound
mass 45359237/1600000000: oz ounce
time 1: s sec second
time 60: min minute
time 3600: h hr hour
time 86400: day
time 604800: week
time 1/1000: ms millisecond
time 1/1000000: μs us microsecond
time 1/1000000000: ns nanosecond
month 1: month mo
month 12: yr year
volume 1/1000: L l liter litre
volume 1/1000000: mL ml milliliter millilitre cc
volume 473176473/1000000000000: pt pint
volume 946352946/1000000000000: qt quart
volume 3785411784/1000000000000: gal gallon
force 1: N newton
energy 1: J joule
energy 1000: kJ kilojoule
power 1: W watt
power 1000: kW kilowatt
charge 1: C coulomb
current 1: A amp ampere
potential 1: V volt
resistance 1: Ω ohm
frequency 1: Hz hertz
frequency 1000000: MHz megahertz
pressure 1: Pa pascal
temperature 1: K kelvin
dollar 1: $ dollar usd buck
dollar 1/100: cent ¢
euro 1: € euro eur
sterling 1: £ gbp
rupee 1: ₹ rs rupee
yen 1: ¥ yen
degree 1: ° degree deg
degree 1/60: arcminute
degree 1/3600: arcsecond
radian 1: rad radian
part 1/100: % percent
mole 1: mol mole
length 1 / time 1: mps
length 1609344/1000 / time 3600: mph
length 1000 / time 3600: kph kmph
"""
SINGULAR = {"feet": "foot", "inches": "inch", "men": "man", "women": "woman", "children": "child", "people": "person",
            "mice": "mouse", "geese": "goose", "teeth": "tooth", "leaves": "leaf", "loaves": "loaf", "halves": "half",
            "shelves": "shelf", "knives": "knife", "wolves": "wolf", "pence": "penny", "hertz": "hertz"}  # fmt: skip
_CASE_SENSITIVE = re.compile(r"^(?:[A-Za-zμΩ]{1,2}|min|mol|sec|yd|gal|mph|km|kph|kmph|rad|deg|Hz|MHz)$")
_UNIT_NAME = re.compile(rf"[^\W\d_]+|{UNSPACED_LETTER}+|[$€£¥₹%°¢]")
_POWERS = {"square": 2, "sq": 2, "squared": 2, "cubic": 3, "cu": 3, "cubed": 3}


@dataclass(frozen=True, slots=True)
class MeasurementUnit:
    """Powers of dimensions, sorted by name, and the factor to their base units.

    Without dimensions it is a bare number.
    """

    dimensions: tuple[tuple[str, int], ...]
    factor: Fraction = Fraction(1)

    @property
    def is_percent(self) -> bool:
        return self.dimensions == (("part", 1),)

    @property
    def is_degree(self) -> bool:
        return self.dimensions == (("degree", 1),)

    def is_part_of(self, other: MeasurementUnit) -> bool:
        """Whether one unit is part of the other's wording, like boxes in boxes of pens.

        Only for units that measure nothing.
        """
        mine, theirs = set(self.dimensions), set(other.dimensions)
        return (mine <= theirs or theirs <= mine) and not any(name in _KNOWN_DIMENSIONS for name, _ in mine | theirs)


def is_known_unit(word: str) -> bool:
    """Whether `word` is the name or symbol of a unit."""
    return word in _SPELLINGS or _singularize(word) in _SPELLINGS


@lru_cache(maxsize=4096)
def parse_unit(text: str) -> MeasurementUnit | None:
    r"""Parses the unit in a text from `notation.normalize_latex`.

    None if it is not a unit but a formula or a sentence.
    """
    text = unwrap_text_commands(text)
    text = text.replace(r"\$", "$").replace(r"^\circ", "°").replace(r"\cdot", " ").replace(r"\times", " ")
    text = re.sub(r"\\mu\s*", "μ", text).replace(r"\Omega", "Ω").replace("%", " % ").replace("°", " ° ")
    text = re.sub(r"\bper\b", "/", text).strip(" .()")
    numerator, *denominators = text.split("/")
    powers: dict[str, int] = {}
    factor = Fraction(1)
    for sign, part in [(1, numerator), *((-1, part) for part in denominators)]:
        terms = _parse_unit_product(part)
        if terms is None or (sign < 0 and not terms):
            return None
        for dimension, term_factor, power in terms:
            powers[dimension] = powers.get(dimension, 0) + sign * power
            factor *= term_factor ** (sign * power)
    if abs(powers.get("part", 0)) > 1:  # 5%% has no meaning
        return None
    dimensions = tuple(sorted((name, power) for name, power in _volume_to_length(powers).items() if power))
    return MeasurementUnit(dimensions, factor)


def _volume_to_length(powers: dict[str, int]) -> dict[str, int]:
    """Turns volumes into cubic lengths, so that cubic centimetres equal millilitres."""
    volume = powers.pop("volume", 0)
    return powers | {"length": powers.get("length", 0) + 3 * volume} if volume else powers


def _parse_unit_product(text: str) -> list[tuple[str, Fraction, int]] | None:
    """Dimension, factor and power of each word. Powers may come after (cm^2, feet squared) or before (square feet)."""
    terms = list[tuple[str, Fraction, int]]()
    prefix_power = 1
    for word in re.findall(r"[^\s^-]+(?:\^-?\d)?|\^\S*", re.sub(r"\s*\^\s*\{?\s*(-?\d)\s*\}?", r"^\1", text)):
        name, _, power = word.strip(".,;:()").partition("^")
        if (not name and not power) or name.lower() == "of":
            continue
        if (word_power := _POWERS.get(name.lower())) and not power:
            if name.lower().endswith("ed") and terms:
                terms[-1] = (*terms[-1][:2], word_power)
            else:
                prefix_power = word_power
            continue
        if name.lower() in ("degree", "degrees", "°") and terms:
            return None
        if not _UNIT_NAME.fullmatch(name) or (power and not re.fullmatch(r"-?\d", power)):
            return None
        definition = _SPELLINGS.get(name) or _SPELLINGS.get(_singularize(name))
        for dimension, factor, exponent in definition or [(_singularize(name), Fraction(1), 1)]:
            terms.append((dimension, factor, exponent * (int(power) if power else prefix_power)))
        prefix_power = 1
    return terms


def _singularize(word: str) -> str:
    word = word.lower()
    if word in SINGULAR:
        return SINGULAR[word]
    for ending, singular in (("ies", "y"), ("sses", "ss"), ("shes", "sh"), ("ches", "ch"), ("xes", "x"), ("oes", "o")):
        if word.endswith(ending) and len(word) > len(ending) + 1:
            return word.removesuffix(ending) + singular
    return word[:-1] if word.endswith("s") and not word.endswith("ss") and len(word) > 3 else word


def _parse_unit_table() -> dict[str, list[tuple[str, Fraction, int]]]:
    spellings: dict[str, list[tuple[str, Fraction, int]]] = {}
    for line in _TABLE.strip().splitlines():
        meaning, _, words = line.partition(": ")
        parts = list[tuple[str, Fraction, int]]()
        for power, part in zip((1, -1), meaning.split(" / "), strict=False):
            dimension, factor = part.split(" ")
            parts.append((dimension, Fraction(factor), power))
        for word in words.split(" "):
            spellings[word] = parts
            if not _CASE_SENSITIVE.match(word):
                spellings[word.lower()] = parts
    return spellings


_SPELLINGS = _parse_unit_table()
_KNOWN_DIMENSIONS = {dimension for parts in _SPELLINGS.values() for dimension, _, _ in parts}
