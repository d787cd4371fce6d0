import io
import json
import os
import pty
import re
import subprocess
import sys
from contextlib import redirect_stdout, suppress
from itertools import product
from pathlib import Path

import pytest
import typer
from rich.console import Group
from rich.table import Table
from rich.text import Text
from tqdm import tqdm

from minrl.core.terminal import escape_terminal_output, open_console, with_progress_bar
from minrl.core.text_table import TextTable
from tools.sources import list_package_files, name_file

ROOT = Path(__file__).parents[2]
ODD = {
    "\x1b[2J": r"\x1b[2J",  # clears the screen
    "\x1b]0;title\x07": r"\x1b]0;title\x07",
    "\x1b]52;c;aGk=\x07": r"\x1b]52;c;aGk=\x07",  # writes the clipboard
    "a\u202eb": r"a\u202eb",  # reverses the line
    "\ud800": r"\ud800",  # half a character, which no file can hold
    "\x9b2J": r"\x9b2J",
    "caf\u00e9\t1\n": "caf\u00e9\t1\n",
    "\x1b[31mred\x1b[0m": r"\x1b[31mred\x1b[0m",
    "a\x1b[1A\x1b[2K": r"a\x1b[1A\x1b[2K",  # removes the line above
    "true\rfalse": r"true\x0dfalse",
}


@pytest.mark.parametrize("text", ODD)
def test_control_sequences_are_escaped(text: str, capsys: pytest.CaptureFixture[str]) -> None:
    with escape_terminal_output():
        print(text, end="")
    assert capsys.readouterr().out == ODD[text]


def test_a_table_is_as_wide_as_its_escaped_text_and_keeps_its_styles(capsys: pytest.CaptureFixture[str]) -> None:
    table = Table("a\x1b[31m", "b", box=None, pad_edge=False, header_style="")
    table.add_row(Text.assemble("\x1b[31m\x1b[31m", ("x", "green")), "y")
    with escape_terminal_output():
        open_console(force_terminal=True, no_color=False, color_system="standard").print(table)
    assert capsys.readouterr().out.splitlines() == [
        r"a\x1b[31m          b",
        r"\x1b[31m\x1b[31m" + "\x1b[32mx\x1b[0m  y",
    ]


def test_a_stream_without_unicode_is_guarded_too() -> None:
    stream = io.TextIOWrapper(io.BytesIO(), encoding="ascii")
    with redirect_stdout(stream), escape_terminal_output():
        typer.echo("caf\u00e9\x1b[31m", color=True)
    assert stream.buffer.getvalue() == rb"caf\xe9\x1b[31m" + b"\n"


def test_the_bar_of_a_download_is_redrawn(capsys: pytest.CaptureFixture[str]) -> None:
    with escape_terminal_output(), tqdm(total=1, position=1, desc="a\x1b[31m") as bar:
        bar.update()
    shown = capsys.readouterr().err
    assert "\x1b[A" in shown
    assert "\ra\\x1b[31m" in shown


def test_only_the_escaping_console_can_write_colours() -> None:
    """Another console, or a console's file, would let the colours in a text through."""
    writes = re.compile(r"(?<!\w)Console\(|console\.file|rich\.print").search
    assert [name_file(file) for file in list_package_files() if writes(file.read_text())] == []


def on_a_terminal(folder: Path, *arguments: str) -> str:
    """What Python with these arguments writes to a pseudo-terminal."""
    ours, theirs = pty.openpty()
    variables = {name: value for name, value in os.environ.items() if name != "NO_COLOR"}
    variables |= {"TERM": "xterm", "COLUMNS": "200", "PYTHONPATH": str(ROOT)}
    streams = {"stdin": theirs, "stdout": theirs, "stderr": theirs}
    shown = b""
    with subprocess.Popen([sys.executable, *arguments], cwd=folder, env=variables, **streams):
        os.close(theirs)
        with suppress(OSError):  # how Linux reports the end
            while part := os.read(ours, 65536):
                shown += part
    os.close(ours)
    return shown.decode()


