r"""Compares formulas by their values at fixed points, in 40 digits. Math-Verify's parser reads them.

Two formulas that agree at many points of their common domain are the same function, and one different value proves that
they are not. This works for all identities, is fast, and has the same relative accuracy near zero as elsewhere, whereas
simplifying may never end. If there are no values (an unknown function, an integral), Math-Verify compares.

Imported only by the process that compares answers, because SymPy takes a second to load.
"""

from collections.abc import Iterator
from fractions import Fraction
from functools import lru_cache

import sympy

from minrl.trainer.rewards.answers.compare_numbers import ROUNDING_TOLERANCE
from minrl.trainer.rewards.answers.latex import UnreadableError, parse_latex

DIGITS = 40
# Relative; far above rounding errors of 40 digits, far below real differences.
EQUALITY_TOLERANCE = sympy.Float("1e-25", DIGITS)
LARGE_VALUE = sympy.Integer(10) ** 15  # above it a value gets more digits, so that e^200 + 1 is not e^200
MAX_DIGITS = 1000  # digits of a value
ZERO_THRESHOLD = sympy.Float("1e-100")  # a difference below this is rounding error
NUM_TEST_POINTS = 8
MIN_VALID_POINTS = 3  # points where both formulas must have a value


def are_equivalent(left: str, right: str, decimals: tuple[bool, bool] = (False, False)) -> bool:
    """Whether two formulas are the same function. A decimal in only one of them may be off by `ROUNDING_TOLERANCE`.

    `decimals`: whether each formula is known to come from a decimal.
    """
    left_parsed, right_parsed = parse_latex(left), parse_latex(right)
    left_is_decimal, right_is_decimal = left_parsed.decimal or decimals[0], right_parsed.decimal or decimals[1]
    exact = right_parsed.formula if left_is_decimal else left_parsed.formula
    return _are_expressions_equal(
        left_parsed.formula,
        right_parsed.formula,
        rounded=left_is_decimal != right_is_decimal and _evaluate_exactly(exact) is None,
    )


def are_close(left: str, right: str, relative: Fraction) -> bool:
    """Whether two formulas without symbols have values at most `relative` apart."""
    values = [_evaluate_at(parse_latex(latex).formula, {}) for latex in (left, right) if not has_symbols(latex)]
    return len(values) == 2 and None not in values and _is_close(values[0], values[1], _to_sympy_rational(relative))


def are_proportional(first: tuple[str, str], second: tuple[str, str], positive: bool = False) -> bool:
    """Whether one relation is the other times a constant, which can be required to be `positive`.

    Each is a pair of sides.
    """
    first_difference, second_difference = (
        parse_latex(left).formula - parse_latex(right).formula for left, right in (first, second)
    )
    ratios = list[sympy.Expr]()
    for numerator, denominator in _evaluate_at_test_points(first_difference, second_difference):
        if _is_close(denominator, sympy.S.Zero):
            if not _is_close(numerator, sympy.S.Zero):
                return False
        else:
            ratios.append(numerator / denominator)
    if (
        len(ratios) < MIN_VALID_POINTS
        or _is_close(ratios[0], sympy.S.Zero)
        or (positive and not sympy.re(ratios[0]) > 0)
    ):
        return False
    if not first_difference.free_symbols:  # all numbers are proportional, so e = 2 would equal e = 3
        return _is_close(ratios[0] ** 2, sympy.S.One)
    return all(_is_close(ratio, ratios[0]) for ratio in ratios)


def is_linear_solution(name: str, value: str, equation: tuple[str, str]) -> bool:
    """Whether an equation that is linear in `name` has the solution `value`."""
    symbol = parse_latex(name).formula
    difference = parse_latex(equation[0]).formula - parse_latex(equation[1]).formula
    if not isinstance(symbol, sympy.Symbol) or symbol not in difference.free_symbols:
        return False
    if symbol in parse_latex(value).formula.free_symbols or sympy.diff(difference, symbol, 2).simplify() != 0:
        return False
    return _are_expressions_equal(difference.subs(symbol, parse_latex(value).formula), sympy.S.Zero, rounded=False)


def is_readable(latex: str) -> bool:
    try:
        parse_latex(latex)
    except UnreadableError:
        return False
    return True


