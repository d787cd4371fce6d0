import json
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from minrl.core.errors import ConfigError
from minrl.trainer.data.prepared import (
    MANIFEST_FILE,
    PROBLEMS_FILE,
    REQUIRED_COLUMNS,
    PreparedProblem,
    read_answer_type,
    read_prepared_dataset,
    write_prepared_dataset,
)

PROBLEM = PreparedProblem("1", "What is $1+1$?", "2", "algebra", "3")
ROW: dict[str, Any] = {name: getattr(PROBLEM, name) for name in REQUIRED_COLUMNS}


def parquet(folder: Path, *rows: dict[str, Any]) -> Path:
    pq.write_table(pa.Table.from_pylist(list(rows)), folder / "rows.parquet")
    return folder / "rows.parquet"


def test_a_prepared_dataset_round_trips(tmp_path: Path) -> None:
    write_prepared_dataset(tmp_path / "set", [PROBLEM], {"set": "math"})
    assert read_prepared_dataset(tmp_path / "set") == [PROBLEM]
    manifest = json.loads((tmp_path / "set" / MANIFEST_FILE).read_text())
    assert manifest["set"] == "math"
    assert manifest["problems"] == 1


def test_a_custom_file_needs_only_the_required_columns(tmp_path: Path) -> None:
    file = parquet(tmp_path, {**ROW, "difficulty": None, "more": 1})
    assert read_prepared_dataset(file) == [PreparedProblem("1", "What is $1+1$?", "2", "algebra", "unknown")]


def test_a_tolerance_is_read_where_there_is_the_column(tmp_path: Path) -> None:
    file = parquet(tmp_path, {**ROW, "tolerance": "1e-1"}, {**ROW, "tolerance": None})
    assert [row.tolerance for row in read_prepared_dataset(file)] == ["1e-1", ""]
    write_prepared_dataset(tmp_path / "set", [PreparedProblem("1", "?", "2", "a", "3", "0.5")], {})
    assert [row.tolerance for row in read_prepared_dataset(tmp_path / "set")] == ["0.5"]
    for value in ("a little", "0", "-1", "nan"):
        with pytest.raises(ConfigError, match=f"row 0: '{value}' is no tolerance"):
            read_prepared_dataset(parquet(tmp_path, {**ROW, "tolerance": value}))
    with pytest.raises(ConfigError, match="column tolerance holds double, not text"):
        read_prepared_dataset(parquet(tmp_path, {**ROW, "tolerance": 0.5}))


def test_a_dataset_records_its_answer_type(tmp_path: Path) -> None:
    write_prepared_dataset(tmp_path / "sums", [PROBLEM], {"expects": "number"})
    write_prepared_dataset(tmp_path / "older", [PROBLEM], {})
    assert read_answer_type(tmp_path / "sums") == "number"
    assert read_answer_type(tmp_path / "sums" / PROBLEMS_FILE) == "number"
    assert read_answer_type(tmp_path / "older") == "expression"
    assert read_answer_type(parquet(tmp_path, ROW)) == "expression"
    hashes = [json.loads((tmp_path / name / MANIFEST_FILE).read_text())["sha256"] for name in ("sums", "older")]
    assert hashes[0] != hashes[1], "a trial is known by this hash, and verdicts differ"


@pytest.mark.parametrize(("word", "says"), [("words", "is unknown: write number or"), ("expression", "says number")])
def test_a_manifest_with_another_answer_type_is_rejected(tmp_path: Path, word: str, says: str) -> None:
    write_prepared_dataset(tmp_path, [PROBLEM], {"expects": "number"})
    manifest = json.loads((tmp_path / MANIFEST_FILE).read_text())
    (tmp_path / MANIFEST_FILE).write_text(json.dumps({**manifest, "expects": word}))
    with pytest.raises(ConfigError, match=says):
        read_answer_type(tmp_path)


def test_a_damaged_file_without_a_manifest_is_reported(tmp_path: Path) -> None:
    file = parquet(tmp_path, *({**ROW, "prompt": f"What is {n}?"} for n in range(200)))
    whole, told = file.read_bytes(), []
    for position in range(4, len(whole), 37):
        file.write_bytes(whole[:position] + bytes([whole[position] ^ 0xFF]) + whole[position + 1 :])
        try:
            read_prepared_dataset(file)
        except ConfigError as error:
            told.append(str(error))
    assert len(told) > 10
    assert all("rows.parquet" in line and "\n" not in line for line in told)


def test_a_file_that_does_not_match_its_manifest_is_rejected(tmp_path: Path) -> None:
    write_prepared_dataset(tmp_path / "set", [PROBLEM], {})
    parquet(tmp_path, ROW, ROW).rename(tmp_path / "set" / PROBLEMS_FILE)
    with pytest.raises(ConfigError, match=r"is not the file that its manifest\.json describes"):
        read_prepared_dataset(tmp_path / "set")


@pytest.mark.parametrize(
    ("rows", "says"),
    [
        ([{key: value for key, value in ROW.items() if key != "answer"}], "has no column answer; it needs id, prompt,"),
        ([{**ROW, "answer": 2}], "column answer holds int64, not text"),
        ([{**ROW, "prompt": ["What?"]}], "column prompt holds list<"),
        ([ROW, {**ROW, "answer": None}], "row 1: id, prompt and answer must not be empty"),
        ([ROW, {**ROW, "prompt": ""}], "row 1: id, prompt and answer must not be empty"),
    ],
)
def test_a_table_of_another_shape_is_rejected(tmp_path: Path, rows: list[dict[str, Any]], says: str) -> None:
    with pytest.raises(ConfigError) as error:
        read_prepared_dataset(parquet(tmp_path, *rows))
    assert says in str(error.value)


def test_a_path_without_a_dataset_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "text.parquet").write_text("no parquet")
    pq.write_table(
        pa.schema([(name, pa.string()) for name in REQUIRED_COLUMNS]).empty_table(), tmp_path / "empty.parquet"
    )
    for name, says in (
        ("nowhere", "there is no "),
        ("", f"holds no {PROBLEMS_FILE}"),
        ("text.parquet", "is no Parquet file"),
        ("empty.parquet", "has no rows"),
    ):
        with pytest.raises(ConfigError) as error:
            read_prepared_dataset(tmp_path / name)
        assert says in str(error.value)
        assert "minrl data prepare" in str(error.value)


@pytest.mark.parametrize("content", ["{", "[]", '{"set": "math"}'])
def test_a_broken_manifest_is_rejected(tmp_path: Path, content: str) -> None:
    write_prepared_dataset(tmp_path, [PROBLEM], {})
    (tmp_path / MANIFEST_FILE).write_text(content)
    with pytest.raises(ConfigError, match=r"`minrl data prepare` once more"):
        read_prepared_dataset(tmp_path)