WAYS = """
import logging, sys, typer
from rich.live import Live
from rich.panel import Panel
from rich.text import Text
from minrl.core.terminal import escape_terminal_output, open_console

def say(when):
    for way, write in {
        "print": print, "echo": typer.echo, "error": lambda text: typer.echo(text, err=True), "log": logging.warning,
        "console": console.print, "out": console.out, "panel": lambda text: console.print(Panel(Text(text))),
    }.items():
        write(f"{when} {way} " + sys.argv[1])

with escape_terminal_output():
    console = open_console()
    say("before")
    with Live(Text("live " + sys.argv[1], "green"), console=console, transient=True):
        say("during")
    say("after")
    raise RuntimeError("crash " + sys.argv[1])
"""
BLINKING, ESCAPED = "\x1b[5;35mx\x1b[77A", r"\x1b[5;35mx\x1b[77A"


@pytest.mark.long
def test_all_terminal_output_is_escaped(tmp_path: Path) -> None:
    shown = on_a_terminal(tmp_path, "-c", WAYS, BLINKING)
    ways = product(("before", "during", "after"), ("print", "echo", "error", "log", "console", "out", "panel"))
    assert [way for way in (*map(" ".join, ways), "crash") if f"{way} {ESCAPED}" not in shown] == []
    assert f"\x1b[32mlive {ESCAPED}\x1b[0m" in shown
    assert "\x1b[2K" in shown, "the live display redraws its line"
    assert not re.search(r"\x1b\[(5;35m|77A)", shown)


@pytest.mark.long
@pytest.mark.parametrize(
    "arguments",
    [
        ("compare", "t.csv", "--against", "a", "--metric", f"score{BLINKING}"),
        ("compare", "t.csv", "--seed", "missing"),
        ("sweep", "s.yaml", "--dry-run"),
        ("sweep", f"--{BLINKING}"),
        (f"--{BLINKING}",),
    ],
)
def test_commands_show_sequences_in_data_as_text(tmp_path: Path, arguments: tuple[str, ...]) -> None:
    rows = [f"{name},{seed},{seed * len(name) + 2}" for name in ("a", f"b{BLINKING}") for seed in range(3)]
    (tmp_path / "t.csv").write_text("\n".join([f"variant,seed,score{BLINKING}", *rows]))
    sweep = {"name": "s", "command": "train {seed} {x}", "variants": {"a": {}}, "seeds": [0]}
    (tmp_path / "s.yaml").write_text(json.dumps(sweep | {"axes": {"x": ["a", BLINKING]}}))
    shown = on_a_terminal(tmp_path, "-m", "minrl", *arguments)
    assert not re.search(r"\x1b\[(5;35m|77A)", shown)
    assert ESCAPED in re.sub(r"\x1b\[[\d;]*m", "", shown)


@pytest.mark.long
def test_help_has_colours(tmp_path: Path) -> None:
    shown = on_a_terminal(tmp_path, "-m", "minrl", "sweep", "--help")
    assert "\x1b[1m" in shown
    assert r"\x1b" not in shown


@pytest.mark.parametrize("text", ["runs [old]", "[/old]", "a claim with [/b]", "[bold]x[/bold]"])
def test_brackets_are_not_read_as_markup(text: str, capsys: pytest.CaptureFixture[str]) -> None:
    open_console().print(text)
    assert capsys.readouterr().out == f"{text}\n"


def test_progress_is_shown_on_a_terminal_only(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert [*with_progress_bar("ab", "reading [old]")] == ["a", "b"]
    assert capsys.readouterr() == ("", "")
    monkeypatch.setenv("FORCE_COLOR", "1")  # rich then takes any stream for a terminal
    assert [*with_progress_bar(iter("ab"), "reading [old]", total=2)] == ["a", "b"]
    out, shown = capsys.readouterr()
    assert out == ""
    assert "reading [old]" in shown
    assert "1 of 2" in shown


def test_a_table_in_a_group_keeps_its_words_in_a_pipe() -> None:
    file = io.StringIO()
    table = TextTable(["variant", "accuracy"], [["a_long_name_of_a_variant", "12.5%"]])
    open_console(file=file, width=20, force_terminal=False).print(Group(table, "a note"))
    assert file.getvalue().split() == ["variant", "accuracy", "a_long_name_of_a_variant", "12.5%", "a", "note"]
