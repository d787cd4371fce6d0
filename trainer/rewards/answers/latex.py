r"""Parses LaTeX into SymPy expressions with Math-Verify's parser, after rewriting what that parser misreads.

Imported only by the process that compares answers, because SymPy takes a second to load.
"""

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from functools import lru_cache

import sympy
from latex2sympy2_extended import latex2sympy
from latex2sympy2_extended.latex2sympy2 import ConversionConfig
from sympy.core.function import AppliedUndef

from minrl.trainer.rewards.answers import common_latex
from minrl.trainer.rewards.answers.words import is_word

# The parser takes \gamma for a function, so that \gamma + 1 becomes 1, and E for a number, so that E_1 cannot be read.
# Needed until the tests in tests/upstream/test_latex2sympy2_extended.py fail.
_SYMBOL_RENAMES = ((re.compile(r"\\gamma(?![a-zA-Z])"), r"\\varpi "), (re.compile(r"(?<![a-zA-Z\\])E(?=_)"), r"\\Xi "))
_MATRIX = r"\\begin{bmatrix}\1\\end{bmatrix}"
_FUNCTION = r"(\\(?:sin|cos|tan|cot|sec|csc|ln)(?:\s*\^\s*(?:\d|\{[^{}]*\}))?)"
_REWRITES: tuple[tuple[re.Pattern[str], str | Callable[[re.Match[str]], str]], ...] = (
    (re.compile(r"\\(?:text|mathrm)\s*\{\s*([A-Za-z])\s*\}"), r"\1"),
    (re.compile(r"\\(?:text|mathrm)\s*\{\s*([A-Za-z]{1,3})\s*\}"), r" \1 "),
    (re.compile(r"\\mathrm(?=\s*\{)"), r"\\text"),
    (re.compile(r"(?<![a-zA-Z\\{])([A-Za-z]{4,})(?![a-zA-Z])"), lambda match: _wrap_word_as_symbol(match[0])),
    # The parser takes a letter before a bracket for a function, also in n (n)^{1/2}. With a space between them it is a
    # factor.
    (re.compile(r"(?<![a-zA-Z\\])([a-eijk-tw-zA-EI-OQ-Z])\s+\("), r"\1 \\cdot ("),
    (re.compile(r"\\lg(?![a-z])"), r"\\log_{10} "),
    (re.compile(r"\\(?:sin|cos|tan|cot|sec|csc)\s*\{"), lambda match: match[0][:-1] + " {"),
    (re.compile(r"_\s*(\\[a-zA-Z]+|[a-zA-Z0-9])"), r"_{\1}"),
    (re.compile(r"_\{\s*\\(?:text|mathrm)\s*\{([^{}]*)\}\s*\}"), r"_{\1}"),
    (re.compile(r"_\{\s*\\([a-z]+)\s*\}"), r"_{\1}"),
    (re.compile(r"\^\s*(-\s*(?:\d+|[a-zA-Z]))(?![\d.])"), r"^{\1}"),
    (re.compile(r"\\(ln|log)\s*\|([^|]*)\|"), r"\\\1 (|\2|)"),
    (re.compile(r"\\d(d?)ot\s*\{?\s*(\\?[A-Za-z]+)\s*\}?\s*_\s*\{?(\w+)\}?"),
     lambda match: f"{match[2]}_{{{match[3]}{'p' * (1 + len(match[1]))}}}"),
    (re.compile(r"\\d(d?)ot\s*\{?\s*(\\?[A-Za-z]+)\s*\}?"), lambda match: match[2] + "'" * (1 + len(match[1]))),
    (re.compile(r"\\frac\{ ?d ?([a-zA-Z]) ?\}\{ ?d ?[a-z] ?\}"), r"\1'"),
    (re.compile(r"([A-Za-z])('+)"), lambda match: f"{match[1]}_{{{'p' * len(match[2])}}}"),
    (re.compile(r"\^\\circ(?![a-z])"), r" \\cdot \\frac{\\pi}{180}"),
    (re.compile(r"(\d)\s*%"), r"\1 \\cdot \\frac{1}{100}"),
    (re.compile(r"[\[(]?\s*\\begin\{array\}\s*\{[lcr| ]*\}(.*?)\\end\{array\}\s*[\])]?", re.DOTALL), _MATRIX),
    (re.compile(r"\\div(?![a-z])"), "/"),
    (re.compile(r"\)\s*\("), r")\\cdot ("),
    (re.compile(_FUNCTION + r"\s*(\\[a-z]+|[a-zA-Z](?![a-zA-Z]))\s+\("), r"\1(\2) \\cdot ("),
    (re.compile(r"\\approx(?![a-z])"), "="),
    (re.compile(r"(?<=\d),(?=\d{3}(?!\d))"), ""),
    (re.compile(r"\|(?:\s*\|){3,}"), "|||"),  # a line of them says no more, and takes the parser seconds
)  # fmt: skip
# A subscript on a number, which the parser would drop, and exponents too large for any answer.
_UNSUPPORTED = re.compile(r"\d\s*_|\^\s*\{?\s*[+-]?\s*\d{6,}|!\s*!|\d{6,}\s*!")
_CONFIG = ConversionConfig(lowercase_symbols=False)


