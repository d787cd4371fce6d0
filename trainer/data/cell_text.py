"""Turns values in published datasets into text: numbers, lists and formatted answers get one form. Pure."""

import math
import re
from collections.abc import Mapping
from datetime import date, time, timedelta
from decimal import Decimal

from minrl.trainer.data.prepared import is_tolerance
from minrl.trainer.rewards.answers.boxed import BOX_COMMANDS, extract_last_boxed

MAX_FIXED_POINT_DIGITS = 20  # digits before or after the point up to which numbers have no exponent
NOISY_FLOAT_DIGITS = range(16, 18)  # digits of a float with rounding noise, like 0.1 + 0.2
MAX_ROUNDED_DIGITS = 12  # most digits that a number may have without its noise, to be taken as the intended one

_DOLLARS = re.compile(r"\$++((?:[^$\\]|\\.)*)\$++\.?|\$\$++\.?", re.DOTALL)
_NOT_A_NUMBER = re.compile(r"[-+]?(nan|inf|infinity)", re.IGNORECASE)


class EmptyCell:
    """None for templates. Their filters and operators do not turn it into the word "None"."""

    def __bool__(self) -> bool:
        return False

    def __str__(self) -> str:
        return ""

    def __repr__(self) -> str:
        return "None"

    def __eq__(self, other: object) -> bool:
        return other is None or isinstance(other, EmptyCell)

    def __hash__(self) -> int:
        return hash(None)


EMPTY_CELL = EmptyCell()


def cell_to_text(value: object) -> str | None:
    """The value as stripped text; None if it is empty or not a number. Raises TypeError for other types."""
    if isinstance(value, str):
        # JSON can contain half a surrogate pair, but UTF-8 cannot. It becomes a question mark.
        return value.strip().encode(errors="replace").decode() or None
    if value is None or value is EMPTY_CELL:
        return None
    if isinstance(value, float | Decimal):
        return format_number_cell(value)
    if isinstance(value, int | date | time | timedelta):  # from workbooks, where a spreadsheet took 1-5 for a date
        return str(value)
    raise TypeError(f"{type(value).__name__} instead of a text")


def is_empty_cell(value: object) -> bool:
    """Whether a cell has nothing: None, NaN, or only white space."""
    if isinstance(value, str):
        return not value.strip()
    return value is None or (isinstance(value, float) and math.isnan(value))


def flatten_to_texts(cell: object) -> list[str]:
    """The texts and numbers in a cell."""
    if isinstance(cell, Mapping | list | tuple):
        return [
            text
            for member in (cell.values() if isinstance(cell, Mapping) else cell)
            for text in flatten_to_texts(member)
        ]
    return [] if is_empty_cell(cell) else [str(cell[:100] if isinstance(cell, bytes) else cell)]


def format_number_cell(value: float | Decimal) -> str | None:
    """The number as text: 27.0 is 27, 0.30000000000000004 is 0.3, 1e33 is 1e33. None for NaN and infinities."""
    number = Decimal(repr(value)) if isinstance(value, float) else value
    if not number.is_finite():
        return None
    if _count_significant_digits(number) in NOISY_FLOAT_DIGITS and math.isfinite(float(number)):
        rounded = Decimal(format(float(number), ".15g"))
        number = rounded if _count_significant_digits(rounded) <= MAX_ROUNDED_DIGITS else number
    if abs(number.adjusted()) < MAX_FIXED_POINT_DIGITS:
        text = _strip_trailing_zeros(format(number, "f"))
        return "0" if text == "-0" else text
    mantissa, _, exponent = format(number, "e").partition("e")
    return "0" if number == 0 else f"{_strip_trailing_zeros(mantissa)}e{int(exponent)}"


def format_answer_cell(value: object) -> str | None:
    r"""The answers as one text, joined by commas.

    Dollar signs around each are removed; of a box, only its content is used.
    """
    parts = value if isinstance(value, list | tuple) else [value]
    texts = [_unwrap_answer(text) for part in parts if (text := cell_to_text(part))]
    return ", ".join(text for text in texts if text) or None


def format_tolerance_cell(value: object) -> str:
    """The tolerance as text: a distance like ``1e-1``, or a share like ``2%``; empty for none.

    Of several, as in ``1e-1,1e-2``, the smallest counts. Raises TypeError for anything else, and for a mix of both
    kinds.
    """
    parts = value if isinstance(value, list | tuple) else [value]
    texts = [text.strip() for part in parts for text in (cell_to_text(part) or "").split(",") if text.strip()]
    for text in texts:
        if not is_tolerance(text):
            raise TypeError(f"{text!r} instead of a tolerance such as 1e-1 or 2%")
    if len({text.endswith("%") for text in texts}) > 1:
        raise TypeError(f"{', '.join(texts)}, distances beside shares, instead of tolerances of one kind")
    return min(texts, key=lambda text: float(text.rstrip("% ")), default="")


def _unwrap_answer(text: str) -> str | None:
    if _NOT_A_NUMBER.fullmatch(text):
        return None
    if any(mark in text for mark in BOX_COMMANDS):
        return extract_last_boxed(text)
    in_dollars = _DOLLARS.fullmatch(text)
    if in_dollars:
        text = in_dollars.group(1) or ""
    return text.strip()


def _count_significant_digits(number: Decimal) -> int:
    return len("".join(map(str, number.as_tuple().digits)).strip("0"))


def _strip_trailing_zeros(text: str) -> str:
    return text.rstrip("0").rstrip(".") if "." in text else text
