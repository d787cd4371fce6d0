"""Runs the commands in a page's ``console`` blocks, and puts their output below them.

All commands of a page run in order, in a copy of examples/. A comment before a block can hold these options:

- ``varies``: the output depends on the machine or takes minutes. Only `make guides` runs it.
- ``first N``, ``last N``: shows only these lines of each output. Dots stand for the rest, unless ``no dots``.
- ``exit N``: the commands end with this code.
- ``needs copies``: the commands read datasets from the folder that MINRL_GUIDE_COPIES names. Without it, they are
  left out.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).parents[2]
CONSOLE_BLOCK = re.compile(r"(?:<!-- output: (?P<options>[^>]*) -->\n)?```console\n(?P<body>.*?)```", re.DOTALL)
CLONE = "~/minrl"  # stands for the temporary folder in outputs
USER = "user"  # stands for the name of the user who runs the guides
COPIES_VARIABLE = "MINRL_GUIDE_COPIES"


def parse_commands(body: str) -> list[str]:
    """The commands of a block, each with its continuation lines."""
    return re.findall(r"^\$ ((?:.*\\\n)*.*)$", body, re.MULTILINE)


def refresh_console_outputs(text: str, everything: bool = False) -> str:
    """The page with today's outputs. everything: also runs the blocks whose output varies."""
    with tempfile.TemporaryDirectory() as folder:
        session = _ConsoleRunner(Path(folder), everything)
        return CONSOLE_BLOCK.sub(session.rewritten, text)


class _ConsoleRunner:
    """Runs a page's commands in a copy of examples/, and tracks the working directory."""

    def __init__(self, clone: Path, everything: bool) -> None:
        shutil.copytree(ROOT / "examples", clone / "examples", ignore=shutil.ignore_patterns("runs", "shared"))
        if COPIES_VARIABLE in os.environ:
            (clone / "copies").symlink_to(os.environ[COPIES_VARIABLE])
        self._clone, self._folder, self._everything = clone, clone, everything

    def rewritten(self, block: re.Match[str]) -> str:
        options, commands = block["options"] or "", parse_commands(block["body"])
        lacks_data = "needs copies" in options and COPIES_VARIABLE not in os.environ
        if lacks_data or ("varies" in options and not self._everything):
            for command in commands:
                self._change_folder(command)
            return block[0]
        body = "".join(
            f"$ {command}\n{_truncate_output(self._run_command(command, options), options)}" for command in commands
        )
        return f"{block.string[block.start() : block.start('body')]}{body}```"

    def _change_folder(self, command: str) -> bool:
        if command.startswith("cd "):
            self._folder /= command.removeprefix("cd ")
        return command.startswith("cd ")

    def _run_command(self, command: str, options: str) -> list[str]:
        if self._change_folder(command):
            return []
        environment = {name: value for name, value in os.environ.items() if not name.startswith(("MINRL_", "MLFLOW_"))}
        path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
        environment |= {"PATH": path, "COLUMNS": "110", "NO_COLOR": "1", "PYTHONUNBUFFERED": "1", "LOGNAME": USER}
        process = subprocess.run(
            ["bash", "-c", command],
            cwd=self._folder,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        if process.returncode != _parse_int_option("exit", options):
            raise RuntimeError(f"`{command}` exited with {process.returncode}:\n{process.stdout}")
        output = process.stdout.replace(str(self._clone), CLONE).replace(str(ROOT), CLONE)
        return [line.rstrip() for line in output.strip("\n").splitlines()]


def _parse_int_option(name: str, options: str) -> int:
    match = re.search(rf"{name} (\d+)", options)
    return int(match[1]) if match else 0


def _truncate_output(lines: list[str], options: str) -> str:
    first, last = _parse_int_option("first", options), _parse_int_option("last", options)
    if 0 < first + last < len(lines):
        dots = [] if "no dots" in options else ["..."]
        lines = [*lines[:first], *dots, *lines[len(lines) - last :]]
    return "".join(f"{line}\n" for line in lines)
