"""Paths as a user writes them, for every command alike."""

from __future__ import annotations

from pathlib import Path

import pytest

from minrl.core.errors import ConfigError
from minrl.core.files import is_module_name, output_path, runs_directory


def test_a_tilde_is_the_users_home(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    assert runs_directory("~/runs") == output_path("~/runs") == tmp_path / "runs"
    with pytest.raises(ConfigError, match=r"^--runs-dir=~nosuchuser/x is no path: "):
        runs_directory("~nosuchuser/x")


@pytest.mark.parametrize("name", ["a b", "a:b", "a#b", "50%", "é", "a@b", "a?b", "a%20b"])
def test_a_runs_folder_may_have_an_odd_name(name: str) -> None:
    assert runs_directory(name) == Path(name)


@pytest.mark.parametrize("name", ["a\nb", "a\0b", "x" * 300, "\udc80"])
def test_one_that_the_store_could_not_lie_in_is_refused_in_one_line(name: str) -> None:
    with pytest.raises(ConfigError, match="--runs-dir") as refused:
        runs_directory(name)
    assert str(refused.value).isprintable()


def test_a_module_s_name_is_no_path() -> None:
    assert is_module_name("lab.tasks")
    assert not any(map(is_module_name, ("", ".", "..lab", "lab/tasks", "lab.", "import", "a b", "1a")))
