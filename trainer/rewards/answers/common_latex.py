r"""A fast parser for the formulas of most answers: numbers, letters, + - * / ^, ``\frac``, ``\sqrt``, ``\sin``.

`latex2sympy` takes milliseconds per formula, mostly to choose among its grammar rules. `parse_formula` follows the same
steps and returns the same expression. For a formula with anything else in it, it returns None.

Imported only by the process that compares answers, because SymPy takes a second to load.
"""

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
_UNSUPPORTED = re.compile(r"(?<![a-zA-Z\\])(?:[a-zA-Z]{3}|tr(?![a-z]))|I|\^\s*\{?\s*T|^[\s(]*\{|\d\s+[\d.]|\.\d+\.")


class _OtherError(Exception):
    """The formula needs `latex2sympy`."""


def parse_formula(latex: str) -> sympy.Expr | None:
    """The expression, or None if only `latex2sympy` can read the formula."""
    if _UNSUPPORTED.search(latex):
        return None
    tokens, position = list[tuple[str, str]](), 0
    latex = latex.rstrip()
    while position < len(latex):
        match = _TOKEN.match(latex, position)
        if match is None or match.lastgroup is None:
            return None
        kind, text = match.lastgroup, match[match.lastgroup]
        if tokens and tokens[-1][1] == "d" and (kind in ("symbol", "e", "function", "command") or text[0] == "\\"):
            return None  # dx is one token in the grammar
        tokens.append((kind, text))
        position = match.end()
    parser = _FormulaParser(tokens)
    try:
        formula = parser.parse_sum()
    except _OtherError:
        return None
    return formula if parser.next == _END else None


_END = ("end", "")


