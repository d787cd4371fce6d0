"""One table in the forms that people, editors, spreadsheets and packages save it: always the same rows."""

import io
import json
from collections.abc import Callable
from pathlib import Path

import pandas as pd
import pyarrow as pa
import pyarrow.feather as feather
import pytest

from minrl.core.errors import ConfigError
from minrl.core.tables import open_table, read_table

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
    "excel.csv": csv(sep=";", lineterminator="\r\n"),
    "tabs.txt": csv(sep="\t"),
    "spaced.csv": csv(quoting=1).replace('","', '", "'),
    "tabs.TSV": csv(sep="\t"),
    "pipes.csv": csv(sep="|"),
    "old-mac.csv": csv().replace("\n", "\r").replace("many\rlines", "many\nlines"),
    "all-quoted.csv": csv(quoting=1),
    "separator-line.csv": "sep=;\r\n" + csv(sep=";"),
    "title.csv": "My problems,,\n,,\n" + csv(),
    "comments.csv": "# Exported: today\n# Source: me\n" + csv(),
    "empty-rows.csv": csv().replace('\n"He', '\n,,\n\n"He') + ",,\n,,\n\n",
    "trailing.csv": csv().replace("level\n", "level,\n").replace("007\n", "007,\n"),
    "lines.jsonl": lines(ROWS),
    "lines.txt": lines(ROWS),
    "lines.json": lines(ROWS),
    "LINES.JSONL": lines(ROWS).encode("utf-8-sig"),
    "lines-of-notepad.jsonl": lines(ROWS).replace("\n", "\r\n"),
    "blank.jsonl": lines(ROWS).replace("\n", "\n\n"),
    "array.json": json.dumps(ROWS, indent=2),
    "wrapped.json": json.dumps({"version": 1, "data": ROWS}),
    **{f"pandas-{o}.json": str(FRAME.to_json(orient=o)) for o in ("records", "table")},
    "rows.parquet": buffer(lambda file: FRAME.to_parquet(file)),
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
    ("text", "rows"),
    [
        ("score;seed\n0,5;1\n0,25;2\n", [["0,5", "1"], ["0,25", "2"]]),
        ("code,answer\n    return 1 , 2\n", [["    return 1 ", " 2"]]),
        ("prompt\nIs |x| 2?\nA; B\nC\nD\n", [["Is |x| 2?"], ["A; B"], ["C"], ["D"]]),
        ("question,answer\nA; B; C,1\nD; E; F,2\n", [["A; B; C", "1"], ["D; E; F", "2"]]),
        ("sep=,\nprompt\nA; B\nC; D\n", [["A; B"], ["C; D"]]),
    ],
)
def test_cells_are_whole_and_keep_their_white_space(tmp_path: Path, text: str, rows: list[list[str]]) -> None:
    (tmp_path / "x.csv").write_text(text)
    assert read_table(tmp_path / "x.csv").to_numpy().tolist() == rows


def test_without_a_header_only_the_suffix_or_a_first_line_gives_the_separator(tmp_path: Path) -> None:
    def read(text: str) -> list[list[str]]:
        (tmp_path / "x.csv").write_text(text)
        return [list(row.values()) for _, row in open_table(tmp_path / "x.csv", has_header=False).rows()]

    assert read("Add |-1| and |-2|.,3\nAdd |-2| and |-2|.,4\n") == [
        ["Add |-1| and |-2|.", "3"],
        ["Add |-2| and |-2|.", "4"],
    ]
    assert read("sep=;\nAdd 1, then 2.;3\n") == [["Add 1, then 2.", "3"]]
    with pytest.raises(ConfigError, match="sep=;"):
        read("Add 1, then 2.;3\n")


@pytest.mark.parametrize("name", ["x.json", "x.jsonl"])
def test_the_keys_of_all_rows_are_columns(tmp_path: Path, name: str) -> None:
    rows = [{"question": "1+1?"}] * 2000 + [{"question": "2+2?", "system": "Be brief."}]
    (tmp_path / name).write_text(lines(rows) if name.endswith("l") else json.dumps(rows))
    assert read_table(tmp_path / name)["system"].iloc[-1] == "Be brief."


@pytest.mark.parametrize(
    ("name", "content", "says"),
    [
        ("cut.csv", b"question,answer\nWhat is 1,000 + 1?,1001\n", "row 2 has more cells than the header"),
        ("commas.csv", b"method,seed,acc\ngrpo,0,49,6\ngrpo,1,50,2\n", "row 2 has more cells than the header"),
        ("twice.csv", b"answer,answer\n1,2\n", "two columns are called 'answer'"),
        (
            "russian.csv",
            b"\xe2\xee\xef\xf0\xee\xf1,\xee\xf2\xe2\xe5\xf2\n",
            "line 1 is not text in UTF-8: save the file again",
        ),
        ("kanji.csv", "問題,答え\n足し算,2\n".encode("cp932"), "line 1 is not text in UTF-8"),
        ("mac.csv", "question\nLe café est là\n".encode("mac-roman"), "line 2 is not text in UTF-8"),
        ("polish.csv", "question,answer\nAla ma 4 zł,4\n".encode("cp1250"), "line 2 is not text in UTF-8"),
        ("western.jsonl", '{"a": 1}\n{"a": "café"}\n'.encode("cp1252"), "line 2 is not text in UTF-8"),
        ("marked.tsv", "a\tb\n1\t2\n".encode("utf-16"), "line 1 is not text in UTF-8"),
        ("unmarked.json", '[{"a": 1}]'.encode("utf-16-le"), "line 1 is not text in UTF-8"),
        ("page.jsonl", b"<!DOCTYPE html><html>", "<!DOCTYPE html>"),
        ("pointer.parquet", b"version https://git-lfs.github.com/spec/v1\n", "git lfs pull"),
        ("fence.csv", b"```csv\na,b\n1,2\n```\n", "Markdown fence"),
        ("rows.dat", b"a,b\n1,2\n", "unknown format"),
        ("quote.csv", b'a,b\n1,2\n"Two" is a word,3\n', "row 3 has a cell that begins with a quote"),
        ("open-quote.csv", b'a,b\n"1,2\n3,4\n', "row 2 has a cell that begins with a quote"),
        ("both.csv", b"name, first;score\nA, B;1\n", "by commas or by semicolons"),
        ("one-column.csv", b"prompt\nTom has 3; he eats 1.\nAnn has 4; she eats 2.\n", "by commas or by semicolons"),
        ("splits.json", b'{"train": [{"a": 1}], "test": [{"a": 2}]}', "several lists of rows (train, test)"),
        ("columns.json", b'{"a": {"0": 1}, "b": {"0": 2}}', "orient='records'"),
        ("array.jsonl", b'[{"a": 1}]', "must end in .json"),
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


def test_a_header_of_numbers_is_found_below_a_title(tmp_path):
    (tmp_path / "steps.csv").write_text("Accuracy, by step\nmethod,100,200,300\ngrpo,41,45,47\ndapo,42,48,50\n")
    assert list(read_table(tmp_path / "steps.csv").columns) == ["method", "100", "200", "300"]
