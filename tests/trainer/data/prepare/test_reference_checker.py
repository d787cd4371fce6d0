"""Which references are kept: those that are read, and with them every other form of theirs."""

from __future__ import annotations

from importlib.metadata import version

import pytest

from minrl.trainer.data.cleaning.reference_checker import Judge, versions
from minrl.trainer.data.prepared import EXPRESSION, PreparedProblem
from minrl.trainer.rewards.answers.pool import CheckerPool

pytest.importorskip("math_verify", reason="needs Math-Verify")
pytestmark = pytest.mark.usefixtures("checked_here")


def problem(answer: str) -> PreparedProblem:
    return PreparedProblem(f"p{answer}", "What?", answer, "a", "b")


@pytest.fixture
def pool() -> CheckerPool:
    return CheckerPool()


def test_a_reference_that_no_parser_reads_is_none(pool: CheckerPool) -> None:
    judge = Judge(pool, EXPRESSION)
    problems = [problem(answer) for answer in ("5", r"\frac{1}{2}", "???", "???", "5")]
    assert judge.check_readable(problems) == [True, True, False, False, True]
    assert judge.check_readable(problems[::-1]) == [True, False, False, True, True], "as it was said before"


@pytest.mark.usefixtures("checked_here")
def test_a_reference_is_read_only_if_its_other_forms_are(pool: CheckerPool, monkeypatch: pytest.MonkeyPatch) -> None:
    forms = {"0.5": [r"\frac{1}{2}", "1/2"], "7.5": ["8"], r"\frac{1}{3}": ["1/3", "0.3"]}
    monkeypatch.setattr("minrl.trainer.rewards.answers.forms.other_forms", lambda reference: forms[reference.text])
    assert Judge(pool, EXPRESSION).check_readable([problem(answer) for answer in forms]) == [True, False, False]


@pytest.mark.usefixtures("checked_here")
def test_a_reference_that_what_is_close_to_it_answers_is_none(
    pool: CheckerPool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        "minrl.trainer.rewards.answers.forms.near_misses",
        lambda reference: [{"7.5": "8", "0.5": "1/2"}[reference.text]],
    )
    assert Judge(pool, EXPRESSION).check_readable([problem("7.5"), problem("0.5")]) == [True, False]


def test_two_references_are_the_same_if_one_answers_the_other(pool: CheckerPool) -> None:
    pairs = [("0.5", r"\frac{1}{2}"), ("0.5", "0.6"), ("1,080", "1080")]
    assert Judge(pool, EXPRESSION).check_same_answers([(problem(one), problem(other)) for one, other in pairs]) == [
        True,
        False,
        True,
    ]


def test_what_judges_is_named_with_its_versions() -> None:
    assert versions()["antlr4-python3-runtime"] == version("antlr4-python3-runtime")


@pytest.mark.long
def test_only_so_many_slow_references_are_tested() -> None:
    problems = [problem(text) for text in (r"\lfloor x \rfloor", "x + 1", r"\int_0^1 y \, dy + z", "x + 25")]
    with CheckerPool(1) as fresh:
        assert Judge(fresh, EXPRESSION, max_slow=1).check_readable(problems) == [True, True, None, True]
        assert None not in Judge(fresh, EXPRESSION, max_slow=None).check_readable(problems)


def test_rare_references_are_read_in_any_order(pool: CheckerPool) -> None:
    problems = [problem(text) for text in ("y^2", "x + 1", r"x^2 + 3x \quad (x \neq 3)", "x + 25")]
    assert Judge(pool, EXPRESSION, max_shapes=1).check_readable(problems) == [None, True, False, True]
    assert Judge(pool, EXPRESSION, max_shapes=1).check_readable(problems[::-1]) == [True, False, True, None]
    assert Judge(pool, EXPRESSION, max_shapes=None).check_readable(problems) == [True, True, False, True]