class _FormulaParser:
    """Reads the tokens once. Its methods follow the rules of `latex2sympy`'s grammar and build the same expressions."""

    def __init__(self, tokens: list[tuple[str, str]]) -> None:
        self._tokens = [*tokens, _END]
        self._position = 0
        self._in_bars = False

    @property
    def next(self) -> tuple[str, str]:
        return self._tokens[self._position]

    def parse_sum(self) -> sympy.Expr:
        total = self._parse_product()
        while self.next[1] in ("+", "-"):
            negative = self._consume_token() == "-"
            term = self._parse_product()
            total = _combine_flat(sympy.Add, total, _negate(term) if negative else term)
        return total

    def _parse_product(self, without_functions: bool = False) -> sympy.Expr:
        product = self._parse_signed(without_functions)
        while self.next[1] in ("/", r"\cdot", r"\times"):
            divided = self._consume_token() == "/"
            factor = self._parse_signed(without_functions)
            product = _divide(product, factor) if divided else _combine_flat(sympy.Mul, product, factor)
        return product

    def _parse_signed(self, without_functions: bool) -> sympy.Expr:
        if self.next[1] in ("+", "-"):
            negative = self._consume_token() == "-"
            value = self._parse_signed(without_functions)
            return _negate(value) if negative else value
        factors = [self._parse_power()]
        while self._begins_factor(without_functions):
            factors.append(self._parse_power())
        product = factors.pop()
        while factors:
            product = _multiply_implicitly(factors.pop(), product)
        return product

    def _begins_factor(self, without_functions: bool) -> bool:
        kind, text = self.next
        if kind in ("e", "function") or text == "sqrt":
            return not without_functions
        return kind in ("number", "symbol", "command") or text in ("(", "{") or (text == "|" and not self._in_bars)

    def _parse_power(self) -> sympy.Expr:
        kind = self.next[0]
        if kind == "e":
            self._consume_token()
            value = sympy.exp(self._parse_exponent() if self.next[1] == "^" else 1)
        else:
            value = self._parse_atom()
            if self.next[1] == "^":
                value = sympy.Pow(value, self._parse_exponent(), evaluate=False)
        if kind == "symbol" and self.next[1] in ("(", "{"):
            self._reject_function_call()
        if self.next[1] == "^":
            raise _OtherError
        while self.next[1] == "!":
            self._consume_token()
            value = sympy.factorial(value, evaluate=False)
        return value

    def _parse_exponent(self) -> sympy.Expr:
        self._consume_token()
        if self.next[1] == "{":
            return self._parse_group("{", "}")
        if self.next[0] not in ("number", "symbol"):
            raise _OtherError
        return self._parse_atom()

    def _parse_atom(self) -> sympy.Expr:
        kind, text = self.next
        if text == "(":
            return self._parse_group("(", ")")
        if text == "{":
            return self._parse_group("{", "}")
        if text == "|" and not self._in_bars:
            self._in_bars = True
            size = sympy.Abs(self._parse_group("|", "|"), evaluate=False)
            self._in_bars = False
            return size
        self._consume_token()
        match kind, text:
            case "number", _:
                return sympy.Integer(text) if text.isdigit() else sympy.Number(text)
            case "symbol", _:
                return _make_symbol(text)
            case "function", _:
                return self._parse_function(text)
            case _, "frac":
                return _divide(self._parse_group("{", "}"), self._parse_group("{", "}"))
            case _, "binom":
                return sympy.binomial(self._parse_group("{", "}"), self._parse_group("{", "}"))
            case _, "sqrt":
                power = 1 / self._parse_group("[", "]") if self.next[1] == "[" else sympy.S.Half
                return sympy.Pow(self._parse_group("{", "}"), power, evaluate=False)
        raise _OtherError

    def _parse_function(self, name: str) -> sympy.Expr:
        base = sympy.E if name == "ln" else sympy.Integer(10)
        if name == "log" and self.next[1] == "_":
            self._consume_token()
            base = self._parse_group("{", "}")
        power = self._parse_exponent() if self.next[1] == "^" else None
        value = self._parse_group("(", ")") if self.next[1] == "(" else self._parse_product(without_functions=True)
        if power == -1 and not name.startswith(("arc", "exp", "l")):
            raise _OtherError
        if name in ("log", "ln"):
            result = sympy.log(value, base, evaluate=False)
        else:
            result = _FUNCTIONS[name](value, evaluate=False)
        return sympy.Pow(result, power, evaluate=False) if power else result

    def _parse_group(self, opening: str, closing: str) -> sympy.Expr:
        if self._consume_token() != opening:
            raise _OtherError
        value = self.parse_sum()
        if self._consume_token() != closing:
            raise _OtherError
        return value

    def _reject_function_call(self) -> None:
        """Raises unless brackets after a symbol are a product.

        In the grammar f(x) and x(2) are functions, x(y+1) a product.
        """
        depth = 0
        for _, text in self._tokens[self._position :]:
            depth += (text in ("(", "{")) - (text in (")", "}"))
            if depth == 1 and text in ("+", "-"):
                return
            if depth == 0:
                break
        raise _OtherError

    def _consume_token(self) -> str:
        text = self.next[1]
        if self.next != _END:
            self._position += 1
        return text


def _combine_flat(kind: type[sympy.Add | sympy.Mul], left: sympy.Expr, right: sympy.Expr) -> sympy.Expr:
    """A sum or product without nested sums or products."""
    terms = [term for side in (left, right) for term in (side.args if isinstance(side, kind) else (side,))]
    return kind(*terms, evaluate=False)


def _negate(value: sympy.Expr) -> sympy.Expr:
    return -value if value.is_Number else _combine_flat(sympy.Mul, sympy.S.NegativeOne, value)


def _divide(numerator: sympy.Expr, denominator: sympy.Expr) -> sympy.Expr:
    if numerator.is_Integer and denominator.is_Integer:
        return sympy.Rational(numerator, denominator)
    return sympy.Mul(numerator, sympy.Pow(denominator, -1, evaluate=False), evaluate=False)


def _multiply_implicitly(left: sympy.Expr, right: sympy.Expr) -> sympy.Expr:
    """The product of two factors without a sign between them. But 2 before 1/2 is a mixed number."""
    if left.is_Integer and right.is_Rational and right.p > 0:
        return sympy.Rational(left * right.q + (-right.p if left < 0 else right.p), right.q)
    return _combine_flat(sympy.Mul, left, right)


def _make_symbol(text: str) -> sympy.Expr:
    name, _, index = text.partition("_")
    index = index.strip("{}")
    if not index:
        subscript = ""
    elif len(index) == 1:
        subscript = f"_{index}"
    else:
        subscript = f"_{{{index}}}"
    return get_symbol(name.strip() + subscript, None, False)
