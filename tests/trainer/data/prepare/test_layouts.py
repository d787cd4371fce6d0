"""Sets in the layouts that people and packages write, prepared without naming a column; and damage by spreadsheets."""

import json
from pathlib import Path
from typing import Any

import pytest

from minrl.core.errors import ConfigError
from minrl.trainer.data.column_detection import extract_reference
from minrl.trainer.data.prepare.prepare import PrepareRequest, prepare_dataset
from minrl.trainer.data.prepare.published_datasets import NO_CUSTOM_COLUMNS, CustomColumns
from minrl.trainer.data.prepared import read_prepared_dataset

pytest.importorskip("math_verify", reason="needs Math-Verify")
pytestmark = pytest.mark.usefixtures("checked_here")

GSM8K = 'How many hens? Let\'s think step by step and output the final answer after "####".'
DAPO = (
    "Solve the following math problem step by step. The last line of your response should be of the form Answer: "
    "$Answer (without quotes) where $Answer is the answer to the problem.\n\nHow many hens?\n\nRemember to put your "
    'answer on its own line after "Answer:".'
)
TRUTH = {"style": "rule", "ground_truth": "72"}


def user(text: str) -> list[dict[str, str]]:
    return [{"role": "system", "content": "You are helpful."}, {"role": "user", "content": text}]


def prepared(folder: Path, rows: list[dict[str, Any]], **options: Any) -> list[tuple[str, str]]:
    file = folder / "mine.json"
    file.write_text(json.dumps(rows))
    prepare_dataset(PrepareRequest("own", str(file), folder / "out", **options))
    return [(row.prompt, row.answer) for row in read_prepared_dataset(folder / "out")]


@pytest.mark.parametrize(
    ("cell", "answer"),
    [
        (27.0, "27"),
        ("27.0", "27"),  # a column of numbers, as programs write it to a CSV file
        ("0.30000000000000004", "0.3"),
        ("2.50", "2.50"),  # as a person writes it
        (["2", "3"], "2, 3"),
        ('["2", "3"]', "2, 3"),
        ("['2', '3']", "2, 3"),  # as pandas writes a list to a CSV file
        (r"['\\frac{1}{2}']", r"\frac{1}{2}"),
        ("['2', 3", "['2', 3"),
    ],
)
def test_a_cell_has_one_answer_in_every_kind_of_file(cell: object, answer: str) -> None:
    assert extract_reference(cell) == answer


@pytest.mark.parametrize(
    "row",
    [
        {
            "data_source": "openai/gsm8k",
            "prompt": user(GSM8K),
            "ability": "math",
            "reward_model": TRUTH,
            "extra_info": {},
        },
        {"data_source": "math_dapo", "prompt": user(DAPO)[1:], "ability": "MATH", "reward_model": TRUTH},
        {"prompt": json.dumps(user("How many hens?")), "reward_model": str(TRUTH)},
        {"question": "How many hens?", "answer": "40 + 32 = <<40+32=72>>72\n#### 72"},
        {"Problem": "How many hens?", "Solution": r"So it is $\boxed{72}$."},
        {"problem": "How many hens?", "solution": "a long way", "answer": 72},
        {"prompt": "How many hens?", "ground_truth": '["72"]'},
        {"conversation": 1, "QUESTION ": "How many hens?", "Final Answer": 72.0},
    ],
)
def test_question_and_answer_are_found_without_naming_a_column(tmp_path: Path, row: dict[str, Any]) -> None:
    assert prepared(tmp_path, [row]) == [("How many hens?", "72")]


@pytest.mark.parametrize(
    ("row", "says"),
    [
        ({"q": "2+2?", "answer": "4"}, "no column has a usual name for the question; add --question-column NAME"),
        ({"question": "2+2?", "problem": "3+3?", "answer": "4"}, "both question and problem may hold the question"),
        ({"question": "2+2?", "answer": "4", "final_answer": "5"}, "both answer and final_answer may hold the answer"),
        (
            {"prompt": [*user("2+2?"), {"role": "assistant", "content": "It is"}], "answer": "4"},
            "row 1: a last message",
        ),
    ],
)
def test_an_unclear_layout_is_rejected_with_its_first_rows(tmp_path: Path, row: dict[str, Any], says: str) -> None:
    with pytest.raises(ConfigError) as error:
        prepared(tmp_path, [row])
    assert says in str(error.value)
    assert "row 1" in says or "'2+2?'" in str(error.value)
    assert not (tmp_path / "out").exists()


def test_a_published_set_is_read_in_the_layout_of_verl(tmp_path: Path) -> None:
    file = tmp_path / "train.json"
    file.write_text(json.dumps([{"prompt": user(GSM8K), "reward_model": TRUTH}]))
    prepare_dataset(PrepareRequest("gsm8k", str(file), tmp_path / "out"))
    assert [(row.prompt, row.answer) for row in read_prepared_dataset(tmp_path / "out")] == [("How many hens?", "72")]


@pytest.mark.parametrize(
    ("damaged", "cause"),
    [
        ("5-Jan", "a date"),
        ("Feb-50", "a date"),
        ("2025-01-05 00:00:00", "a date"),
        ("1/5/2025", "a date"),
        ("1,5", "a decimal comma: write 1.5"),
        (True, "a truth value"),
        ("#REF!", ""),
        ("unknown", ""),
    ],
)
def test_numbers_corrupted_by_a_spreadsheet_are_reported(tmp_path: Path, damaged: object, cause: str) -> None:
    rows = [{"question": f"{n}?", "answer": damaged if n == 3 else n} for n in range(9)]
    numbers = CustomColumns(expects="number")
    with pytest.raises(ConfigError) as error:
        prepared(tmp_path, rows, own=numbers)
    assert f"{str(damaged)!r} in row 4{f' ({cause}' if cause else ''}" in str(error.value)
    assert len(prepared(tmp_path, rows, own=numbers, allow_loss=0.2)) == 8


def test_columns_may_be_named_in_any_letter_case(tmp_path: Path) -> None:
    own = CustomColumns(("BODY", "ask"), "Reward_Model.Ground_Truth")
    rows = [{"Body": "Two hens.", "Ask": "How many?", "reward_model": {"ground_truth": "2"}}]
    assert prepared(tmp_path, rows, own=own) == [("Two hens. How many?", "2")]
    assert own != NO_CUSTOM_COLUMNS


def test_numbers_with_points_are_left_out_beside_decimal_commas(tmp_path: Path) -> None:
    """They may be thousands."""
    rows = [{"question": f"{n}?", "answer": answer} for n, answer in enumerate(("0,5", "1.250", "3", "4"))]
    assert prepared(tmp_path, rows, own=CustomColumns(expects="number"), allow_loss=0.5) == [("2?", "3"), ("3?", "4")]
