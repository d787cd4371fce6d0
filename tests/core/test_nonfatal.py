"""Errors of displays and of the output become warnings, and other errors do not."""

import io
import os
import subprocess
import sys
from contextlib import contextmanager, redirect_stdout

import pytest

from minrl.api.child import call_in_child
from minrl.core.nonfatal import STRICT_VARIABLE, open_display, protect_output, warn_on_error

PROGRAM = """
import sys
from minrl.cli import main
from minrl.core.terminal import open_console

def print_much():
    for _ in range(3):
        open_console().print("答え")
        print("答え" * 5000, file=sys.stderr)
        print("stays in the buffer")
    sys.exit(7)

main._run_app_and_report_errors = print_much
main.main()
"""


@pytest.fixture(autouse=True)
def as_for_users(monkeypatch):
    monkeypatch.delenv(STRICT_VARIABLE)


@pytest.mark.parametrize("fault", ["{} >&0", "{} 2>&0", "{} >/dev/full 2>&1", "{} >&-", "PYTHONIOENCODING=cp1252 {}"])
@pytest.mark.parametrize(("command", "finishes"), [("sweep", True), ("compare", False)])
def test_only_commands_that_train_survive_a_broken_output(fault, command, finishes, environment):
    reader, closed_pipe = os.pipe()
    os.close(reader)
    shell = ["sh", "-c", fault.format('"$@"'), "sh", sys.executable, "-c", PROGRAM, command]
    process = subprocess.run(shell, stdin=closed_pipe, capture_output=True, env=environment)
    os.close(closed_pipe)
    assert (process.returncode == 7) is finishes, process.stderr[-500:]


def test_the_python_api_survives_a_broken_output():
    with redirect_stdout(io.TextIOWrapper(io.BytesIO(), "cp1252")) as narrow:
        call_in_child("builtins:print", "é答")
    assert narrow.buffer.getvalue() == b"\xe9\\u7b54\n"
    with open("/dev/full", "w") as full, redirect_stdout(full):
        call_in_child("builtins:print", "lost")
        assert os.path.samestat(os.fstat(full.fileno()), os.stat("/dev/full")), "the disk may have space later"


def test_each_part_and_each_cause_warns_once(capsys):
    with protect_output():
        for part, cause in (("table", "first"), ("table", "second"), ("time", "first"), ("power", "third")):
            with warn_on_error(part):
                raise KeyError(cause)
    first, second = capsys.readouterr().err.splitlines()
    assert "first" in first
    assert "third" in second


def test_interrupts_and_errors_of_the_work_are_raised():
    @contextmanager
    def fail_to_close():
        yield
        raise KeyError

    with pytest.raises(KeyboardInterrupt), warn_on_error("table"):
        raise KeyboardInterrupt
    with pytest.raises(ZeroDivisionError), open_display("table", fail_to_close):
        raise ZeroDivisionError
