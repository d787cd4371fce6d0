"""Compares numbers with units, times and ratios. Pure.

Exact numbers are compared exactly, as fractions. A decimal equals a non-terminating fraction (1/3) if their relative
distance is at most `ROUNDING_TOLERANCE`. The reference's own tolerance is allowed in addition. The answer may omit a
unit, but if both have one, they must measure the same.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from fractions import Fraction

from minrl.trainer.rewards.answers.numerals import is_terminating_decimal
from minrl.trainer.rewards.answers.parsed_answers import NumberAnswer, TimeOrRatio

ROUNDING_TOLERANCE = Fraction(1, 10**6)  # relative, between a decimal and a non-terminating value


@dataclass(frozen=True, slots=True)
class AnswerTolerance:
    """How far an answer may be from its reference, as an absolute and a relative distance. Both are 0 by default."""

    absolute: Fraction = Fraction(0)
    relative: Fraction = Fraction(0)

    @classmethod
    def parse(cls, text: str) -> AnswerTolerance:
        """Parses "0.1", "1e-1" or "2%". An empty text allows no distance. Raises ValueError for anything else."""
        text = text.strip()
        if text.endswith("%"):
            return cls(relative=Fraction(text[:-1].strip()) / 100)
        return cls(absolute=Fraction(text)) if text else cls()

    def allows(self, distance: Fraction, size: Fraction) -> bool:
        return distance <= max(self.absolute, self.relative * size)


def is_same_quantity(reference: NumberAnswer, answer: NumberAnswer, tolerance: AnswerTolerance) -> bool:
    first, second = reference.numeral, answer.numeral
    if first.base is not None and (second.base is None or second.base == first.base):
        return first.digits == (second.digits or str(second.value)) and not second.decimal
    if first.base is not None:
        return False
    reference_unit, answer_unit = reference.unit, answer.unit
    is_same_number = _is_close(first.value, second.value, first.decimal, second.decimal, tolerance)
    if answer_unit is None or (reference_unit is None and not answer_unit.is_percent):
        return is_same_number or (
            reference_unit is not None
            and reference_unit.is_percent
            and _is_close(first.value / 100, second.value, True, second.decimal, tolerance)
        )
    if reference_unit is None:
        # 18% for a reference without a unit: the question may ask for per cent (18) or a share (0.18).
        return is_same_number or _is_close(
            first.value, second.value * answer_unit.factor, first.decimal, second.decimal, tolerance
        )
    if reference_unit.dimensions != answer_unit.dimensions:
        return is_same_number and reference_unit.is_part_of(answer_unit)
    return _is_close(
        first.value, second.value * answer_unit.factor / reference_unit.factor, first.decimal, second.decimal, tolerance
    )


def _is_close(
    reference: Fraction,
    answer: Fraction,
    reference_is_decimal: bool,
    answer_is_decimal: bool,
    tolerance: AnswerTolerance,
) -> bool:
    """Whether two numbers are equal within the tolerance, or a decimal rounds a non-terminating fraction."""
    distance, size = abs(reference - answer), abs(reference)
    if distance == 0 or tolerance.allows(distance, size):
        return True
    may_be_rounded = (reference_is_decimal and not is_terminating_decimal(answer)) or (
        answer_is_decimal and not is_terminating_decimal(reference)
    )
    return may_be_rounded and distance <= ROUNDING_TOLERANCE * max(size, abs(answer))


def is_same_time_or_ratio(
    reference: TimeOrRatio | NumberAnswer, answer: TimeOrRatio | NumberAnswer, tolerance: AnswerTolerance
) -> bool:
    """Whether two times or ratios are equal: 2:3 is 4:6 and 2/3, and 14:30 is 2:30 pm."""
    if isinstance(reference, TimeOrRatio) and isinstance(answer, TimeOrRatio):
        if reference.half or answer.half:
            return _possible_seconds_of_day(reference) & _possible_seconds_of_day(answer) != set()
        if len(reference.parts) == len(answer.parts) == 3:
            return reference.parts == answer.parts or _are_proportional(reference.parts, answer.parts)
        if reference.parts == answer.parts or _may_be_time(reference):
            return reference.parts == answer.parts
    elif isinstance(reference, NumberAnswer) and reference.numeral.value.denominator == 1:
        return False
    first, second = _to_ratio(reference), _to_ratio(answer)
    return first is not None and first == second


def _may_be_time(clock: TimeOrRatio) -> bool:
    hours, minutes = clock.parts[:2]
    return hours <= 24 and 10 <= minutes < 60 and len(clock.parts) == 2


def _are_proportional(first: Sequence[Fraction], second: Sequence[Fraction]) -> bool:
    return all(a * second[0] == b * first[0] for a, b in zip(first, second, strict=True)) and second[0] != 0


def _possible_seconds_of_day(clock: TimeOrRatio) -> set[Fraction]:
    """The times that `clock` may mean, in seconds of the day. Without am or pm there may be two."""
    hours, minutes, seconds = (*clock.parts, Fraction(0))[:3]
    if clock.half:
        hours = hours % 12 + (12 if clock.half == "pm" else 0)
        return {hours * 3600 + minutes * 60 + seconds}
    return {(hours + shift) * 3600 + minutes * 60 + seconds for shift in ((0, 12) if hours <= 12 else (0,))}


def _to_ratio(value: TimeOrRatio | NumberAnswer) -> Fraction | None:
    if isinstance(value, NumberAnswer):
        return None if value.unit is not None else value.numeral.value
    first, *rest = value.parts
    return first / rest[0] if len(rest) == 1 and rest[0] and not value.half else None
