"""One table in all its forms. Text from users stays text in each."""

import csv
import io

import numpy as np
import pandas as pd
import pytest
from markdown_it import MarkdownIt
from rich.console import Console

from minrl.core.terminal import open_console
from minrl.core.text_table import LINE_BREAK, StyledText, TextTable, frame_to_csv

ODD = [
    *("a | b", r"a \| b", "`code`", "**bold**", "_slanted_", "~~gone~~", "a * b *", "[red]x[/red]", ":smile:"),
    *("<img src=x>", "&amp;", "[link](http://x)", r"\[link\](http://x)", "ends\\", "=1+1", "@SUM(A1)", 'say "a, b"'),
    *("two\nlines", "\x1b[2Jclear", "\u202ereversed"),
]
VISIBLE = {"\x1b[2Jclear": r"\x1b[2Jclear", "\u202ereversed": r"\u202ereversed"}
TABLE = TextTable(["name", "mean", "note"], [["grpo", "+0.5 *", StyledText("ok", "bold")], ["raft_pp", 12]], "lrl")


def printed(table: TextTable, width: int = 80) -> list[str]:
    file = io.StringIO()
    Console(file=file, width=width, color_system=None).print(table)  # it would read markup and emoji codes
    return [line.rstrip() for line in file.getvalue().splitlines()]


def parsed(table: TextTable) -> list[list[tuple[str, str]]]:
    """The kinds and contents of what a Markdown parser finds in each paragraph and cell."""
    tokens = MarkdownIt().enable(["table", "strikethrough"]).parse(table.markdown())
    return [[(it.type, it.content) for it in token.children or ()] for token in tokens if token.type == "inline"]


def test_each_form_has_the_same_cells() -> None:
    assert printed(TABLE) == ["name       mean  note", "grpo     +0.5 *  ok", "raft_pp      12"]
    assert TABLE.markdown().split("\n") == [
        "| name | mean | note |",
        "|---|---:|---|",
        "| grpo | +0.5 * | **ok** |",
        "| raft_pp | 12 |  |",
    ]
    assert TABLE.markdown(padded=True).split("\n") == [
        "| name    |   mean | note   |",
        "|---------|-------:|--------|",
        "| grpo    | +0.5 * | **ok** |",
        "| raft_pp |     12 |        |",
    ]


@pytest.mark.parametrize("text", ODD)
def test_markup_in_cells_is_escaped(text: str) -> None:
    table, visible = TextTable([text, "x" * 20], [[text, "y"]], title=text), VISIBLE.get(text, text)
    assert all("\n".join(printed(table)).count(line) == 3 for line in visible.split("\n"))
    one_line = [("text", visible.replace("\n", " "))]
    assert parsed(table) == [one_line, one_line, [("text", "x" * 20)], one_line, [("text", "y")]]
    guarded = f"'{text}" if text[0] in "=@" else text
    written = frame_to_csv(pd.DataFrame(table.rows, columns=table.head))
    assert [*csv.reader(io.StringIO(written))] == [[guarded, "x" * 20], [guarded, "y"]]


def test_parts_of_a_cell_keep_their_styles_in_markdown() -> None:
    table = TextTable(["head"], [[("run ", StyledText("a | `b`", "code"), LINE_BREAK, "<br>")]])
    assert parsed(table)[1] == [("text", "run "), ("code_inline", "a | `b`"), ("html_inline", "<br>"), ("text", "<br>")]


def test_no_cell_is_lost() -> None:
    assert "".join(printed(TextTable([""], [["0123456789" * 3]]), width=12)) == "0123456789" * 3
    with pytest.raises(ValueError, match="more cells"):
        TextTable(["one"], [["a", "b"]]).markdown()


def test_a_frame_has_the_values_that_pandas_writes() -> None:
    frame = pd.DataFrame(
        {
            "float": [0.1 + 0.2, np.nan, -1e-20, np.inf],
            "single": np.array([0.1, 1, -2, np.nan], dtype="float32"),
            "count": pd.array([1, None, -3, 4], dtype="Int64"),
            "flag": [True, False, True, True],
            "mixed": ["a,b", None, 1.5, "two\nlines"],
            "kind": pd.Categorical(["a", "b", None, "a"]),
        }
    )
    for part in (frame, frame[:0]):
        assert frame_to_csv(part) == part.to_csv(index=False, lineterminator="\n")
    assert frame_to_csv(pd.DataFrame({"=x": [-1.5], "variant": ["+3-1"]})) == "'=x,variant\n-1.5,'+3-1\n"


@pytest.mark.parametrize(("is_terminal", "num_lines"), [(False, 2), (True, 3)])
def test_only_a_terminal_splits_words_to_fit(is_terminal: bool, num_lines: int) -> None:
    file = io.StringIO()
    console = open_console(file=file, width=20, force_terminal=is_terminal, color_system=None)
    console.print(TextTable(["variant", "state"], [["top20_entropy", "interrupted"]]))
    assert len(file.getvalue().splitlines()) == num_lines
    assert (file.getvalue().splitlines()[1].split() == ["top20_entropy", "interrupted"]) != is_terminal