def is_quantity_label(latex: str) -> bool:
    """Whether a left side names a quantity, like m + n, |z| and sin A, and is not an equation for one unknown."""
    formula = parse_latex(latex).formula
    functions = formula.atoms(sympy.Abs, sympy.Function) - formula.atoms(sympy.exp, sympy.log)
    return len(formula.free_symbols) > 1 or bool(functions)


def has_symbols(latex: str) -> bool:
    return bool(parse_latex(latex).formula.free_symbols)


def is_unevaluated(latex: str) -> bool:
    """Whether a formula is not calculated yet: an integral, a sum, a product or a limit."""
    return bool(parse_latex(latex).formula.atoms(sympy.Integral, sympy.Sum, sympy.Product, sympy.Limit))


def _are_expressions_equal(left: sympy.Basic, right: sympy.Basic, rounded: bool) -> bool:
    if left == right or _normalize_expression(left) == _normalize_expression(right):
        return True
    if isinstance(left, sympy.MatrixBase) or isinstance(right, sympy.MatrixBase):
        shapes = [getattr(side, "shape", None) for side in (left, right)]
        return shapes[0] == shapes[1] and all(
            _are_expressions_equal(*pair, rounded) for pair in zip(left, right, strict=True)
        )
    if any(_is_infinite(side) for side in (left, right)):
        return bool(left.doit() == right.doit() and left.doit() in (sympy.oo, -sympy.oo))
    if not rounded and None not in (exact := [_evaluate_exactly(formula) for formula in (left, right)]):
        return bool(exact[0] == exact[1])
    relative = _to_sympy_rational(ROUNDING_TOLERANCE) if rounded else EQUALITY_TOLERANCE
    if not left.free_symbols and not right.free_symbols:
        values = [_evaluate_at(left, {}), _evaluate_at(right, {})]
        if None not in values:
            return _is_close(values[0], values[1], relative)
    num_valid = 0
    for left_value, right_value in _evaluate_at_test_points(left, right):
        if not _is_close(left_value, right_value, relative):
            return False
        num_valid += 1
    return num_valid >= MIN_VALID_POINTS or (num_valid == 0 and _is_equal_by_math_verify(left, right))


@lru_cache(maxsize=4096)
def _normalize_expression(formula: sympy.Basic) -> sympy.Basic:
    """The formula with sorted terms and added numbers.

    Unchanged if it could contain large powers, which would be slow.
    """
    kinds = (sympy.Add, sympy.Mul, sympy.Pow, sympy.Atom)
    for part in sympy.preorder_traversal(formula):
        if not isinstance(part, kinds) or (part.is_Pow and not (part.exp.is_Rational and abs(part.exp) <= 100)):
            return formula
    return _rebuild_evaluated(formula)


def _rebuild_evaluated(formula: sympy.Basic) -> sympy.Basic:
    return formula.func(*map(_rebuild_evaluated, formula.args)) if formula.args else formula


def _is_infinite(formula: sympy.Basic) -> bool:
    """Whether the formula calculates with infinity. As the limit of a sum, infinity does not count."""
    return formula.has(sympy.oo, -sympy.oo) and not formula.atoms(sympy.Sum, sympy.Product, sympy.Integral, sympy.Limit)


def _evaluate_exactly(formula: sympy.Basic) -> sympy.Rational | None:
    """The exact value of a formula of numbers, integer powers, factorials and binomials: 2^1009 + 1 is not 2^1009."""
    if formula.free_symbols or formula.atoms(sympy.Function) - formula.atoms(sympy.factorial, sympy.binomial):
        return None
    if formula.has(sympy.pi, sympy.E, sympy.I) or not all(
        power.exp.doit().is_Integer for power in formula.atoms(sympy.Pow)
    ):
        return None
    value = formula.doit()
    return value if value.is_Rational else None


def _to_sympy_rational(value: Fraction) -> sympy.Rational:
    return sympy.Rational(value.numerator, value.denominator)


