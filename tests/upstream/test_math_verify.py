"""What minrl works around in Math-Verify."""

import pytest

pytestmark = pytest.mark.upstream
math_verify = pytest.importorskip("math_verify")


def is_right(reference: str, answer: str) -> bool:
    parsed = (math_verify.parse(f"\\boxed{{{text}}}") for text in (reference, answer))
    return bool(math_verify.verify(*parsed))


def test_e_notation() -> None:
    """Math-Verify reads 3e6 as 3 times e times 6, not as three million.

    Workaround: trainer/rewards/answers/notation.py.
    """
    assert is_right("3e6", "18e")
    assert not is_right("3e6", r"3 \times 10^6")
    assert not is_right("3e6", "3000000")
