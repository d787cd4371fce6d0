r"""Compares equations and the values in them: y = 2x + 3 is 2x - y + 3 = 0, and \\log 8 = 3 means 3. Imports SymPy."""

import re
from fractions import Fraction

from minrl.trainer.rewards.answers import formulas
from minrl.trainer.rewards.answers.latex import UnreadableError
from minrl.trainer.rewards.answers.latex_formatting import value_to_latex
from minrl.trainer.rewards.answers.notation import normalize_latex
from minrl.trainer.rewards.answers.parsed_answers import (
    FormulaAnswer,
    MatrixAnswer,
    NamedValue,
    NumberAnswer,
    ParsedAnswer,
    Relation,
)
from minrl.trainer.rewards.answers.words import is_word

_FUNCTION_OR_DERIVATIVE = re.compile(
    r"\(?\s*[fgh](?![a-zA-Z]).*\)|\\frac\{\s*(?:d|\\partial)\s*[a-z]?\s*\}.*", re.DOTALL
)
# Relative distance allowed between a value calculated by hand and the formula before it.
STEP_TOLERANCE = Fraction(1, 100)


def is_rearranged_equation(reference: NamedValue, answer: NamedValue) -> bool:
    """Whether two equations for different names are equal: MR = SRMC and SRMC = MR, or y = x + 1 and x = y - 1."""
    return matches_equation(reference, (answer.spelling, answer_to_latex(answer.value)))


def matches_equation(assignment: NamedValue, equation: tuple[str, str]) -> bool:
    """Whether an equation is equal to a named value, like 2x - y + 3 = 0 and y = 2x + 3."""
    if not isinstance(assignment.value, FormulaAnswer | NumberAnswer):
        return False
    value = answer_to_latex(assignment.value)
    return formulas.is_linear_solution(assignment.spelling, value, equation) or formulas.are_proportional(
        (assignment.spelling, value), equation
    )


def is_same_relation(reference: Relation, answer: Relation) -> bool:
    if reference.sign != answer.sign:
        return False
    if reference.sign == "=" and (compact_latex(reference.left), compact_latex(reference.right)) == (
        compact_latex(answer.right),
        compact_latex(answer.left),
    ):
        return True
    return formulas.are_proportional(
        (reference.left, reference.right), (answer.left, answer.right), positive=reference.sign in ("<", r"\le")
    )


def has_consistent_steps(answer: NamedValue | Relation) -> bool:
    """Whether the steps of an answer agree with its end, as in x = 2 + 3 = 5.

    Otherwise they would be several guesses.
    """
    if not answer.steps:
        return True
    try:
        last = answer.right if isinstance(answer, Relation) else answer_to_latex(answer.value)
        return all(_are_roughly_equal(step, last) for step in answer.steps)
    except UnreadableError:
        return False


def is_calculation(relation: Relation) -> bool:
    """Whether an equation is true as it stands, or its left side cannot be a formula, as in P(X = 2) = 1/4."""
    if relation.sign != "=":
        return False
    try:
        return _are_roughly_equal(relation.left, relation.right)
    except UnreadableError:
        return re.match(r"[A-Za-z\\]", relation.left) is not None


def is_left_side_a_label(answer: Relation, value: ParsedAnswer) -> bool:
    """Whether the left side of an answer names what the question asks for: m + n = 204, f(g(x)) = 2x.

    3x = 204 does not, because it still has to be solved.
    """
    if _FUNCTION_OR_DERIVATIVE.fullmatch(answer.left):
        return True
    try:
        is_constant = isinstance(value, FormulaAnswer) and not formulas.has_symbols(value.latex)
        return (isinstance(value, NumberAnswer) or is_constant) and formulas.is_quantity_label(answer.left)
    except UnreadableError:
        return not re.search(r"\d\s*_|^\s*[\d+-]", answer.left)


def _are_roughly_equal(first: str, second: str) -> bool:
    return formulas.are_equivalent(first, second) or formulas.are_close(first, second, STEP_TOLERANCE)


def is_same_name(first: str, second: str) -> bool:
    r"""Whether two names may mean the same.

    Words match any name (Area, A). Symbols must be equal, without arguments (v, v(t)).
    """
    heads = [re.sub(r"\(.*", "", name).replace("\\", "") for name in (first, second)]
    if heads[0] == heads[1] or any(is_word(name) for name in heads):
        return True
    return heads[1] == "y" and "(" in first  # y = x^2 for f(x) = x^2


def rewrite_in_reference_variable(reference: NamedValue, answer: NamedValue) -> ParsedAnswer:
    """The answer's value, written in the reference's variable: for f(x), the value of f(t) = 2t becomes 2x."""
    variables = [re.fullmatch(r"\w+\((\w)\)", assignment.name) for assignment in (reference, answer)]
    if not isinstance(answer.value, FormulaAnswer) or variables[0] is None or variables[1] is None:
        return answer.value
    wanted, current = variables[0][1], variables[1][1]
    if wanted == current or re.search(rf"(?<![a-zA-Z\\]){wanted}(?![a-zA-Z])", answer.value.latex):
        return answer.value
    return FormulaAnswer(
        re.sub(rf"(?<![a-zA-Z\\]){current}(?![a-zA-Z])", wanted, answer.value.latex), answer.value.unit
    )


def answer_to_latex(answer: ParsedAnswer) -> str:
    """Formats a parsed answer as LaTeX. Raises `UnreadableError` unless it is a number, formula or matrix."""
    if isinstance(answer, MatrixAnswer):
        rows = r" \\ ".join(" & ".join(answer_to_latex(cell) for cell in row) for row in answer.rows)
        return rf"\begin{{bmatrix}}{rows}\end{{bmatrix}}"
    if not isinstance(answer, FormulaAnswer | NumberAnswer):
        raise UnreadableError(str(answer))
    return value_to_latex(answer)


def compact_latex(latex: str) -> str:
    return re.sub(r"\s|\\cdot(?![a-z])", "", re.sub(r"\{(\w)\}", r"\1", normalize_latex(latex)))
