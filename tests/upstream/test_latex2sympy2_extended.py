"""What minrl works around in latex2sympy2_extended, the parser of Math-Verify."""

import pytest

pytestmark = pytest.mark.upstream
parser = pytest.importorskip("latex2sympy2_extended")


def test_gamma() -> None:
    r"""The parser reads \gamma as a function, so that \gamma + 1 becomes 1.

    Workaround: trainer/rewards/answers/latex.py.
    """
    assert {str(symbol) for symbol in parser.latex2sympy(r"\beta+1").free_symbols} == {"beta"}
    assert parser.latex2sympy(r"\gamma+1") == 1


def test_e_with_a_subscript() -> None:
    """The parser reads E as Euler's number and rejects E_1. Workaround: trainer/rewards/answers/latex.py."""
    assert str(parser.latex2sympy("F_{1}")) == "f_1"
    with pytest.raises(Exception, match="expected one of these"):
        parser.latex2sympy("E_{1}")
