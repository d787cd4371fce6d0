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
    tolerance = Slack.parse(reference.tolerance)
    verdicts = set[Verdict]()
    for expected in _references(reference.text, reference.expects is Expects.number):
        for candidate in answers:
            verdicts.add(_verdict(reference, expected, candidate, tolerance))
            if Verdict.correct in verdicts:
                return Verdict.correct
    return Verdict.wrong if Verdict.wrong in verdicts else Verdict.unparsable


def _answers(reference: Reference, text: str) -> tuple[Reading, ...]:
    """The possible parses of an answer. For a word problem, the only number in a sentence is the fallback."""
    wants_number = _wants_number(reference)
    parses = _read(_without_modulus(text) if wants_number else text, wants_number)
    has_numeric_reference = any(isinstance(parsed, Quantity) for parsed in _references(reference.text, True))
    if reference.expects is not Expects.number or not has_numeric_reference:
        return parses
    if any(isinstance(_bare(parsed), Quantity | Clock) for parsed in parses):
        return parses
    quantity = in_a_sentence(clean(text))
    return parses if quantity is None else (quantity,)


def _without_modulus(text: str) -> str:
    r"""The remainder in ``x \equiv 72 \pmod{100}``. Any other text, or a number that is not reduced, stays as it is."""
    match = _REMAINDER.fullmatch(without_text(clean(text)).strip()) if "mod" in text else None
    if match is None:
        return text
    remainder, modulus = (int(number.replace(",", "")) for number in (match[1], match[2] or match[3]))
    return match[1] if remainder < modulus else text


def can_judge(reference: Reference) -> bool:
    """Whether a text other than the reference's own could match it. Raises ValueError for an invalid tolerance."""
    Slack.parse(reference.tolerance)
    parses = _references(reference.text, reference.expects is Expects.number)
    if reference.expects is Expects.number and not any(isinstance(parsed, Quantity | Clock) for parsed in parses):
        return False
    return any(_is_readable(parsed) for parsed in parses)


def try_quickly(reference: Reference) -> Verdict:
    """Tests a reference with `forms.make_test_answers`: correct if it can be used, and unparsable if not.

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


def _is_readable(parsed: Reading) -> bool:
    """Whether every formula in the answer can be parsed, and its words do not form a sentence."""
    match parsed:
        case Words():
            return len(parsed.text.split()) <= MOST_WORDS
        case Formula():
            return len(_WORD.findall(parsed.latex)) < 2 and formulas.is_readable(parsed.latex)
        case Relation():
            return formulas.is_readable(parsed.right) or all(map(_is_readable, _read(parsed.right)))
        case Named():
            return _is_readable(parsed.value)
        case Several() | Point():
            return bool(parsed.items) and all(_is_readable(item) for item in parsed.items)
        case Union() | Both():
            return all(_is_readable(part) for part in parsed.parts)
        case Interval():
            return all(end is None or _is_readable(end) for end in (parsed.low, parsed.high))
        case Matrix():
            return all(_is_readable(cell) for row in parsed.rows for cell in row)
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
    parses = _read(reference.text)
    return bool(parses) and isinstance(parses[0], Quantity)


def _verdict(reference: Reference, expected: Reading, candidate: Reading, tolerance: Slack) -> Verdict:
    candidate_value = _bare(candidate)
    if (
        isinstance(_bare(expected), Quantity)
        and isinstance(candidate_value, Formula)
        and _is_no_number(reference, candidate_value)
    ):
        return Verdict.wrong if formulas.is_readable(candidate_value.latex) else Verdict.unparsable
    try:
        if isinstance(candidate_value, Formula) and _asks_for_more(expected, candidate_value):
            return Verdict.wrong
        return Verdict.correct if same(expected, candidate, tolerance) else Verdict.wrong
    except (UnreadableError, TypeError, ShapeError):  # SymPy raises the others for a matrix minus a number, for example
        return Verdict.unparsable


def _is_no_number(reference: Reference, candidate: Formula) -> bool:
    """Whether a formula is a wrong kind of answer if the reference is a number.

    For word problems every formula is, otherwise only arithmetic that was not calculated.
    """
    return reference.expects is Expects.number or _ARITHMETIC.fullmatch(candidate.latex) is not None


def _bare(parsed: Reading) -> Reading:
    """The value of an assignment: 5 for x = 5. Other answers stay as they are."""
    value = getattr(parsed, "value", None)
    return parsed if value is None else _bare(value)


def _asks_for_more(expected: Reading, candidate: Formula) -> bool:
    """Whether an answer leaves an integral or a sum to calculate although the reference has none."""
    if not re.search(r"\\(?:int|sum|prod|lim)(?![a-z])", candidate.latex) or not formulas.is_unevaluated(
        candidate.latex
    ):
        return False
    value = _bare(expected)
    return not (isinstance(value, Formula) and formulas.is_unevaluated(value.latex))
