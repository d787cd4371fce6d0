"""`minrl` as a user meets it: help at every level, a quick start, one line for a mistake."""

import errno
import os
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from omegaconf import ListConfig, OmegaConf

import minrl
from minrl.cli import main
from minrl.cli.main import COMMANDS
from minrl.sweeps.file.spec import SPECS_DIR, STARTER_SWEEPS

ROOT = Path(__file__).parents[1]
Minrl = Callable[..., subprocess.CompletedProcess[str]]


def test_help_lists_every_command_with_what_it_does(minrl: Minrl) -> None:
    result = minrl("--help")
    assert result.returncode == 0
    for command, (_, panel, summary) in COMMANDS.items():
        assert command in result.stdout
        assert panel in result.stdout
        assert summary in result.stdout


def test_help_starts_with_the_main_job_and_ends_with_the_extras(minrl: Minrl) -> None:
    sections = re.findall(r"^(\w[\w ]+):\n((?:  \w.*\n)+)", minrl("--help").stdout, re.MULTILINE)
    first, *_, last = [(heading, [row.split()[0] for row in rows.splitlines()]) for heading, rows in sections]
    assert first == ("Start here", ["init", "sweep", "status", "ui", "compare", "figures"])
    assert last == ("Extras", ["tune", "explain", "audit", "import", "describe", "literature"])


def test_the_page_of_commands_introduces_the_same_commands_as_help() -> None:
    introduction = (ROOT / "docs/reference/commands.md").read_text().partition("<!--")[0]
    first_and_last = [name for name, (_, panel, _) in COMMANDS.items() if panel in ("Start here", "Extras")]
    assert re.findall(r"`(\w+)`", introduction) == first_and_last


