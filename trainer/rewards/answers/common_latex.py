r"""A fast parser for the formulas of most answers: numbers, letters, + - * / ^, ``\frac``, ``\sqrt``, ``\sin``.

`latex2sympy` takes milliseconds per formula, mostly to choose among its grammar rules. `read` follows the same steps
and returns the same expression. For a formula with anything else in it, it returns None.

Imported only by the process that compares answers, because SymPy takes a second to load.
"""

from __future__ import annotations

import re

import sympy
from latex2sympy2_extended.symbols import get_symbol

_GREEK = (
    "alpha|beta|delta|Delta|epsilon|varepsilon|zeta|eta|theta|Theta|vartheta|iota|kappa|lambda|Lambda|mu|nu|xi|Xi|pi|Pi"
    "|varpi|rho|varrho|sigma|Sigma|tau|phi|Phi|varphi|chi|psi|Psi|omega|Omega"
)
_FUNCTIONS = {
    **{name: getattr(sympy, name) for name in ("sin", "cos", "tan", "csc", "sec", "cot", "sinh", "cosh", "tanh")},
    **{f"arc{name}": getattr(sympy, f"a{name}") for name in ("sin", "cos", "tan", "csc", "sec", "cot")},
    "exp": sympy.exp,
    "log": sympy.log,
    "ln": sympy.log,
}
_TOKEN = re.compile(
    r"\s*(?:(?P<number>\d*\.\d+|\d+)"
    rf"|(?P<symbol>(?:[a-df-zA-DF-Z]|\\(?:{_GREEK})(?![a-zA-Z]) ?)(?:_\{{(?:\d+|[a-zA-Z])\}})?)"
    rf"|(?P<e>e)|\\(?P<function>{'|'.join(_FUNCTIONS)})(?![a-zA-Z])|\\(?P<command>frac|sqrt|binom)(?![a-zA-Z])"
    r"|(?P<sign>[-+/^!|_(){}\[\]]|\\(?:cdot|times)(?![a-zA-Z])))"
)
# The grammar has special rules for these: names like gcd, a transpose, a set in braces, 1 2, and powers of I.
_OTHERS = re.compile(r"(?<![a-zA-Z\\])(?:[a-zA-Z]{3}|tr(?![a-z]))|I|\^\s*\{?\s*T|^[\s(]*\{|\d\s+[\d.]|\.\d+\.")


class _OtherError(Exception):
    """The formula needs `latex2sympy`."""


def read(latex: str) -> sympy.Expr | None:
    """The expression, or None if only `latex2sympy` can read the formula."""
    if _OTHERS.search(latex):
        return None
    tokens, at = list[tuple[str, str]](), 0
    latex = latex.rstrip()
    while at < len(latex):
        found = _TOKEN.match(latex, at)
        if found is None or found.lastgroup is None:
            return None
        kind, text = found.lastgroup, found[found.lastgroup]
        if tokens and tokens[-1][1] == "d" and (kind in ("symbol", "e", "function", "command") or text[0] == "\\"):
            return None  # dx is one token in the grammar
        tokens.append((kind, text))
        at = found.end()
    reader = _Reader(tokens)
    try:
        formula = reader.sum()
    except _OtherError:
        return None
    return formula if reader.next == _END else None


_END = ("end", "")


