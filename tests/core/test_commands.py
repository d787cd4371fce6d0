"""Suggested commands find the runs that they are about."""

from __future__ import annotations

from pathlib import Path

import pytest

from minrl.core.commands import command, with_commands
from minrl.core.installation import program


def test_only_other_places_than_the_defaults_are_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MINRL_RUNS_DIR", "mine")
    assert command("status", Path("mine")) == f"{program()} status"
    found = command("sync", Path.cwd() / "old runs", "http://localhost:5000")
    assert found == f"{program()} sync --runs-dir 'old runs' --tracking-uri http://localhost:5000"


def test_each_command_of_a_sentence_names_the_runs_folder() -> None:
    found = with_commands("`minrl sweep a`, then `minrl claims a` on `score`", Path("b"), None)
    assert found == f"`{program()} sweep a --runs-dir b`, then `{program()} claims a --runs-dir b` on `score`"
