"""Compares a parsed answer with its parsed reference. Imports SymPy."""

from __future__ import annotations

import re
from collections.abc import Sequence

from minrl.trainer.rewards.answers import formulas
from minrl.trainer.rewards.answers.compare_numbers import Slack, same_clock, same_quantity
from minrl.trainer.rewards.answers.equations import (
    bare,
    calculates,
    holds,
    in_the_others_variable,
    names,
    same_name,
    same_relation,
    solves,
    text_of,
    turned,
)
from minrl.trainer.rewards.answers.reader import read
from minrl.trainer.rewards.answers.readings import (
    Both,
    Choice,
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
from minrl.trainer.rewards.answers.regions import same_region
from minrl.trainer.rewards.answers.words import same_words, spoken


def same(reference: Reading, answer: Reading, tolerance: Slack) -> bool:
    """Whether two parsed answers are equivalent. Raises `UnreadableError` for a formula that cannot be parsed."""
    if isinstance(answer, Named | Relation) and not holds(answer):
        return False
    if reference == answer:
        return True
    if isinstance(reference, Named | Relation) or isinstance(answer, Named | Relation):
        return _same_equation(reference, answer, tolerance)
    match reference, answer:
        case Quantity(), Quantity():
            return same_quantity(reference, answer, tolerance)
        case Clock() | Quantity(), Clock() | Quantity():
            return same_clock(reference, answer, tolerance)
        case Words(), Words():
            return same_words(reference.text, answer.text)
        case Words(), Formula():  # JIM may be a product of letters, but not if the reference is a name
            return reference.text == spoken(answer.latex)
        case Formula(), Words():
            return spoken(reference.latex) == answer.text
        case Choice(), _:
            return _same_choice(reference, answer)
        case _, Choice() if answer.rest.strip() and not isinstance(reference, Words):
            return any(same(reference, parsed, tolerance) for parsed in read(answer.rest))
        case _, Choice():
            return isinstance(reference, Formula) and reference.latex == answer.letter and not answer.marked
        case Matrix(), Matrix():
            vectors = (_vector(reference), _vector(answer))
            return _same_matrix(reference, answer, tolerance) or _all_same(*vectors, tolerance)
        case (Matrix(), Formula()) | (Formula(), Matrix()):
            return formulas.same(text_of(reference), text_of(answer))
        case Point(), Several() if all(isinstance(item, Named) for item in answer.items):
            return _all_same(reference.items, _by_name(answer.items), tolerance)  # y = 2, x = 1
        case Several(), Point() if all(isinstance(item, Named) for item in reference.items):
            return _all_same(_by_name(reference.items), answer.items, tolerance)
        case Matrix(), Point():
            return _all_same(_vector(reference), answer.items, tolerance)
        case Point(), Matrix():
            return _all_same(reference.items, _vector(answer), tolerance)
        case Point(), Point():
            return _all_same(reference.items, answer.items, tolerance)
        case Interval(), Point() | Interval() if _same_interval(reference, answer, tolerance):
            return True
        case Point((low, high)), Both() | Union():
            return same_region(Interval(low, high, (False, False)), answer)
        case Point(), Interval():
            return (
                not answer.closed[0] and not answer.closed[1] and _all_same(reference.items, _ends(answer), tolerance)
            )
        case (Several(), Several()) | (Union(), Union()) if _same_set(_members(reference), _members(answer), tolerance):
            return True
        case (Union() | Both(), Interval() | Union() | Both()) | (Interval(), Union() | Both()):
            return same_region(reference, answer)
        case (Several(), _) | (_, Several()) if len(_members(reference)) == len(_members(answer)) == 1:
            return same(_members(reference)[0], _members(answer)[0], tolerance)
        case Formula() | Quantity(), Formula() | Quantity():
            return _same_formula(reference, answer, tolerance)
    return False


def _same_equation(reference: Reading, answer: Reading, tolerance: Slack) -> bool:
    """Compares two parsed answers of which at least one is an equation or another relation."""
    match reference, answer:
        case Named(), Named():
            value = in_the_others_variable(reference, answer)
            if same_name(reference.name, answer.name) and same(reference.value, value, tolerance):
                return True
            return reference.name != answer.name and turned(reference, answer)
        case Named(), Relation(sign="="):
            return solves(reference, (answer.left, answer.right))
        case Relation(sign="="), Named():
            return solves(answer, (reference.left, reference.right)) or _is_value(reference, answer, tolerance)
        case Named(), _:
            return not _is_symbol(reference) and same(reference.value, answer, tolerance)
        case Words() | Choice(), Named():  # west = east is two guesses
            return len(answer.name) == 1 and same(reference, answer.value, tolerance)
        case _, Named():
            return same(reference, answer.value, tolerance)
        case Relation(), Relation():
            return same_relation(reference, answer)
        case Relation(sign="="), _:
            return _is_value(reference, answer, tolerance)
        case _, Relation(sign="="):
            value = _value_of(answer)
            return (calculates(answer) or names(answer, value)) and same(reference, value, tolerance)
    return False


def _same_choice(reference: Choice, answer: Reading) -> bool:
    if isinstance(answer, Choice):
        return reference.letter == answer.letter
    if isinstance(answer, Words):
        return (
            reference.marked
            and re.fullmatch(rf"(?:option|choice|answer) {reference.letter.lower()}", answer.text) is not None
        )
    return isinstance(answer, Formula) and reference.letter == answer.latex


def _by_name(items: Sequence[Reading]) -> list[Reading]:
    """The coordinates, sorted by name."""
    return sorted(items, key=lambda item: item.name if isinstance(item, Named) else "")


def _same_matrix(reference: Matrix, answer: Matrix, tolerance: Slack) -> bool:
    return len(reference.rows) == len(answer.rows) and all(
        _all_same(first, second, tolerance) for first, second in zip(reference.rows, answer.rows, strict=True)
    )


def _vector(matrix: Matrix) -> tuple[Reading, ...]:
    """The entries of a matrix with one row or one column; empty for any other."""
    if len(matrix.rows) == 1:
        return matrix.rows[0]
    return tuple(row[0] for row in matrix.rows) if all(len(row) == 1 for row in matrix.rows) else ()


def _all_same(first: Sequence[Reading], second: Sequence[Reading], tolerance: Slack) -> bool:
    return len(first) == len(second) > 0 and all(same(a, b, tolerance) for a, b in zip(first, second, strict=True))


def _same_interval(reference: Interval, answer: Interval | Point, tolerance: Slack) -> bool:
    if isinstance(answer, Point):
        return reference.closed == (False, False) and _all_same(_ends(reference), answer.items, tolerance)
    if reference.closed != answer.closed or (reference.name and answer.name and reference.name != answer.name):
        return False
    ends = ((reference.low, answer.low), (reference.high, answer.high))
    return all(
        first is second if first is None or second is None else same(first, second, tolerance) for first, second in ends
    )


def _ends(interval: Interval) -> tuple[Reading, ...]:
    return () if interval.low is None or interval.high is None else (interval.low, interval.high)


def _members(parsed: Reading) -> tuple[Reading, ...]:
    match parsed:
        case Several():
            return parsed.items
        case Union():
            return tuple(
                member for part in parsed.parts for member in (_members(part) if isinstance(part, Several) else (part,))
            )
    return (parsed,)


def _same_set(first: Sequence[Reading], second: Sequence[Reading], tolerance: Slack) -> bool:
    """Whether the items can be paired, in any order."""
    if len(first) != len(second):
        return False
    unmatched = list(second)
    for item in first:
        match_index = next(
            (index for index, candidate in enumerate(unmatched) if same(item, candidate, tolerance)), None
        )
        if match_index is None:
            return False
        unmatched.pop(match_index)
    return True


def _same_formula(reference: Formula | Quantity, answer: Formula | Quantity, tolerance: Slack) -> bool:
    if reference.unit is not None and answer.unit is not None and reference.unit != answer.unit:
        return False
    first, second = text_of(reference), text_of(answer)
    if bare(first) == bare(second):
        return True
    decimals = (_is_decimal(reference), _is_decimal(answer))
    renamed = _with_constants_of(first, second)
    if formulas.same(first, second, decimals) or (renamed != second and formulas.same(first, renamed, decimals)):
        return True
    if isinstance(reference, Quantity) and reference.unit is None and tolerance.absolute:
        # The reference's absolute tolerance, as a share of its value, applied to a formula's value.
        size = abs(reference.numeral.value)
        return size > 0 and formulas.near(first, second, tolerance.absolute / size)
    return tolerance.relative > 0 and formulas.near(first, second, tolerance.relative)


def _with_constants_of(reference: str, answer: str) -> str:
    """The answer with c instead of C, or the reverse, if only the reference spells it so. Both mean any constant."""
    for current, wanted in (("c", "C"), ("C", "c")):
        symbol = r"(?<![a-zA-Z\\]){}(?![a-zA-Z])"
        if re.search(symbol.format(wanted), reference) and not re.search(symbol.format(current), reference):
            return re.sub(symbol.format(current), wanted, answer)
    return answer


def _is_decimal(parsed: Reading) -> bool:
    return isinstance(parsed, Quantity) and parsed.numeral.decimal


def _is_value(reference: Relation, answer: Reading, tolerance: Slack) -> bool:
    """Whether the answer is the value that the reference calculates, as 3 in log 8 = 3."""
    return calculates(reference) and same(_value_of(reference), answer, tolerance)


def _is_symbol(assignment: Named) -> bool:
    """Whether the value is another quantity's name. MR = SRMC says that two are equal; one name alone is no answer."""
    return (
        isinstance(assignment.value, Formula) and assignment.value.latex.isupper() and len(assignment.value.latex) > 1
    )


def _value_of(relation: Relation) -> Reading:
    return read(relation.right)[0]
