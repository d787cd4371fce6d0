"""Model-labelled responses: where the answer stands in them, and whether it is right."""

import csv
from pathlib import Path

import pytest

from minrl.core.rollout import Verdict
from minrl.trainer.rewards.answers import Expects, ExtractionRule, Reference
from minrl.trainer.rewards.answers.extraction import extract_answer
from minrl.trainer.rewards.answers.pool import CheckerPool

pytest.importorskip("math_verify", reason="needs Math-Verify")
pytestmark = pytest.mark.usefixtures("checked_here")

ROWS = list(csv.DictReader(Path(__file__).with_name("responses.csv").open()))


@pytest.mark.parametrize("kind", sorted({row["kind"] for row in ROWS}))
def test_responses_are_graded_right(kind: str) -> None:
    rows = [row for row in ROWS if row["kind"] == kind]
    answers = [extract_answer(row["response"], ExtractionRule(row["take"])) or "" for row in rows]
    references = [Reference(row["reference"], Expects(row["expects"])) for row in rows]
    verdicts = CheckerPool().check(list(zip(references, answers, strict=True)))
    found = ["right" if verdict is Verdict.correct else "wrong" for verdict in verdicts]
    assert [row for row, verdict in zip(rows, found, strict=True) if verdict != row["verdict"]] == []
