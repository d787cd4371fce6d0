"""Which references are kept: those that are read, and with them every other form of theirs."""

from importlib.metadata import version

import pytest

from minrl.trainer.data.cleaning.reference_checker import ReferenceChecker, read_checker_versions
from minrl.trainer.data.prepared import EXPRESSION, PreparedProblem
from minrl.trainer.rewards.answers.pool import CheckerPool

pytest.importorskip("math_verify", reason="needs Math-Verify")
pytestmark = pytest.mark.usefixtures("checked_here")


def problem(answer: str) -> PreparedProblem:
    return PreparedProblem(f"p{answer}", "What?", answer, "a", "b")


@pytest.fixture
def pool() -> CheckerPool:
    return CheckerPool()


def test_an_unparsable_reference_is_unreadable(pool: CheckerPool) -> None:
    judge = ReferenceChecker(pool, EXPRESSION)
    problems = [problem(answer) for answer in ("5", r"\frac{1}{2}", "???", "???", "5")]
    assert judge.check_readable(problems) == [True, True, False, False, True]
    assert judge.check_readable(problems[::-1]) == [True, False, False, True, True], "as it was said before"


@pytest.mark.usefixtures("checked_here")
def test_a_reference_is_read_only_if_its_other_forms_are(pool: CheckerPool, monkeypatch: pytest.MonkeyPatch) -> None:
    forms = {"0.5": [r"\frac{1}{2}", "1/2"], "7.5": ["8"], r"\frac{1}{3}": ["1/3", "0.3"]}
    monkeypatch.setattr(
        "minrl.trainer.rewards.answers.forms.make_equivalent_forms", lambda reference: forms[reference.text]
    )
    assert ReferenceChecker(pool, EXPRESSION).check_readable([problem(answer) for answer in forms]) == [
        True,
        False,
        False,
    ]


@pytest.mark.usefixtures("checked_here")
def test_a_reference_that_accepts_near_misses_is_unreadable(pool: CheckerPool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        "minrl.trainer.rewards.answers.forms.make_near_misses",
        lambda reference: [{"7.5": "8", "0.5": "1/2"}[reference.text]],
    )
    assert ReferenceChecker(pool, EXPRESSION).check_readable([problem("7.5"), problem("0.5")]) == [True, False]


def test_two_references_are_the_same_if_one_answers_the_other(pool: CheckerPool) -> None:
    pairs = [("0.5", r"\frac{1}{2}"), ("0.5", "0.6"), ("1,080", "1080")]
    assert ReferenceChecker(pool, EXPRESSION).check_same_answers(
        [(problem(one), problem(other)) for one, other in pairs]
    ) == [
        True,
        False,
        True,
    ]


def test_checker_versions_are_listed() -> None:
    assert read_checker_versions()["antlr4-python3-runtime"] == version("antlr4-python3-runtime")


@pytest.mark.long
def test_tests_of_slow_references_are_limited() -> None:
    problems = [problem(text) for text in (r"\lfloor x \rfloor", "x + 1", r"\int_0^1 y \, dy + z", "x + 25")]
    with CheckerPool(1) as fresh:
        assert ReferenceChecker(fresh, EXPRESSION, max_slow=1).check_readable(problems) == [True, True, None, True]
        assert None not in ReferenceChecker(fresh, EXPRESSION, max_slow=None).check_readable(problems)


def test_rare_references_are_read_in_any_order(pool: CheckerPool) -> None:
    problems = [problem(text) for text in ("y^2", "x + 1", r"x^2 + 3x \quad (x \neq 3)", "x + 25")]
    assert ReferenceChecker(pool, EXPRESSION, max_shapes=1).check_readable(problems) == [None, True, False, True]
    assert ReferenceChecker(pool, EXPRESSION, max_shapes=1).check_readable(problems[::-1]) == [True, False, True, None]
    assert ReferenceChecker(pool, EXPRESSION, max_shapes=None).check_readable(problems) == [True, True, False, True]
