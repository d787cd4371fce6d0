"""Odd text on every way out of the program."""

from __future__ import annotations

import pytest

from minrl.core.escapes import for_chat, for_figure, for_markdown, for_spreadsheet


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
    assert for_markdown(text) == cell


def test_text_is_no_formula_in_a_spreadsheet_and_numbers_stay_numbers() -> None:
    values = {
        "=1+1": "'=1+1",
        "+3-1": "'+3-1",
        "@SUM(A1)": "'@SUM(A1)",
        "-cmd": "'-cmd",
        "-3": "-3",
        "+1.5e-3": "+1.5e-3",
    }
    assert {value: for_spreadsheet(value) for value in values} == values


def test_a_message_to_a_chat_calls_nobody_and_holds_no_control_character() -> None:
    assert for_chat("<!channel> a & b\0") == r"&lt;!channel&gt; a &amp; b\x00"


def test_a_label_of_a_figure_is_text_and_short() -> None:
    assert for_figure("<b>x</b>") == "&lt;b&gt;x&lt;/b&gt;"
    long = for_figure("first " + "word " * 40 + "last")
    assert len(long) <= 60
    assert long.startswith("first")
    assert long.endswith("last")