class _Reader:
    """Reads the tokens once. Its methods follow the rules of `latex2sympy`'s grammar and build the same expressions."""

    def __init__(self, tokens: list[tuple[str, str]]) -> None:
        self._tokens = [*tokens, _END]
        self._at = 0
        self._in_bars = False

    @property
    def next(self) -> tuple[str, str]:
        return self._tokens[self._at]

    def sum(self) -> sympy.Expr:
        total = self._product()
        while self.next[1] in ("+", "-"):
            negative = self._take() == "-"
            term = self._product()
            total = _joined(sympy.Add, total, _negated(term) if negative else term)
        return total

    def _product(self, without_functions: bool = False) -> sympy.Expr:
        product = self._signed(without_functions)
        while self.next[1] in ("/", r"\cdot", r"\times"):
            divided = self._take() == "/"
            factor = self._signed(without_functions)
            product = _quotient(product, factor) if divided else _joined(sympy.Mul, product, factor)
        return product

    def _signed(self, without_functions: bool) -> sympy.Expr:
        if self.next[1] in ("+", "-"):
            negative = self._take() == "-"
            value = self._signed(without_functions)
            return _negated(value) if negative else value
        factors = [self._power()]
        while self._begins_factor(without_functions):
            factors.append(self._power())
        product = factors.pop()
        while factors:
            product = _beside(factors.pop(), product)
        return product

    def _begins_factor(self, without_functions: bool) -> bool:
        kind, text = self.next
        if kind in ("e", "function") or text == "sqrt":
            return not without_functions
        return kind in ("number", "symbol", "command") or text in ("(", "{") or (text == "|" and not self._in_bars)

    def _power(self) -> sympy.Expr:
        kind = self.next[0]
        if kind == "e":
            self._take()
            value = sympy.exp(self._exponent() if self.next[1] == "^" else 1)
        else:
            value = self._value()
            if self.next[1] == "^":
                value = sympy.Pow(value, self._exponent(), evaluate=False)
        if kind == "symbol" and self.next[1] in ("(", "{"):
            self._refuse_call()
        if self.next[1] == "^":
            raise _OtherError
        while self.next[1] == "!":
            self._take()
            value = sympy.factorial(value, evaluate=False)
        return value

    def _exponent(self) -> sympy.Expr:
        self._take()
        if self.next[1] == "{":
            return self._group("{", "}")
        if self.next[0] not in ("number", "symbol"):
            raise _OtherError
        return self._value()

    def _value(self) -> sympy.Expr:
        kind, text = self.next
        if text == "(":
            return self._group("(", ")")
        if text == "{":
            return self._group("{", "}")
        if text == "|" and not self._in_bars:
            self._in_bars = True
            size = sympy.Abs(self._group("|", "|"), evaluate=False)
            self._in_bars = False
            return size
        self._take()
        match kind, text:
            case "number", _:
                return sympy.Integer(text) if text.isdigit() else sympy.Number(text)
            case "symbol", _:
                return _symbol(text)
            case "function", _:
                return self._function(text)
            case _, "frac":
                return _quotient(self._group("{", "}"), self._group("{", "}"))
            case _, "binom":
                return sympy.binomial(self._group("{", "}"), self._group("{", "}"))
            case _, "sqrt":
                power = 1 / self._group("[", "]") if self.next[1] == "[" else sympy.S.Half
                return sympy.Pow(self._group("{", "}"), power, evaluate=False)
        raise _OtherError

    def _function(self, name: str) -> sympy.Expr:
        base = sympy.E if name == "ln" else sympy.Integer(10)
        if name == "log" and self.next[1] == "_":
            self._take()
            base = self._group("{", "}")
        power = self._exponent() if self.next[1] == "^" else None
        value = self._group("(", ")") if self.next[1] == "(" else self._product(without_functions=True)
        if power == -1 and not name.startswith(("arc", "exp", "l")):
            raise _OtherError
        if name in ("log", "ln"):
            found = sympy.log(value, base, evaluate=False)
        else:
            found = _FUNCTIONS[name](value, evaluate=False)
        return sympy.Pow(found, power, evaluate=False) if power else found

    def _group(self, opens: str, closes: str) -> sympy.Expr:
        if self._take() != opens:
            raise _OtherError
        value = self.sum()
        if self._take() != closes:
            raise _OtherError
        return value

    def _refuse_call(self) -> None:
        """Raises unless brackets after a symbol are a product.

        In the grammar f(x) and x(2) are functions, x(y+1) a product.
        """
        depth = 0
        for _, text in self._tokens[self._at :]:
            depth += (text in ("(", "{")) - (text in (")", "}"))
            if depth == 1 and text in ("+", "-"):
                return
            if depth == 0:
                break
        raise _OtherError

    def _take(self) -> str:
        text = self.next[1]
        if self.next != _END:
            self._at += 1
        return text


def _joined(kind: type[sympy.Add | sympy.Mul], left: sympy.Expr, right: sympy.Expr) -> sympy.Expr:
    """A sum or product without nested sums or products."""
    terms = [term for side in (left, right) for term in (side.args if isinstance(side, kind) else (side,))]
    return kind(*terms, evaluate=False)


def _negated(value: sympy.Expr) -> sympy.Expr:
    return -value if value.is_Number else _joined(sympy.Mul, sympy.S.NegativeOne, value)


def _quotient(over: sympy.Expr, under: sympy.Expr) -> sympy.Expr:
    if over.is_Integer and under.is_Integer:
        return sympy.Rational(over, under)
    return sympy.Mul(over, sympy.Pow(under, -1, evaluate=False), evaluate=False)


def _beside(left: sympy.Expr, right: sympy.Expr) -> sympy.Expr:
    """The product of two factors without a sign between them. But 2 before 1/2 is a mixed number."""
    if left.is_Integer and right.is_Rational and right.p > 0:
        return sympy.Rational(left * right.q + (-right.p if left < 0 else right.p), right.q)
    return _joined(sympy.Mul, left, right)


def _symbol(text: str) -> sympy.Expr:
    name, _, index = text.partition("_")
    index = index.strip("{}")
    if not index:
        subscript = ""
    elif len(index) == 1:
        subscript = f"_{index}"
    else:
        subscript = f"_{{{index}}}"
    return get_symbol(name.strip() + subscript, None, False)
