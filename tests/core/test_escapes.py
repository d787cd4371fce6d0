"""Odd text on every way out of the program."""

import pytest

from minrl.core.escapes import escape_chat_message, escape_markdown, escape_spreadsheet_cell, safe_figure_label


@pytest.mark.parametrize(
    ("text", "cell"),
    [
        ("a | b", r"a \| b"),
        ("<img src=x>", "&lt;img src=x&gt;"),
        ("[link](http://x)", r"\[link\](http://x)"),
        ("two\nlines", "two lines"),
        ("grpo, n=4", "grpo, n=4"),
    ],
)
def test_a_cell_of_markdown_stays_one_cell_of_text(text: str, cell: str) -> None:
    assert escape_markdown(text) == cell


def test_text_is_no_formula_in_a_spreadsheet_and_numbers_stay_numbers() -> None:
    values = {
        "=1+1": "'=1+1",
        "+3-1": "'+3-1",
        "@SUM(A1)": "'@SUM(A1)",
        "-cmd": "'-cmd",
        "-3": "-3",
        "+1.5e-3": "+1.5e-3",
    }
    assert {value: escape_spreadsheet_cell(value) for value in values} == values


def test_chat_mentions_and_control_characters_are_escaped() -> None:
    assert escape_chat_message("<!channel> a & b\0") == r"&lt;!channel&gt; a &amp; b\x00"


def test_a_label_of_a_figure_is_text_and_short() -> None:
    assert safe_figure_label("<b>x</b>") == "&lt;b&gt;x&lt;/b&gt;"
    long = safe_figure_label("first " + "word " * 40 + "last")
    assert len(long) <= 60
    assert long.startswith("first")
    assert long.endswith("last")