@pytest.mark.parametrize("is_skinny", [False, True])
def test_help_suggests_a_command_that_the_installation_has(
    minrl: Minrl, is_skinny: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("minrl.core.installation.is_skinny_install", lambda: is_skinny)
    text = " ".join(minrl("--help").stdout.split())
    assert ("Try minrl sweep demo" in text) != is_skinny
    assert ("Try minrl compare FOLDER" in text) == is_skinny
    assert ("It runs these commands: init, status, compare, figures," in text) == is_skinny


@pytest.mark.parametrize("command", ["sweep", "init"])
def test_lists_of_sweeps_start_with_those_for_new_users(minrl: Minrl, command: str) -> None:
    names = re.findall(r"^([a-z]\w+) +\S", minrl(command).stdout.partition("Scales:")[0], re.MULTILINE)
    assert tuple(names[:5]) == STARTER_SWEEPS
    assert sorted(names) == sorted(path.stem for path in SPECS_DIR.rglob("*.yaml"))


def test_an_unknown_sweep_lists_those_for_new_users_first(minrl: Minrl) -> None:
    assert f"one of {', '.join(STARTER_SWEEPS)}, " in minrl("sweep", "unknown").stderr


def test_the_manual_names_the_same_sweeps_for_new_users() -> None:
    section = (ROOT / "docs/reference/sweeps.md").read_text().partition("## Built-in sweeps")[2]
    assert tuple(re.findall(r"^\| `(\w+)` \|", section, re.MULTILINE)) == STARTER_SWEEPS


@pytest.mark.long
def test_help_starts_at_once() -> None:
    """The aim is 0.5 s of one free core. Its own processor time counts, whatever else the machine does."""
    command = [sys.executable, "-P", "-m", "minrl", "--help"]  # a process that has nothing imported
    subprocess.run(command, stdout=subprocess.DEVNULL, check=True)
    start = os.times()
    subprocess.run(command, stdout=subprocess.DEVNULL, check=True)
    end = os.times()
    assert end.children_user + end.children_system - start.children_user - start.children_system < 2.0


NAMELESS = """
import os, pwd, sys
from pathlib import Path

def nobody(number):
    raise KeyError(number)

pwd.getpwuid = nobody
del os.environ["HOME"]
import minrl
sys.argv = ["minrl", "--help"]
try:
    minrl.main()
finally:
    print(Path.home(), file=sys.stderr)
"""


@pytest.mark.long
def test_a_user_without_a_name_has_a_home() -> None:
    """As in a container that runs under a number of its own: without one MLflow cannot be imported."""
    environment = {**os.environ, "PYTHONPATH": str(ROOT)}
    result = subprocess.run([sys.executable, "-c", NAMELESS], env=environment, capture_output=True, text=True)
    assert (result.returncode, result.stderr) == (0, "/\n")


@pytest.mark.long
@pytest.mark.parametrize(("flags", "encoding"), [((), "utf-8"), (("-E",), "ANSI_X3.4-1968")])
def test_files_use_utf_8_in_any_locale(flags: tuple[str, ...], encoding: str) -> None:
    """The command starts itself anew, once: an interpreter that is told to ignore its environment stays as it is."""
    script = "import locale, minrl.cli.main as m; m.app = lambda **_: print(locale.getpreferredencoding(0)); m.main()"
    other = {"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}
    command = [sys.executable, *flags, "-X", "utf8=0"] if flags else [sys.executable]
    result = subprocess.run(
        [*command, "-c", script], cwd=ROOT, env={**os.environ, **other}, capture_output=True, text=True, timeout=60
    )
    assert result.stdout == f"{encoding}\n", result.stderr


@pytest.mark.parametrize(
    ("error", "line"),
    [
        (PermissionError("The provided token has expired."), "The provided token has expired."),
        (OSError(errno.ENOSPC, "No space left on device"), "No space left on device"),
        (PermissionError(errno.EACCES, "Permission denied", "/x"), "Permission denied: /x"),
    ],
)
def test_an_error_of_a_disk_or_a_service_is_shown_with_its_text(
    error: OSError, line: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def fail(**_: object) -> None:
        raise error

    monkeypatch.setattr(main, "app", fail)
    with pytest.raises(SystemExit):
        main._run_app_and_report_errors()
    assert capsys.readouterr().err == f"error: {line}\n"


@pytest.mark.parametrize(("fault", "end"), [(KeyboardInterrupt, SystemExit), (AttributeError, AttributeError)])
def test_ctrl_c_while_omegaconf_fills_a_list_gives_no_traceback(fault, end, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail_after_its_first_check(items: ListConfig, *_: object) -> None:
        OmegaConf.is_readonly(items)
        raise fault

    config = OmegaConf.create({"seeds": [1]})
    monkeypatch.setattr(ListConfig, "_set_item_impl", fail_after_its_first_check)
    monkeypatch.setattr(main, "app", lambda **_: setattr(config, "seeds", [2]))
    with pytest.raises(end) as raised:
        main._run_app_and_report_errors()
    assert getattr(raised.value, "code", None) == (130 if fault is KeyboardInterrupt else None)


@pytest.mark.parametrize("command", COMMANDS)
def test_every_command_has_help_with_an_example(minrl: Minrl, command: str) -> None:
    result = minrl(command, "--help")
    assert result.returncode == 0, result.stderr
    _, _, text = result.stdout.partition("Usage: ")
    assert text.count(f"minrl {command}") > 1  # in the usage line, and in an example


@pytest.mark.parametrize("command", COMMANDS)
def test_help_has_no_brackets_that_rich_would_leave_out(command: str) -> None:
    """pip install 'minrl[models]' would be printed as 'minrl'."""
    found = main._import_command(command)
    commands = [found, *getattr(found, "commands", {}).values()]
    texts = [each.help or "" for each in (*commands, *(option for each in commands for option in each.params))
             if hasattr(each, "help")]  # fmt: skip
    assert {tag for text in texts for tag in re.findall(r"(?<!\\)\[([a-z/][^\]]*)\]", text)} <= {"bold", "/bold", "/"}


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        (["train", "algorithm=grppo"], "did you mean 'grpo'?"),
        (["train", "algorithm.clip_ratio_hihg=0.3"], "did you mean 'algorithm.clip_ratio_high'?"),
        (["train", "algorithm.ratio=none"], "set algorithm.ratio=token, or both bounds to null"),
        (["train", "seed"], "is not of the form key=value"),
        (["train", "task.name=arithmetik"], "did you mean 'arithmetic'?"),
        (["train", "task.params.train_problem=8"], "did you mean 'train_problems'?"),
        (["train", "task.params.train_problems=many"], "is not a whole number"),
        (["train", "model.path=no/such/folder/here"], "model.path"),
        (["train", "--tracking-uri", "http://127.0.0.1:9"], "--offline"),
        (["base", "model.path=some/model"], "leave it out"),
        (["evaluate", "no/such/folder/here"], "neither a folder nor a model"),
        (["model", "fetch", "smolm2"], "did you mean 'smollm2_135m'?"),
    ],
)
def test_invalid_input_prints_one_line_and_writes_nothing(
    minrl: Minrl, tmp_path: Path, arguments: list[str], says: str
) -> None:
    result = minrl(*arguments)
    assert result.returncode == 2, result.stderr
    assert result.stderr.startswith("error: ")
    assert len(result.stderr.splitlines()) == 1, result.stderr
    assert says in result.stderr
    assert list(tmp_path.iterdir()) == []


def test_an_unknown_command_gets_a_suggestion(minrl: Minrl) -> None:
    result = minrl("trian")
    assert result.returncode == 2
    assert "Did you mean 'train'?" in result.stderr


@pytest.mark.parametrize("name", minrl.__all__)
def test_scripts_import_public_names_from_the_command(name: str) -> None:
    assert getattr(minrl, name).__name__ == name


@pytest.mark.parametrize("command", COMMANDS)
def test_help_has_no_boxes_and_no_names_of_types(minrl: Minrl, command: str) -> None:
    text = minrl(command, "--help").stdout
    if "--help-logs" in text:
        text = minrl(command, "--help-logs").stdout
    assert re.findall(r"<(?:bool|str|int|float|list|path)|\[x[<>]|[│╭]", text) == []
    shown = main._import_command(command)
    assert [
        flag for each in shown.params if not each.hidden for flag in each.opts if "--" in flag and flag not in text
    ] == []


@pytest.mark.parametrize("command", ["compare", "figures", "export"])
def test_options_for_other_logs_are_shown_only_on_request(minrl: Minrl, command: str) -> None:
    assert "--pattern" not in minrl(command, "--help").stdout
    requested = minrl(command, "--help-logs")
    assert (requested.returncode, "--pattern" in requested.stdout) == (0, True)
    assert "--pattern" in minrl("import", "--help").stdout


def test_a_wrong_option_is_reported_like_other_invalid_input(minrl: Minrl) -> None:
    result = minrl("sweep", "demo", "--concurrency", "0")
    assert (result.returncode, result.stdout) == (2, "")
    assert re.match(r"error: .*--concurrency", result.stderr)
