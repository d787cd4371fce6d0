"""The quick reader of formulas gives what latex2sympy gives, or nothing."""

import csv
import random
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

pytest.importorskip("math_verify", reason="needs Math-Verify")

from latex2sympy2_extended import latex2sympy
from latex2sympy2_extended.latex2sympy2 import ConversionConfig

from minrl.trainer.rewards.answers.common_latex import parse_formula
from minrl.trainer.rewards.answers.notation import normalize_latex

CONFIG = ConversionConfig(lowercase_symbols=False)
ATOMS = ["2", "17", "0", "1.5", "x", "y", "n", r"\pi ", r"\theta ", "e", "i", "x_{1}", "T", "d"]
READ = [
    r"\frac{3}{4}",
    r"2\frac{1}{2}",
    r"-x^{2}+3x-1",
    r"2 a b",
    r"e^{-2t}",
    r"\sqrt[3]{x+1}",
    r"\sin^{2}(x) \cos x",
    r"\ln 2 \cdot 3",
    r"\log _{2}(8)",
    r"|x-1|",
    r"x(y+1)",
    r"\binom{5}{2}!",
]
LEFT = ["x(2)", "f(x)", "dx", "x=2", "(1,2)", "I^{2}", "x^{T}", "1 2", "{x}", r"\int x", "gcd", "x_", "2+", "(x"]


def shape(formula: Any) -> object:
    """All of an expression, with the order of its terms, which == leaves out."""
    return type(formula).__name__, [shape(part) for part in formula.args] or str(formula)


@pytest.mark.parametrize("latex", READ)
def test_common_formulas_are_read_as_latex2sympy_reads_them(latex: str) -> None:
    found = parse_formula(latex)
    assert found is not None
    assert shape(found) == shape(latex2sympy(latex, normalization_config=None, conversion_config=CONFIG))


@pytest.mark.parametrize("latex", LEFT)
def test_others_are_left_to_latex2sympy(latex: str) -> None:
    assert parse_formula(latex) is None


def made_up(rng: random.Random, depth: int) -> str:
    if depth == 0 or rng.random() < 0.2:
        return rng.choice(ATOMS)

    def part() -> str:
        return made_up(rng, depth - 1)

    forms: list[Callable[[], str]] = [
        lambda: part() + rng.choice(["+", " - ", "/", r" \cdot ", "", " "]) + part(),
        lambda: rng.choice([r"({})", r"\sqrt{{{}}}", "-{}", r"|{}|", "{}!", r"\ln {}", r"\sin ({})"]).format(part()),
        lambda: rng.choice([r"\frac{{{}}}{{{}}}", "{}^{{{}}}", r"\log_{{{}}} {}"]).format(part(), part()),
    ]
    return rng.choice(forms)()


@pytest.mark.release
@pytest.mark.long
def test_the_fast_parser_never_disagrees_with_latex2sympy() -> None:
    rng = random.Random(0)
    rows = csv.DictReader(Path(__file__).with_name("judgements.csv").open())
    formulas = [*(normalize_latex(row["answer"]) for row in rows), *(made_up(rng, 3) for _ in range(250))]
    seen = 0
    for latex in dict.fromkeys(formulas):
        if (found := _read(latex)) is not None:
            assert shape(found) == shape(latex2sympy(latex, normalization_config=None, conversion_config=CONFIG)), latex
            seen += 1
    assert seen > 500


def _read(latex: str) -> object:
    """None also where SymPy itself raises, as it then does for latex2sympy."""
    try:
        return parse_formula(latex)
    except TypeError, ValueError, ZeroDivisionError:
        return None
