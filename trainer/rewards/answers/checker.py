"""Decides whether an answer is right, given the reference and what the question asks for. Imports SymPy.

`trainer.rewards.answers.worker` runs this in a process that can be killed, because a formula can take any amount of
time.
"""

from __future__ import annotations

import re
from functools import lru_cache

from sympy import ShapeError

from minrl.trainer.rewards.answers import Expects, Reference, formulas
from minrl.trainer.rewards.answers.boxed import last_boxed
from minrl.trainer.rewards.answers.compare import same
from minrl.trainer.rewards.answers.compare_numbers import Slack
from minrl.trainer.rewards.answers.forms import tests_of
from minrl.trainer.rewards.answers.latex import UncommonError, UnreadableError, only_common_formulas
from minrl.trainer.rewards.answers.notation import clean, without_text
from minrl.trainer.rewards.answers.quantities import in_a_sentence
from minrl.trainer.rewards.answers.reader import read, read_reference
from minrl.trainer.rewards.answers.readings import (
    Both,
    Clock,
    Formula,
    Interval,
    Matrix,
    Named,
    Point,
    Quantity,
    Reading,
    Relation,
    Several,
    Union,
    Words,
)
from minrl.trainer.rollout import Verdict

_WHOLE = r"(\d{1,3}(?:,\d{3}){1,9}|\d{1,30})"
_REMAINDER = re.compile(
    rf"(?:[a-zA-Z] ?(?:\\equiv|=) ?)?{_WHOLE}[\s(]*(?:\\[pb]?)?mod(?:ulo)?\s*(?:\{{ ?{_WHOLE} ?\}}|{_WHOLE})\s*\)?"
)
_WORD = re.compile(r"(?<![a-zA-Z\\{])[a-zA-Z]{4,}")  # a formula with two of these is a sentence
MOST_WORDS = 6  # in an answer in words; longer ones are sentences, which no answer repeats exactly

# A sum, difference, product or quotient of numbers that was not calculated: 2+3, 4*5, 100 \div 4.
_ARITHMETIC = re.compile(r"(?:[\d.,+\-/()\[\]{}\s]|\\(?:times|cdot|div|frac)(?![a-z]))+")


def judge(reference: Reference, answer: str) -> Verdict:
    """The verdict: correct, wrong, or unparsable if nothing in the answer can be compared."""
    answers = _answers(reference, last_boxed(answer) or answer)  # models sometimes put a box into a box
    slack = Slack.of(reference.tolerance)
    verdicts = set[Verdict]()
    for right in _references(reference.text, reference.expects is Expects.number):
        for given in answers:
            verdicts.add(_verdict(reference, right, given, slack))
            if Verdict.correct in verdicts:
                return Verdict.correct
    return Verdict.wrong if Verdict.wrong in verdicts else Verdict.unparsable


def _answers(reference: Reference, text: str) -> tuple[Reading, ...]:
    """The readings of an answer. For a word problem without any other number, the only number in its sentence."""
    wants_number = _wants_number(reference)
    readings = _read(_without_modulus(text) if wants_number else text, wants_number)
    number = any(isinstance(each, Quantity) for each in _references(reference.text, True))
    if reference.expects is not Expects.number or not number:
        return readings
    if any(isinstance(_bare(each), Quantity | Clock) for each in readings):
        return readings
    spoken = in_a_sentence(clean(text))
    return readings if spoken is None else (spoken,)


def _without_modulus(text: str) -> str:
    r"""The remainder in ``x \equiv 72 \pmod{100}``. Any other text, or a number that is not reduced, stays as it is."""
    found = _REMAINDER.fullmatch(without_text(clean(text)).strip()) if "mod" in text else None
    if found is None:
        return text
    remainder, modulus = (int(number.replace(",", "")) for number in (found[1], found[2] or found[3]))
    return found[1] if remainder < modulus else text


