"""Decides whether an answer is right, given the reference and what the question asks for. Imports SymPy.

`trainer.rewards.answers.worker` runs this in a process that can be killed, because a formula can take any amount of
time.
"""

import re
from functools import lru_cache

from sympy import ShapeError

from minrl.core.rollout import Verdict
from minrl.trainer.rewards.answers import Expects, Reference, formulas
from minrl.trainer.rewards.answers.boxed import extract_last_boxed
from minrl.trainer.rewards.answers.compare import is_same_answer
from minrl.trainer.rewards.answers.compare_numbers import AnswerTolerance
from minrl.trainer.rewards.answers.forms import make_test_answers
from minrl.trainer.rewards.answers.latex import UncommonError, UnreadableError, use_only_fast_parser
from minrl.trainer.rewards.answers.notation import normalize_latex, unwrap_text_commands
from minrl.trainer.rewards.answers.parsed_answers import (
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
from minrl.trainer.rewards.answers.parsing import parse_answer, parse_reference
from minrl.trainer.rewards.answers.quantities import find_number_in_sentence

_INTEGER = r"(\d{1,3}(?:,\d{3}){1,9}|\d{1,30})"
_REMAINDER = re.compile(
    rf"(?:[a-zA-Z] ?(?:\\equiv|=) ?)?{_INTEGER}[\s(]*(?:\\[pb]?)?mod(?:ulo)?\s*(?:\{{ ?{_INTEGER} ?\}}|"
    rf"{_INTEGER})\s*\)?"
)
_WORD = re.compile(r"(?<![a-zA-Z\\{])[a-zA-Z]{4,}")  # a formula with two of these is a sentence
MAX_ANSWER_WORDS = 6  # in an answer in words; longer ones are sentences, which no answer repeats exactly

# A sum, difference, product or quotient of numbers that was not calculated: 2+3, 4*5, 100 \div 4.
_ARITHMETIC = re.compile(r"(?:[\d.,+\-/()\[\]{}\s]|\\(?:times|cdot|div|frac)(?![a-z]))+")


def grade_answer(reference: Reference, answer: str) -> Verdict:
    """The verdict: correct, wrong, or unparsable if nothing in the answer can be compared."""
    # Models sometimes put a box into a box.
    answers = _parse_candidates(reference, extract_last_boxed(answer) or answer)
    tolerance = AnswerTolerance.parse(reference.tolerance)
    verdicts = set[Verdict]()
    for expected in _parse_reference_cached(reference.text, reference.expects is Expects.number):
        for candidate in answers:
            verdicts.add(_grade_parsed_answer(reference, expected, candidate, tolerance))
            if Verdict.correct in verdicts:
                return Verdict.correct
    return Verdict.wrong if Verdict.wrong in verdicts else Verdict.unparsable


def _parse_candidates(reference: Reference, text: str) -> tuple[ParsedAnswer, ...]:
    """The possible parses of an answer. For a word problem, the only number in a sentence is the fallback."""
    wants_number = _expects_number(reference)
    parses = _parse_answer_cached(_strip_modulus(text) if wants_number else text, wants_number)
    has_numeric_reference = any(
        isinstance(parsed, NumberAnswer) for parsed in _parse_reference_cached(reference.text, True)
    )
    if reference.expects is not Expects.number or not has_numeric_reference:
        return parses
    if any(isinstance(_unwrap_assignment(parsed), NumberAnswer | TimeOrRatio) for parsed in parses):
        return parses
    quantity = find_number_in_sentence(normalize_latex(text))
    return parses if quantity is None else (quantity,)


def _strip_modulus(text: str) -> str:
    r"""The remainder in ``x \equiv 72 \pmod{100}``. Any other text, or a number that is not reduced, stays as it is."""
    match = _REMAINDER.fullmatch(unwrap_text_commands(normalize_latex(text)).strip()) if "mod" in text else None
    if match is None:
        return text
    remainder, modulus = (int(number.replace(",", "")) for number in (match[1], match[2] or match[3]))
    return match[1] if remainder < modulus else text


def is_gradable_reference(reference: Reference) -> bool:
    """Whether a text other than the reference's own could match it. Raises ValueError for an invalid tolerance."""
    AnswerTolerance.parse(reference.tolerance)
    parses = _parse_reference_cached(reference.text, reference.expects is Expects.number)
    if reference.expects is Expects.number and not any(
        isinstance(parsed, NumberAnswer | TimeOrRatio) for parsed in parses
    ):
        return False
    return any(_is_readable(parsed) for parsed in parses)


def quick_check_reference(reference: Reference) -> Verdict:
    """Tests a reference with `forms.make_test_answers`: correct if it can be used, and unparsable if not.

    The verdict is timed_out if the test would need the slow, general parser.
    """
    try:
        with use_only_fast_parser():
            if not is_gradable_reference(reference):
                return Verdict.unparsable
            for text, is_right in make_test_answers(reference):
                if (grade_answer(reference, text) is Verdict.correct) != is_right:
                    return Verdict.unparsable
    except UncommonError:
        return Verdict.timed_out
    return Verdict.correct


def _is_readable(parsed: ParsedAnswer) -> bool:
    """Whether every formula in the answer can be parsed, and its words do not form a sentence."""
    match parsed:
        case TextAnswer():
            return len(parsed.text.split()) <= MAX_ANSWER_WORDS
        case FormulaAnswer():
            return len(_WORD.findall(parsed.latex)) < 2 and formulas.is_readable(parsed.latex)
        case Relation():
            return formulas.is_readable(parsed.right) or all(map(_is_readable, _parse_answer_cached(parsed.right)))
        case NamedValue():
            return _is_readable(parsed.value)
        case SetAnswer() | TupleAnswer():
            return bool(parsed.items) and all(_is_readable(item) for item in parsed.items)
        case SetUnion() | SetIntersection():
            return all(_is_readable(part) for part in parsed.parts)
        case IntervalAnswer():
            return all(end is None or _is_readable(end) for end in (parsed.low, parsed.high))
        case MatrixAnswer():
            return all(_is_readable(cell) for row in parsed.rows for cell in row)
    return True


@lru_cache(maxsize=4096)  # the n responses to a problem share their reference
def _parse_answer_cached(text: str, lenient: bool = False) -> tuple[ParsedAnswer, ...]:
    return tuple(parse_answer(text, lenient))


@lru_cache(maxsize=4096)
def _parse_reference_cached(text: str, lenient: bool = False) -> tuple[ParsedAnswer, ...]:
    return tuple(parse_reference(text, lenient))


def _expects_number(reference: Reference) -> bool:
    if reference.expects is Expects.number:
        return True
    parses = _parse_answer_cached(reference.text)
    return bool(parses) and isinstance(parses[0], NumberAnswer)


def _grade_parsed_answer(
    reference: Reference, expected: ParsedAnswer, candidate: ParsedAnswer, tolerance: AnswerTolerance
) -> Verdict:
    candidate_value = _unwrap_assignment(candidate)
    if (
        isinstance(_unwrap_assignment(expected), NumberAnswer)
        and isinstance(candidate_value, FormulaAnswer)
        and _is_invalid_as_number(reference, candidate_value)
    ):
        return Verdict.wrong if formulas.is_readable(candidate_value.latex) else Verdict.unparsable
    try:
        if isinstance(candidate_value, FormulaAnswer) and _is_left_unevaluated(expected, candidate_value):
            return Verdict.wrong
        return Verdict.correct if is_same_answer(expected, candidate, tolerance) else Verdict.wrong
    except UnreadableError, TypeError, ShapeError:  # SymPy raises the others for a matrix minus a number, for example
        return Verdict.unparsable


def _is_invalid_as_number(reference: Reference, candidate: FormulaAnswer) -> bool:
    """Whether a formula is a wrong kind of answer if the reference is a number.

    For word problems every formula is, otherwise only arithmetic that was not calculated.
    """
    return reference.expects is Expects.number or _ARITHMETIC.fullmatch(candidate.latex) is not None


def _unwrap_assignment(parsed: ParsedAnswer) -> ParsedAnswer:
    """The value of an assignment: 5 for x = 5. Other answers stay as they are."""
    value = getattr(parsed, "value", None)
    return parsed if value is None else _unwrap_assignment(value)


def _is_left_unevaluated(expected: ParsedAnswer, candidate: FormulaAnswer) -> bool:
    """Whether an answer leaves an integral or a sum to calculate although the reference has none."""
    if not re.search(r"\\(?:int|sum|prod|lim)(?![a-z])", candidate.latex) or not formulas.is_unevaluated(
        candidate.latex
    ):
        return False
    value = _unwrap_assignment(expected)
    return not (isinstance(value, FormulaAnswer) and formulas.is_unevaluated(value.latex))
