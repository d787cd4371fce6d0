"""Small files in the forms that programs write, each with the problems that it holds or the words of its message."""

import gzip
import json
from pathlib import Path

import pytest

from minrl.core.errors import ConfigError
from minrl.trainer.data.prepare.prepare import PrepareRequest, prepare_dataset
from minrl.trainer.data.prepared import read_prepared_dataset

pytest.importorskip("math_verify", reason="needs Math-Verify")
pytestmark = pytest.mark.usefixtures("checked_here")

TWO = [("What is 2+1?", "3"), ("What is 2+2?", "4")]
OBJECTS = [{"question": question, "answer": answer} for question, answer in TWO]
LINES = "".join(json.dumps(row) + "\n" for row in OBJECTS)

READ = {
    "an array": ("a.json", json.dumps(OBJECTS), TWO),
    "an array below a name": ("a.json", json.dumps({"version": "1.0", "data": OBJECTS}), TWO),
    "lines with blank ones between": ("a.jsonl", LINES.replace("\n", "\n\n"), TWO),
    "lines with a byte-order mark": ("a.jsonl", b"\xef\xbb\xbf" + LINES.encode(), TWO),
    "lines from Windows": ("a.jsonl", LINES.replace("\n", "\r\n"), TWO),
    "compressed lines": ("a.jsonl.gz", gzip.compress(LINES.encode()), TWO),
    "whole numbers": ("a.jsonl", LINES.replace('"3"', "3").replace('"4"', "4"), TWO),
    "numbers that pandas made floats": ("a.jsonl", LINES.replace('"3"', "3.0").replace('"4"', "4.0"), TWO),
    "answers in lists": ("a.jsonl", LINES.replace('"3"', '["3"]').replace('"4"', '["4"]'), TWO),
    "capital names": ("a.csv", "Question,Answer\nWhat is 2+1?,3\nWhat is 2+2?,4\n", TWO),
    "names with blanks": ("a.csv", "question , answer\nWhat is 2+1?, 3\nWhat is 2+2?, 4\n", TWO),
    "an index column of pandas": ("a.csv", ",question,answer\n0,What is 2+1?,3\n1,What is 2+2?,4\n", TWO),
    "empty columns and rows at the end": ("a.csv", "question,answer,,\nWhat is 2+1?,3,,\nWhat is 2+2?,4,,\n,,,\n", TWO),
    "semicolons and an accent": (
        "a.csv",
        "question;answer\nCombien coûte le café?;3\n",
        [("Combien coûte le café?", "3")],
    ),
    "tabs": ("a.tsv", "question\tanswer\nWhat is 2+1?\t3\nWhat is 2+2?\t4\n", TWO),
    "a line break in quotes": ("a.csv", 'question,answer\n"What is\n2+1?",3\n', [("What is\n2+1?", "3")]),
    "thousands in quotes": ("a.csv", 'question,answer\nHow many?,"1,250"\n', [("How many?", "1,250")]),
    "a solution of GSM8K": (
        "a.jsonl",
        json.dumps({"question": "How many?", "answer": "It is 2*540=<<2*540=1080>>1080.\n#### 1,080"}),
        [("How many?", "1,080")],
    ),
    "messages": (
        "a.jsonl",
        json.dumps({"messages": [{"role": "user", "content": "What is 2+1?"}], "answer": "3"}),
        TWO[:1],
    ),
}
REPORTED = {
    "nothing": ("a.jsonl", "", "empty|no rows|no problem"),
    "a header alone": ("a.csv", "question,answer\n", "no problem|no rows|empty"),
    "a file that was cut off": ("a.jsonl", LINES[:-12], "line 2|row 2"),
    "no header": ("a.csv", "What is 2+1?,3\nWhat is 2+2?,4\n", "no header"),
    "two answers": ("a.csv", "question,answer,final_answer\nWhat is 2+1?,so 3,3\n", "--answer-column"),
    "answers that are all empty": ("a.csv", "question,answer\nWhat is 2+1?,\nWhat is 2+2?,\n", "without an answer"),
}


@pytest.mark.parametrize("case", READ)
def test_a_file_as_programs_write_it_is_read(case: str, tmp_path: Path) -> None:
    name, content, wanted = READ[case]
    (tmp_path / name).write_bytes(content if isinstance(content, bytes) else content.encode())
    prepare_dataset(PrepareRequest("own", str(tmp_path / name), tmp_path / "out"))
    assert [(row.prompt, row.answer) for row in read_prepared_dataset(tmp_path / "out")] == wanted


@pytest.mark.parametrize("case", REPORTED)
def test_a_file_without_problems_is_reported(case: str, tmp_path: Path) -> None:
    name, content, message = REPORTED[case]
    (tmp_path / name).write_text(content)
    with pytest.raises(ConfigError, match=message):
        prepare_dataset(PrepareRequest("own", str(tmp_path / name), tmp_path / "out"))
    assert not (tmp_path / "out").exists()


def test_a_column_that_only_a_later_file_has_is_read(tmp_path: Path) -> None:
    (tmp_path / "parts").mkdir()
    (tmp_path / "parts/a.jsonl").write_text(json.dumps(OBJECTS[0]))
    (tmp_path / "parts/b.jsonl").write_text(json.dumps(OBJECTS[1] | {"system": "Be brief."}))
    prepare_dataset(PrepareRequest("own", str(tmp_path / "parts"), tmp_path / "out"))
    assert [row.system for row in read_prepared_dataset(tmp_path / "out")] == [None, "Be brief."]
