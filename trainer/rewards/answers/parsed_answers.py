r"""The kinds of answers: a number with its unit, words, a list, a point, an interval, a matrix, a relation, a formula.

`trainer.rewards.answers.parsing` creates them, and `trainer.rewards.answers.compare` compares them. Pure data.
"""

from dataclasses import dataclass, field
from fractions import Fraction
from typing import Literal

from minrl.trainer.rewards.answers.numerals import Numeral
from minrl.trainer.rewards.answers.units import MeasurementUnit


@dataclass(frozen=True, slots=True)
class NumberAnswer:
    numeral: Numeral
    unit: MeasurementUnit | None = None


@dataclass(frozen=True, slots=True)
class TimeOrRatio:
    """A time or a ratio, which are written alike: 2:30, 2:30:15, 2:3. `half` is am, pm or empty."""

    parts: tuple[Fraction, ...]
    half: str = ""


@dataclass(frozen=True, slots=True)
class TextAnswer:
    """Lower-case text without articles, punctuation and double spaces."""

    text: str


@dataclass(frozen=True, slots=True)
class ChoiceAnswer:
    """A letter of a multiple-choice question, and the text after it."""

    letter: str
    marked: bool  # in brackets or as a text; C alone may also be a constant
    rest: str = field(default="", compare=False)


@dataclass(frozen=True, slots=True)
class FormulaAnswer:
    latex: str
    unit: MeasurementUnit | None = None


@dataclass(frozen=True, slots=True)
class SetAnswer:
    """Values in any order: a set, or a list without brackets."""

    items: tuple[ParsedAnswer, ...]


@dataclass(frozen=True, slots=True)
class TupleAnswer:
    """Values in a fixed order: a tuple or a vector."""

    items: tuple[ParsedAnswer, ...]


@dataclass(frozen=True, slots=True)
class IntervalAnswer:
    """An end at infinity is None. `name` is the variable if the interval was written as an inequality."""

    low: ParsedAnswer | None
    high: ParsedAnswer | None
    closed: tuple[bool, bool]
    name: str = ""


@dataclass(frozen=True, slots=True)
class SetUnion:
    parts: tuple[ParsedAnswer, ...]


@dataclass(frozen=True, slots=True)
class SetIntersection:
    """The intersection of all parts: x > 1 and x < 2."""

    parts: tuple[ParsedAnswer, ...]


@dataclass(frozen=True, slots=True)
class MatrixAnswer:
    rows: tuple[tuple[ParsedAnswer, ...], ...]


@dataclass(frozen=True, slots=True)
class NamedValue:
    """A named value: ``x = 5``, ``f(x) = x + 1``.

    `name` is the name in one spelling, for comparisons, and `spelling` is the original. `steps` are the formulas in
    between, as in x = 2 + 3 = 5.
    """

    name: str
    value: ParsedAnswer
    spelling: str = field(compare=False)
    steps: tuple[str, ...] = field(default=(), compare=False)


@dataclass(frozen=True, slots=True)
class Relation:
    """An equation between two formulas, or an inequality that is not an interval."""

    sign: Literal["=", "<", r"\le", r"\ne"]
    left: str
    right: str
    steps: tuple[str, ...] = field(default=(), compare=False)


ParsedAnswer = (
    NumberAnswer
    | TimeOrRatio
    | TextAnswer
    | ChoiceAnswer
    | FormulaAnswer
    | SetAnswer
    | TupleAnswer
    | IntervalAnswer
    | SetUnion
    | SetIntersection
    | MatrixAnswer
    | NamedValue
    | Relation
)
