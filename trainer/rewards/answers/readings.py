r"""The kinds of answers: a number with its unit, words, a list, a point, an interval, a matrix, a relation, a formula.

`trainer.rewards.answers.reader` creates them, and `trainer.rewards.answers.compare` compares them. Pure data.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from fractions import Fraction
from typing import Literal

from minrl.trainer.rewards.answers.numerals import Numeral
from minrl.trainer.rewards.answers.units import Unit


@dataclass(frozen=True, slots=True)
class Quantity:
    numeral: Numeral
    unit: Unit | None = None


@dataclass(frozen=True, slots=True)
class Clock:
    """A time or a ratio, which are written alike: 2:30, 2:30:15, 2:3. `half` is am, pm or empty."""

    parts: tuple[Fraction, ...]
    half: str = ""


@dataclass(frozen=True, slots=True)
class Words:
    """Lower-case text without articles, punctuation and double spaces."""

    text: str


@dataclass(frozen=True, slots=True)
class Choice:
    """A letter of a multiple-choice question, and the text after it."""

    letter: str
    marked: bool  # in brackets or as a text; C alone may also be a constant
    rest: str = field(default="", compare=False)


@dataclass(frozen=True, slots=True)
class Formula:
    latex: str
    unit: Unit | None = None


@dataclass(frozen=True, slots=True)
class Several:
    """Values in any order: a set, or a list without brackets."""

    items: tuple[Reading, ...]


@dataclass(frozen=True, slots=True)
class Point:
    """Values in a fixed order: a tuple or a vector."""

    items: tuple[Reading, ...]


@dataclass(frozen=True, slots=True)
class Interval:
    """An end at infinity is None. `name` is the variable if the interval was written as an inequality."""

    low: Reading | None
    high: Reading | None
    closed: tuple[bool, bool]
    name: str = ""


@dataclass(frozen=True, slots=True)
class Union:
    parts: tuple[Reading, ...]


@dataclass(frozen=True, slots=True)
class Both:
    """The intersection of all parts: x > 1 and x < 2."""

    parts: tuple[Reading, ...]


@dataclass(frozen=True, slots=True)
class Matrix:
    rows: tuple[tuple[Reading, ...], ...]


@dataclass(frozen=True, slots=True)
class Named:
    """A named value: ``x = 5``, ``f(x) = x + 1``.

    `name` is the name in one spelling, for comparisons, and `spelling` is the original. `steps` are the formulas in
    between, as in x = 2 + 3 = 5.
    """

    name: str
    value: Reading
    spelling: str = field(compare=False)
    steps: tuple[str, ...] = field(default=(), compare=False)


@dataclass(frozen=True, slots=True)
class Relation:
    """An equation between two formulas, or an inequality that is not an interval."""

    sign: Literal["=", "<", r"\le", r"\ne"]
    left: str
    right: str
    steps: tuple[str, ...] = field(default=(), compare=False)


Reading = (
    Quantity | Clock | Words | Choice | Formula | Several | Point | Interval | Union | Both | Matrix | Named | Relation
)
