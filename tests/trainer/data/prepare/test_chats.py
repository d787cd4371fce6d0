"""System messages and earlier turns of a dataset reach the problems, from raw files and from prepared sets."""

import json
from pathlib import Path
from typing import Any

import pyarrow.parquet as pq
import pytest

from minrl.core.errors import ConfigError
from minrl.core.rollout import Problem
from minrl.trainer.data.column_detection import parse_chat_prompt
from minrl.trainer.data.overlap import find_leaked_problems
from minrl.trainer.data.prepare.prepare import PrepareRequest, prepare_dataset
from minrl.trainer.tasks.math import MathTask

pytest.importorskip("math_verify", reason="needs Math-Verify")
pytestmark = pytest.mark.usefixtures("checked_here")


def chat(*turns: tuple[str, Any]) -> list[dict[str, Any]]:
    return [{"role": role, "content": content} for role, content in turns]


ASKED = ("user", "1+1?")
EARLIER = (("user", "Add 5 from now on."), ("assistant", "Yes."))
ROWS = [
    {"prompt": chat(ASKED), "answer": "2"},
    {"prompt": chat(("system", "Double it."), ASKED), "answer": "4"},
    {"prompt": chat(("system", "Triple it."), ASKED), "answer": "6"},
    {"prompt": chat(*EARLIER, ASKED), "answer": "7"},
]


def written(path: Path, rows: list[dict[str, Any]]) -> str:
    path.write_text("".join(json.dumps(row) + "\n" for row in rows))
    return str(path)


def problems(train: str, **params: Any) -> list[Problem]:
    task = MathTask(train, instruction="", **params)
    assert find_leaked_problems(task.train(), task.heldout()) == []
    return sorted([*task.train(), *task.heldout()], key=lambda problem: problem.answer)


@pytest.mark.parametrize(
    "value",
    [
        chat(("system", "S"), *EARLIER, ASKED),
        str(chat(("developer", "S"), *EARLIER, ASKED)),
        chat(("system", "S"), *EARLIER, ("user", [{"type": "text", "text": "1+"}, {"type": "text", "text": "1?"}])),
        [
            {"from": role, "value": text}
            for role, text in (("system", "S"), ("human", EARLIER[0][1]), ("gpt", "Yes."), ("human", "1+1?"))
        ],
    ],
)
def test_every_layout_gives_the_same_chat(value: object) -> None:
    assert parse_chat_prompt(value) == parse_chat_prompt(value, "S") == ("S", EARLIER, "1+1?")
    with pytest.raises(TypeError, match="two different system messages"):
        parse_chat_prompt(value, "another")


@pytest.mark.parametrize(
    ("value", "why"),
    [
        (chat(ASKED, ("assistant", "It is")), "a last message of the assistant"),
        (chat(("user", [{"type": "image", "image": "a.png"}])), "'image'"),
        (chat(("narrator", "Once"), ASKED), "'narrator'"),
        (chat(("system", "S")), "user's question"),
    ],
)
def test_an_invalid_prompt_is_reported(value: object, why: str) -> None:
    with pytest.raises(TypeError, match=why):
        parse_chat_prompt(value)


@pytest.mark.parametrize("is_prepared", [False, True])
def test_rows_that_differ_only_before_the_question_stay_apart(tmp_path: Path, is_prepared: bool) -> None:
    train = written(tmp_path / "rows.jsonl", [*ROWS, ROWS[1]])
    if is_prepared:
        prepare_dataset(PrepareRequest("own", train, tmp_path / "set"))
        train = str(tmp_path / "set")
    assert [{"prompt": each.messages, "answer": each.answer} for each in problems(train)] == ROWS
    with pytest.raises(ConfigError, match="differ only in their system message"):
        problems(train, system="Be brief.")
    with pytest.raises(ConfigError, match="earlier turns"):
        problems(train, chat=False)


def test_a_system_column_and_the_settings(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    train = written(tmp_path / "rows.jsonl", [{"system": "S", "question": f"{n}+0?", "answer": n} for n in (1, 2)])
    assert (
        [each.system for each in problems(train)] == [each.system for each in problems(train, system="S")] == ["S"] * 2
    )
    assert problems(train, chat=False)[0].asked == (None, (), "S\n\n1+0?")
    assert not caplog.records
    assert problems(train, system="Mine")[0].system == "Mine"
    assert "2 rows" in caplog.text


def test_a_dataset_without_chats_has_no_chat_columns(tmp_path: Path) -> None:
    prepare_dataset(PrepareRequest("own", written(tmp_path / "rows.jsonl", ROWS[:1]), tmp_path / "set"))
    columns = pq.read_schema(tmp_path / "set" / "problems.parquet").names
    assert columns == ["id", "prompt", "answer", "source", "difficulty", "tolerance"]


def test_another_system_message_does_not_hide_a_held_out_question(tmp_path: Path) -> None:
    train = written(tmp_path / "rows.jsonl", ROWS)
    held = written(tmp_path / "held.jsonl", [{"prompt": chat(("system", "Be kind."), ASKED), "answer": "2"}])
    task = MathTask(train, {"held": held})
    assert "2" not in [problem.answer for problem in task.train()]
    assert "question of held: 1 row" in task.data_notes()[-1]
