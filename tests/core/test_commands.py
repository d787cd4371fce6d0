"""Suggested commands find the runs that they are about."""

from pathlib import Path

import pytest

from minrl.core.commands import expand_cli_commands, format_cli_command
from minrl.core.installation import minrl_executable


def test_default_paths_are_left_out_of_a_command(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MINRL_RUNS_DIR", "mine")
    assert format_cli_command("status", Path("mine")) == f"{minrl_executable()} status"
    found = format_cli_command("sync", Path.cwd() / "old runs", "http://localhost:5000")
    assert found == f"{minrl_executable()} sync --runs-dir 'old runs' --tracking-uri http://localhost:5000"


def test_each_command_of_a_sentence_names_the_runs_folder() -> None:
    found = expand_cli_commands("`minrl sweep a`, then `minrl claims a` on `score`", Path("b"), None)
    assert (
        found
        == f"`{minrl_executable()} sweep a --runs-dir b`, then `{minrl_executable()} claims a --runs-dir b` on `score`"
    )
