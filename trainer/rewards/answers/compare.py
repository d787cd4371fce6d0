"""Compares a parsed answer with its parsed reference. Imports SymPy."""

import re
from collections.abc import Sequence

from minrl.trainer.rewards.answers import formulas
from minrl.trainer.rewards.answers.compare_numbers import AnswerTolerance, is_same_quantity, is_same_time_or_ratio
from minrl.trainer.rewards.answers.equations import (
    answer_to_latex,
    compact_latex,
    has_consistent_steps,
    is_calculation,
    is_left_side_a_label,
    is_rearranged_equation,
    is_same_name,
    is_same_relation,
    matches_equation,
    rewrite_in_reference_variable,
)
from minrl.trainer.rewards.answers.parsed_answers import (
    ChoiceAnswer,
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
from minrl.trainer.rewards.answers.parsing import parse_answer
from minrl.trainer.rewards.answers.regions import is_same_real_set
from minrl.trainer.rewards.answers.words import is_same_text_answer, normalize_words


def is_same_answer(reference: ParsedAnswer, answer: ParsedAnswer, tolerance: AnswerTolerance) -> bool:
    """Whether two parsed answers are equivalent. Raises `UnreadableError` for a formula that cannot be parsed."""
    if isinstance(answer, NamedValue | Relation) and not has_consistent_steps(answer):
        return False
    if reference == answer:
        return True
    if isinstance(reference, NamedValue | Relation) or isinstance(answer, NamedValue | Relation):
        return _is_same_equation(reference, answer, tolerance)
    match reference, answer:
        case NumberAnswer(), NumberAnswer():
            return is_same_quantity(reference, answer, tolerance)
        case TimeOrRatio() | NumberAnswer(), TimeOrRatio() | NumberAnswer():
            return is_same_time_or_ratio(reference, answer, tolerance)
        case TextAnswer(), TextAnswer():
            return is_same_text_answer(reference.text, answer.text)
        case TextAnswer(), FormulaAnswer():  # JIM may be a product of letters, but not if the reference is a name
            return reference.text == normalize_words(answer.latex)
        case FormulaAnswer(), TextAnswer():
            return normalize_words(reference.latex) == answer.text
        case ChoiceAnswer(), _:
            return _is_same_choice(reference, answer)
        case _, ChoiceAnswer() if answer.rest.strip() and not isinstance(reference, TextAnswer):
            return any(is_same_answer(reference, parsed, tolerance) for parsed in parse_answer(answer.rest))
        case _, ChoiceAnswer():
            return isinstance(reference, FormulaAnswer) and reference.latex == answer.letter and not answer.marked
        case MatrixAnswer(), MatrixAnswer():
            vectors = (_matrix_to_vector(reference), _matrix_to_vector(answer))
            return _is_same_matrix(reference, answer, tolerance) or _are_pairwise_same(*vectors, tolerance)
        case (MatrixAnswer(), FormulaAnswer()) | (FormulaAnswer(), MatrixAnswer()):
            return formulas.are_equivalent(answer_to_latex(reference), answer_to_latex(answer))
        case TupleAnswer(), SetAnswer() if all(isinstance(item, NamedValue) for item in answer.items):
            return _are_pairwise_same(reference.items, _sort_by_name(answer.items), tolerance)  # y = 2, x = 1
        case SetAnswer(), TupleAnswer() if all(isinstance(item, NamedValue) for item in reference.items):
            return _are_pairwise_same(_sort_by_name(reference.items), answer.items, tolerance)
        case MatrixAnswer(), TupleAnswer():
            return _are_pairwise_same(_matrix_to_vector(reference), answer.items, tolerance)
        case TupleAnswer(), MatrixAnswer():
            return _are_pairwise_same(reference.items, _matrix_to_vector(answer), tolerance)
        case TupleAnswer(), TupleAnswer():
            return _are_pairwise_same(reference.items, answer.items, tolerance)
        case IntervalAnswer(), TupleAnswer() | IntervalAnswer() if _is_same_interval(reference, answer, tolerance):
            return True
        case TupleAnswer((low, high)), SetIntersection() | SetUnion():
            return is_same_real_set(IntervalAnswer(low, high, (False, False)), answer)
        case TupleAnswer(), IntervalAnswer():
            return (
                not answer.closed[0]
                and not answer.closed[1]
                and _are_pairwise_same(reference.items, _finite_bounds(answer), tolerance)
            )
        case (SetAnswer(), SetAnswer()) | (SetUnion(), SetUnion()) if _is_same_set(
            _list_members(reference), _list_members(answer), tolerance
        ):
            return True
        case (SetUnion() | SetIntersection(), IntervalAnswer() | SetUnion() | SetIntersection()) | (
            IntervalAnswer(),
            SetUnion() | SetIntersection(),
        ):
            return is_same_real_set(reference, answer)
        case (SetAnswer(), _) | (_, SetAnswer()) if len(_list_members(reference)) == len(_list_members(answer)) == 1:
            return is_same_answer(_list_members(reference)[0], _list_members(answer)[0], tolerance)
        case FormulaAnswer() | NumberAnswer(), FormulaAnswer() | NumberAnswer():
            return _is_same_formula(reference, answer, tolerance)
    return False


def _is_same_equation(reference: ParsedAnswer, answer: ParsedAnswer, tolerance: AnswerTolerance) -> bool:
    """Compares two parsed answers of which at least one is an equation or another relation."""
    match reference, answer:
        case NamedValue(), NamedValue():
            value = rewrite_in_reference_variable(reference, answer)
            if is_same_name(reference.name, answer.name) and is_same_answer(reference.value, value, tolerance):
                return True
            return reference.name != answer.name and is_rearranged_equation(reference, answer)
        case NamedValue(), Relation(sign="="):
            return matches_equation(reference, (answer.left, answer.right))
        case Relation(sign="="), NamedValue():
            return matches_equation(answer, (reference.left, reference.right)) or _is_result_of_equation(
                reference, answer, tolerance
            )
        case NamedValue(), _:
            return not _equates_two_names(reference) and is_same_answer(reference.value, answer, tolerance)
        case TextAnswer() | ChoiceAnswer(), NamedValue():  # west = east is two guesses
            return len(answer.name) == 1 and is_same_answer(reference, answer.value, tolerance)
        case _, NamedValue():
            return is_same_answer(reference, answer.value, tolerance)
        case Relation(), Relation():
            return is_same_relation(reference, answer)
        case Relation(sign="="), _:
            return _is_result_of_equation(reference, answer, tolerance)
        case _, Relation(sign="="):
            value = _parse_right_side(answer)
            return (is_calculation(answer) or is_left_side_a_label(answer, value)) and is_same_answer(
                reference, value, tolerance
            )
    return False


def _is_same_choice(reference: ChoiceAnswer, answer: ParsedAnswer) -> bool:
    if isinstance(answer, ChoiceAnswer):
        return reference.letter == answer.letter
    if isinstance(answer, TextAnswer):
        return (
            reference.marked
            and re.fullmatch(rf"(?:option|choice|answer) {reference.letter.lower()}", answer.text) is not None
        )
    return isinstance(answer, FormulaAnswer) and reference.letter == answer.latex


def _sort_by_name(items: Sequence[ParsedAnswer]) -> list[ParsedAnswer]:
    """The coordinates, sorted by name."""
    return sorted(items, key=lambda item: item.name if isinstance(item, NamedValue) else "")


def _is_same_matrix(reference: MatrixAnswer, answer: MatrixAnswer, tolerance: AnswerTolerance) -> bool:
    return len(reference.rows) == len(answer.rows) and all(
        _are_pairwise_same(first, second, tolerance) for first, second in zip(reference.rows, answer.rows, strict=True)
    )


def _matrix_to_vector(matrix: MatrixAnswer) -> tuple[ParsedAnswer, ...]:
    """The entries of a matrix with one row or one column; empty for any other."""
    if len(matrix.rows) == 1:
        return matrix.rows[0]
    return tuple(row[0] for row in matrix.rows) if all(len(row) == 1 for row in matrix.rows) else ()


def _are_pairwise_same(
    first: Sequence[ParsedAnswer], second: Sequence[ParsedAnswer], tolerance: AnswerTolerance
) -> bool:
    return len(first) == len(second) > 0 and all(
        is_same_answer(a, b, tolerance) for a, b in zip(first, second, strict=True)
    )


def _is_same_interval(
    reference: IntervalAnswer, answer: IntervalAnswer | TupleAnswer, tolerance: AnswerTolerance
) -> bool:
    if isinstance(answer, TupleAnswer):
        return reference.closed == (False, False) and _are_pairwise_same(
            _finite_bounds(reference), answer.items, tolerance
        )
    if reference.closed != answer.closed or (reference.name and answer.name and reference.name != answer.name):
        return False
    ends = ((reference.low, answer.low), (reference.high, answer.high))
    return all(
        first is second if first is None or second is None else is_same_answer(first, second, tolerance)
        for first, second in ends
    )


def _finite_bounds(interval: IntervalAnswer) -> tuple[ParsedAnswer, ...]:
    return () if interval.low is None or interval.high is None else (interval.low, interval.high)


def _list_members(parsed: ParsedAnswer) -> tuple[ParsedAnswer, ...]:
    match parsed:
        case SetAnswer():
            return parsed.items
        case SetUnion():
            return tuple(
                member
                for part in parsed.parts
                for member in (_list_members(part) if isinstance(part, SetAnswer) else (part,))
            )
    return (parsed,)


def _is_same_set(first: Sequence[ParsedAnswer], second: Sequence[ParsedAnswer], tolerance: AnswerTolerance) -> bool:
    """Whether the items can be paired, in any order."""
    if len(first) != len(second):
        return False
    unmatched = list(second)
    for item in first:
        match_index = next(
            (index for index, candidate in enumerate(unmatched) if is_same_answer(item, candidate, tolerance)), None
        )
        if match_index is None:
            return False
        unmatched.pop(match_index)
    return True


def _is_same_formula(
    reference: FormulaAnswer | NumberAnswer, answer: FormulaAnswer | NumberAnswer, tolerance: AnswerTolerance
) -> bool:
    if reference.unit is not None and answer.unit is not None and reference.unit != answer.unit:
        return False
    first, second = answer_to_latex(reference), answer_to_latex(answer)
    if compact_latex(first) == compact_latex(second):
        return True
    decimals = (_is_decimal(reference), _is_decimal(answer))
    renamed = _match_constant_case(first, second)
    if formulas.are_equivalent(first, second, decimals) or (
        renamed != second and formulas.are_equivalent(first, renamed, decimals)
    ):
        return True
    if isinstance(reference, NumberAnswer) and reference.unit is None and tolerance.absolute:
        # The reference's absolute tolerance, as a share of its value, applied to a formula's value.
        size = abs(reference.numeral.value)
        return size > 0 and formulas.are_close(first, second, tolerance.absolute / size)
    return tolerance.relative > 0 and formulas.are_close(first, second, tolerance.relative)


def _match_constant_case(reference: str, answer: str) -> str:
    """The answer with c instead of C, or the reverse, if only the reference spells it so. Both mean any constant."""
    for current, wanted in (("c", "C"), ("C", "c")):
        symbol = r"(?<![a-zA-Z\\]){}(?![a-zA-Z])"
        if re.search(symbol.format(wanted), reference) and not re.search(symbol.format(current), reference):
            return re.sub(symbol.format(current), wanted, answer)
    return answer


def _is_decimal(parsed: ParsedAnswer) -> bool:
    return isinstance(parsed, NumberAnswer) and parsed.numeral.decimal


def _is_result_of_equation(reference: Relation, answer: ParsedAnswer, tolerance: AnswerTolerance) -> bool:
    """Whether the answer is the value that the reference calculates, as 3 in log 8 = 3."""
    return is_calculation(reference) and is_same_answer(_parse_right_side(reference), answer, tolerance)


def _equates_two_names(assignment: NamedValue) -> bool:
    """Whether the value is another quantity's name. MR = SRMC says that two are equal; one name alone is no answer."""
    return (
        isinstance(assignment.value, FormulaAnswer)
        and assignment.value.latex.isupper()
        and len(assignment.value.latex) > 1
    )


def _parse_right_side(relation: Relation) -> ParsedAnswer:
    return parse_answer(relation.right)[0]