def can_judge(reference: Reference) -> bool:
    """Whether a text other than the reference's own could match it. Raises ValueError for an invalid tolerance."""
    Slack.of(reference.tolerance)
    readings = _references(reference.text, reference.expects is Expects.number)
    if reference.expects is Expects.number and not any(isinstance(each, Quantity | Clock) for each in readings):
        return False
    return any(_is_readable(each) for each in readings)


def try_quickly(reference: Reference) -> Verdict:
    """Tests a reference with `forms.tests_of`: correct if it can be used, and unparsable if not.

    The verdict is timed_out if the test would need the slow, general parser.
    """
    try:
        with only_common_formulas():
            if not can_judge(reference):
                return Verdict.unparsable
            for text, is_right in tests_of(reference):
                if (judge(reference, text) is Verdict.correct) != is_right:
                    return Verdict.unparsable
    except UncommonError:
        return Verdict.timed_out
    return Verdict.correct


def _is_readable(reading: Reading) -> bool:
    """Whether every formula in the reading can be parsed, and any words are an answer, not a sentence."""
    match reading:
        case Words():
            return len(reading.text.split()) <= MOST_WORDS
        case Formula():
            return len(_WORD.findall(reading.latex)) < 2 and formulas.is_readable(reading.latex)
        case Relation():
            return formulas.is_readable(reading.right) or all(map(_is_readable, _read(reading.right)))
        case Named():
            return _is_readable(reading.value)
        case Several() | Point():
            return bool(reading.items) and all(_is_readable(item) for item in reading.items)
        case Union() | Both():
            return all(_is_readable(part) for part in reading.parts)
        case Interval():
            return all(end is None or _is_readable(end) for end in (reading.low, reading.high))
        case Matrix():
            return all(_is_readable(cell) for row in reading.rows for cell in row)
    return True


@lru_cache(maxsize=4096)  # the n responses to a problem share their reference
def _read(text: str, lenient: bool = False) -> tuple[Reading, ...]:
    return tuple(read(text, lenient))


@lru_cache(maxsize=4096)
def _references(text: str, lenient: bool = False) -> tuple[Reading, ...]:
    return tuple(read_reference(text, lenient))


def _wants_number(reference: Reference) -> bool:
    if reference.expects is Expects.number:
        return True
    readings = _read(reference.text)
    return bool(readings) and isinstance(readings[0], Quantity)


def _verdict(reference: Reference, right: Reading, given: Reading, slack: Slack) -> Verdict:
    given_value = _bare(given)
    if (
        isinstance(_bare(right), Quantity)
        and isinstance(given_value, Formula)
        and _is_no_number(reference, given_value)
    ):
        return Verdict.wrong if formulas.is_readable(given_value.latex) else Verdict.unparsable
    try:
        if isinstance(given_value, Formula) and _asks_for_more(right, given_value):
            return Verdict.wrong
        return Verdict.correct if same(right, given, slack) else Verdict.wrong
    except (UnreadableError, TypeError, ShapeError):  # SymPy raises the others for a matrix minus a number, for example
        return Verdict.unparsable


def _is_no_number(reference: Reference, given: Formula) -> bool:
    """Whether a formula is a wrong kind of answer if the reference is a number.

    For word problems every formula is, otherwise only arithmetic that was not calculated.
    """
    return reference.expects is Expects.number or _ARITHMETIC.fullmatch(given.latex) is not None


def _bare(reading: Reading) -> Reading:
    """The value of a named reading: 5 for x = 5."""
    value = getattr(reading, "value", None)
    return reading if value is None else _bare(value)


def _asks_for_more(right: Reading, given: Formula) -> bool:
    """Whether an answer leaves an integral or a sum to calculate although the reference has none."""
    if not re.search(r"\\(?:int|sum|prod|lim)(?![a-z])", given.latex) or not formulas.is_unevaluated(given.latex):
        return False
    bare = _bare(right)
    return not (isinstance(bare, Formula) and formulas.is_unevaluated(bare.latex))
