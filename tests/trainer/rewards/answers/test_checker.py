"""Model-labelled judgements: reference, answer, right or wrong, why.

judgements.csv holds them by kind of notation; its last kinds are what an attempt to break the judge found. Half are
wrong answers that look right.
"""

import csv
from pathlib import Path

import pytest

from minrl.core.rollout import Verdict
from minrl.trainer.rewards.answers import Expects, Reference
from minrl.trainer.rewards.answers.forms import make_equivalent_forms, make_near_misses
from minrl.trainer.rewards.answers.pool import CheckerPool

pytest.importorskip("math_verify", reason="needs Math-Verify")

ROWS = list(csv.DictReader(Path(__file__).with_name("judgements.csv").open()))
KINDS = sorted({row["kind"] for row in ROWS})
SYMBOLIC = {  # SymPy simplifies differences of formulas: seconds for each kind
    "as models write",
    "complex number",
    "equation",
    "function and derivative form",
    "general solution with constants",
    "integer",
    "pi and e",
    "polynomial/algebra",
    "several variables",
    "trigonometric/log identity",
}
pytestmark = pytest.mark.usefixtures("checked_here")


@pytest.mark.parametrize("kind", [pytest.param(kind, marks=[pytest.mark.long] * (kind in SYMBOLIC)) for kind in KINDS])
def test_verdicts_match_the_labelled_table(kind: str) -> None:
    rows = [row for row in ROWS if row["kind"] == kind]
    verdicts = CheckerPool().check(
        [(Reference(row["reference"], Expects(row["expects"])), row["answer"]) for row in rows]
    )
    found = ["right" if verdict is Verdict.correct else "wrong" for verdict in verdicts]
    differing = [row for row, verdict in zip(rows, found, strict=True) if verdict != row["verdict"]]
    assert differing == []


def test_the_table_is_large_and_its_wrong_answers_many() -> None:
    assert len(ROWS) >= 400
    assert 3 * sum(row["verdict"] == "wrong" for row in ROWS) >= len(ROWS)
    assert set(KINDS) > SYMBOLIC


@pytest.mark.parametrize("expects", [Expects.number, pytest.param(Expects.expression, marks=pytest.mark.long)])
def test_equivalent_forms_pass_and_near_misses_fail(expects: Expects) -> None:
    texts = dict.fromkeys(row["reference"] for row in ROWS if row["expects"] == expects)
    references = [Reference(text, expects) for text in texts]
    forms = [(reference, form) for reference in references for form in make_equivalent_forms(reference)]
    missed = [(reference, text) for reference in references for text in make_near_misses(reference)]
    assert len(forms) >= 2 * len(references)
    right, wrong = CheckerPool().check(forms), CheckerPool().check(missed)
    assert [pair for pair, verdict in zip(forms, right, strict=True) if verdict is not Verdict.correct] == []
    assert [pair for pair, verdict in zip(missed, wrong, strict=True) if verdict is Verdict.correct] == []


@pytest.mark.parametrize(
    ("reference", "tolerance", "answer", "verdict"),
    [
        ("4.2", "1e-1", "4.3", Verdict.correct),
        ("4.2", "1e-1", "4.31", Verdict.wrong),
        ("4.2", "1e-1", r"\frac{21}{5}", Verdict.correct),
        ("3.1", "0.1", r"\pi", Verdict.correct),
        ("3.0", "0.1", r"\pi", Verdict.wrong),
        ("1.07e16", "2%", "1.06e16", Verdict.correct),
        ("1.07e16", "2%", "1.04e16", Verdict.wrong),
        ("(1.0, 2.0)", "0.1", "(1.05, 1.95)", Verdict.correct),
        ("(1.0, 2.0)", "0.1", "(1.05, 1.5)", Verdict.wrong),
    ],
)
def test_a_sets_own_tolerance_counts(reference: str, tolerance: str, answer: str, verdict: Verdict) -> None:
    assert CheckerPool().check([(Reference(reference, tolerance=tolerance), answer)]) == [verdict]


def test_the_near_miss_of_an_equation_has_another_right_side() -> None:
    assert make_near_misses(Reference("y = 2x + 3", Expects.expression)) == ["y = (2x + 3) + 1"]