def _evaluate_at_test_points(left: sympy.Basic, right: sympy.Basic) -> Iterator[tuple[sympy.Expr, sympy.Expr]]:
    """Values of both formulas at points where both have one: at fractions, or at integers if there are too few."""
    symbols = sorted(left.free_symbols | right.free_symbols, key=str)
    needs_integers = all(side.atoms(sympy.floor, sympy.ceiling, sympy.Mod) for side in (left, right))
    has_root = len(symbols) > 1 and any(
        power.exp == sympy.S.Half for side in (left, right) for power in side.atoms(sympy.Pow)
    )
    for make_point in (_make_integer_point,) if needs_integers else (_make_fraction_point, _make_integer_point):
        num_valid = 0
        for index in range(NUM_TEST_POINTS):
            values = make_point(index, len(symbols))
            # Variables under a root stand for quantities, which are not negative in sqrt(a r^2) = r sqrt(a).
            if has_root:
                values = [abs(value) for value in values]
            point = dict(zip(symbols, values, strict=True))
            left_value, right_value = _evaluate_at(left, point), _evaluate_at(right, point)
            if left_value is not None and right_value is not None:
                num_valid += 1
                yield left_value, right_value
        if num_valid >= MIN_VALID_POINTS:
            return


def _make_fraction_point(index: int, count: int) -> list[sympy.Rational]:
    """Irregular fractions, mostly below 1, where no term dominates; some are negative, and some up to 3."""
    scale = 3 if index % 3 == 2 else 1
    return [
        sympy.Rational(
            scale * ((331 * index + 173 * k + 59 * index * k + 97) % 887 + 60),
            997 * (-1 if (index + k) % 4 == 3 else 1),
        )
        for k in range(count)
    ]


def _make_integer_point(index: int, count: int) -> list[sympy.Integer]:
    return [sympy.Integer(2 + (3 * index + 5 * k * k + index * k) % 13) for k in range(count)]


def _evaluate_at(formula: sympy.Basic, point: dict[sympy.Basic, sympy.Expr]) -> sympy.Expr | None:
    """The formula's value in `DIGITS` digits; None if it has none, or only a complex one."""
    try:
        if point and not _is_in_real_domain(formula, point):
            return None
        substituted = formula.subs(point)
        value = sympy.N(substituted, DIGITS)
        if value.is_number and abs(value) > LARGE_VALUE and abs(value) < 10**MAX_DIGITS:
            # Its digits would hide the 1 in a + 1.
            value = sympy.N(substituted, DIGITS + int(sympy.log(abs(value), 10)))
    except TypeError, ValueError, AttributeError, ZeroDivisionError, OverflowError:
        return None
    if not getattr(value, "is_number", False) or value.has(sympy.nan, sympy.zoo, sympy.oo, -sympy.oo):
        return value if value in (sympy.oo, -sympy.oo) else None
    parts = value.as_real_imag()
    return value if all(part.is_Float or part.is_Integer or part.is_Rational for part in parts) else None


def _is_in_real_domain(formula: sympy.Basic, point: dict[sympy.Basic, sympy.Expr]) -> bool:
    """Whether every root and logarithm is real at `point`. Formulas with i are complex, so for them this is true."""
    if formula.has(sympy.I):
        return True
    for term in formula.atoms(sympy.Pow, sympy.log):
        argument = term.args[0].subs(point)
        if isinstance(term, sympy.Pow) and term.args[1].subs(point).is_integer:
            continue
        if not argument.is_positive and not (isinstance(term, sympy.Pow) and argument.is_zero):
            return False
    return True


def _is_close(first: sympy.Expr, second: sympy.Expr, relative: sympy.Expr = EQUALITY_TOLERANCE) -> bool:
    if first in (sympy.oo, -sympy.oo) or second in (sympy.oo, -sympy.oo):
        return bool(first == second)
    largest = max(abs(sympy.N(first, DIGITS)), abs(sympy.N(second, DIGITS)))
    distance = abs(sympy.N(first - second, DIGITS))
    if largest < ZERO_THRESHOLD:
        return True
    return bool(distance <= relative * (min(largest, LARGE_VALUE) if relative == EQUALITY_TOLERANCE else largest))


def _is_equal_by_math_verify(left: sympy.Basic, right: sympy.Basic) -> bool:
    """Whether Math-Verify finds two formulas equal; for formulas without values."""
    from math_verify import verify  # imported here because it starts slowly, and few formulas need it

    return bool(verify([left], [right], timeout_seconds=None))