class UnreadableError(ValueError):
    """The parser cannot read this text."""


class UncommonError(Exception):
    """Within `use_only_fast_parser`, a formula needs the general parser."""


_only_common = ContextVar("only_common", default=False)


@contextmanager
def use_only_fast_parser() -> Iterator[None]:
    """Makes `parse_latex` raise `UncommonError` instead of calling the general parser, which can take a second."""
    token = _only_common.set(True)
    try:
        yield
    finally:
        _only_common.reset(token)


@dataclass(frozen=True, slots=True)
class ParsedFormula:
    """A SymPy expression. `decimal` is true if a number in it has a decimal point, and so may be rounded."""

    formula: sympy.Basic
    decimal: bool


@lru_cache(maxsize=4096)  # the n responses to a problem share their reference
def parse_latex(latex: str) -> ParsedFormula:
    """The formula as an expression. Raises `UnreadableError` if it cannot be parsed."""
    for pattern, replacement in (*_SYMBOL_RENAMES, *_REWRITES):
        latex = pattern.sub(replacement, latex)
    if _UNSUPPORTED.search(latex):
        raise UnreadableError(latex)
    try:
        expression = common_latex.parse_formula(latex)
        if expression is None and _only_common.get():
            raise UncommonError(latex)
        if expression is None:
            expression = latex2sympy(latex, normalization_config=None, conversion_config=_CONFIG)
    except MemoryError, RecursionError, UncommonError:
        raise
    except Exception as error:  # the parser may raise anything
        raise UnreadableError(latex) from error
    if any(isinstance(part, sympy.MatrixBase | sympy.MatrixExpr) for part in sympy.preorder_traversal(expression)):
        expression = _evaluate_matrix(expression)
    elif not isinstance(expression, sympy.Expr) or expression.has(sympy.zoo, sympy.nan):
        raise UnreadableError(latex)
    return ParsedFormula(_normalize_expression(expression), bool(expression.atoms(sympy.Float)))


def _wrap_word_as_symbol(letters: str) -> str:
    """Marks a word as one symbol instead of the product of its letters."""
    return rf"\text{{{letters}}}" if is_word(letters) else letters


def _evaluate_matrix(expression: sympy.Basic) -> sympy.ImmutableMatrix:
    """Sums and multiples of matrices as one matrix.

    Raises `UnreadableError` if SymPy cannot calculate it, like an inverse.
    """
    matrix = expression.doit()
    if not isinstance(matrix, sympy.MatrixBase):
        raise UnreadableError(str(expression))
    return sympy.ImmutableMatrix(matrix)


def _normalize_expression(expression: sympy.Expr) -> sympy.Expr:
    """The expression with i as the imaginary unit, decimals as exact fractions, and unknown functions as symbols."""
    expression = expression.replace(lambda part: isinstance(part, sympy.Float), lambda part: sympy.Rational(str(part)))
    unknown = expression.atoms(AppliedUndef, sympy.Derivative)
    expression = expression.xreplace({part: sympy.Symbol(str(part)) for part in unknown})
    imaginary = [symbol for symbol in expression.free_symbols if str(symbol) == "i"]
    return expression.xreplace(dict.fromkeys(imaginary, sympy.I))
