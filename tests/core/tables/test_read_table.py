"""One table in the forms that people, editors, spreadsheets and packages save it: always the same rows."""

from __future__ import annotations

import io
import json
from collections.abc import Callable
from pathlib import Path

import pandas as pd
import pyarrow as pa
import pyarrow.feather as feather
import pyarrow.parquet as pq
import pytest

from minrl.core.errors import ConfigError
from minrl.core.tables import read_table

ROWS = [
    {"question": "What is 1,5 + 1;5?", "answer": "3", "level": "007"},
    {"question": "Café: how many\nlines?", "answer": "1-5", "level": "NA"},
    {"question": 'He said "two".', "answer": "2", "level": "a\tb"},
]
FRAME = pd.DataFrame(ROWS)


def lines(rows: list[dict[str, str]]) -> str:
    return "".join(json.dumps(row, ensure_ascii=False) + "\n" for row in rows)


def csv(**options: object) -> str:
    return str(FRAME.to_csv(index=False, **options))  # type: ignore[call-overload]


def buffer(write: Callable[[io.BytesIO], object]) -> bytes:
    """What a package writes into a file."""
    file = io.BytesIO()
    write(file)
    return file.getvalue()


def stream() -> bytes:
    """As `datasets` saves its files."""
    sink, table = io.BytesIO(), pa.Table.from_pylist(ROWS)
    with pa.ipc.new_stream(sink, table.schema) as writer:
        writer.write_table(table)
    return sink.getvalue()


FORMS: dict[str, bytes | str] = {
    "plain.csv": csv(),
    "marked.csv": csv().encode("utf-8-sig"),
    "excel.csv": csv(sep=";", lineterminator="\r\n").encode("cp1252"),
    "unicode-text.txt": csv(sep="\t").encode("utf-16"),
    "no-mark.csv": csv().encode("utf-16-le"),
    "tabs.TSV": csv(sep="\t"),
    "pipes.csv": csv(sep="|"),
    "old-mac.csv": csv().replace("\n", "\r").replace("many\rlines", "many\nlines"),
    "all-quoted.csv": csv(quoting=1),
    "separator-line.csv": "sep=;\r\n" + csv(sep=";"),
    "title.csv": "My problems,,\n,,\n" + csv(),
    "comments.csv": "# Exported: today\n# Source: me\n" + csv(),
    "empty-rows.csv": csv().replace('\n"He', '\n,,\n\n"He') + ",,\n,,\n\n",
    "trailing.csv": csv().replace("level\n", "level,\n").replace("007\n", "007,\n"),
    "fence.csv": f"```csv\n{csv()}```\n",
    "lines.jsonl": lines(ROWS),
    "lines.json": lines(ROWS),
    "LINES.JSONL": lines(ROWS).encode("utf-8-sig"),
    "lines-of-notepad.jsonl": lines(ROWS).replace("\n", "\r\n").encode("utf-16"),
    "blank.jsonl": lines(ROWS).replace("\n", "\n\n"),
    "array.json": json.dumps(ROWS, indent=2),
    "array.jsonl": json.dumps(ROWS),
    "array-of-windows.json": json.dumps(ROWS, ensure_ascii=False).encode("utf-16"),
    "wrapped.json": json.dumps({"version": 1, "data": ROWS}),
    "hub-server.json": json.dumps({"features": [], "rows": [{"row_idx": i, "row": r} for i, r in enumerate(ROWS)]}),
    "lists.json": json.dumps(FRAME.to_dict("list")),
    **{f"pandas-{o}.json": str(FRAME.to_json(orient=o)) for o in ("columns", "records", "index", "split", "table")},
    "rows.parquet": buffer(lambda file: FRAME.to_parquet(file)),
    "parquet-without-its-name": buffer(lambda file: pq.write_table(pa.Table.from_pylist(ROWS), file)),
    "data-00000-of-00001.arrow": stream(),
    "rows.feather": buffer(lambda file: feather.write_feather(FRAME, file)),
}


@pytest.mark.parametrize("name", FORMS)
def test_every_form_has_the_same_rows(tmp_path: Path, name: str) -> None:
    content = FORMS[name]
    (tmp_path / name).write_bytes(content.encode() if isinstance(content, str) else content)
    found = read_table(tmp_path / name)
    assert [{key: row[key] for key in ROWS[0]} for row in found.to_dict("records")] == ROWS
    assert set(found.columns) - set(ROWS[0]) <= {"index"}  # of pandas' orient="table"


def test_rows_keep_their_numbers_in_the_file_for_messages(tmp_path: Path) -> None:
    (tmp_path / "x.csv").write_text("Report,\n\na,b\n1,2\n,\n3,4\n")
    assert list(read_table(tmp_path / "x.csv").index) == [4, 6]


def test_the_expected_names_find_the_header_between_other_rows(tmp_path: Path) -> None:
    (tmp_path / "x.csv").write_text("Details,,Values\nTask Name, Question ,ANSWER\nx,1+1?,2\n")
    assert list(read_table(tmp_path / "x.csv", ["question", "answer"])["ANSWER"]) == ["2"]


@pytest.mark.parametrize(
    ("name", "content", "says"),
    [
        ("cut.csv", b"question,answer\nWhat is 1,000 + 1?,1001\n", "row 2 has more cells than the header"),
        ("twice.csv", b"answer,answer\n1,2\n", "two columns are called 'answer'"),
        (
            "russian.csv",
            b"\xe2\xee\xef\xf0\xee\xf1,\xee\xf2\xe2\xe5\xf2\n",
            "line 1 is not text in UTF-8: save the file again",
        ),
        ("kanji.csv", "問題,答え\n足し算,2\n".encode("cp932"), "line 1 is not text in UTF-8"),
        ("mac.csv", "question\nLe café est là\n".encode("mac-roman"), "line 2 is not text in UTF-8"),
        ("page.csv", b"<!DOCTYPE html><html>", "is a web page"),
        ("pointer.parquet", b"version https://git-lfs.github.com/spec/v1\n", "Git LFS pointer"),
        ("rows.csv.gz", b"\x1f\x8b\x08rest", "is compressed"),
        ("empty.csv", b"", "it is empty"),
        ("no-rows.json", b"[]", "it has no rows"),
        ("broken.json", b'[{"a": 1,\n}]', "not JSON: "),
        ("missing.csv", None, "No such file"),
    ],
)
def test_a_file_that_is_no_table_is_rejected_in_one_line_with_the_cause(
    tmp_path: Path, name: str, content: bytes | None, says: str
) -> None:
    if content is not None:
        (tmp_path / name).write_bytes(content)
    with pytest.raises(ConfigError) as error:
        read_table(tmp_path / name)
    assert name in str(error.value)
    assert says in str(error.value)
    assert "\n" not in str(error.value)
