"""Paths as a user writes them, for every command alike."""

import errno
import os
from pathlib import Path

import pytest

from minrl.core.errors import ConfigError
from minrl.core.files import atomic_folder, is_module_name, parse_output_path, parse_runs_dir


def test_a_tilde_is_the_users_home(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    assert parse_runs_dir("~/runs") == parse_output_path("~/runs") == tmp_path / "runs"
    with pytest.raises(ConfigError, match=r"^--runs-dir=~nosuchuser/x is no path: "):
        parse_runs_dir("~nosuchuser/x")


@pytest.mark.parametrize("name", ["a b", "a:b", "a#b", "50%", "é", "a@b", "a?b", "a%20b"])
def test_a_runs_folder_may_have_an_odd_name(name: str) -> None:
    assert parse_runs_dir(name) == Path(name)


@pytest.mark.parametrize("name", ["a\nb", "a\0b", "x" * 300, "\udc80"])
def test_a_runs_folder_that_is_invalid_in_a_uri_is_rejected(name: str) -> None:
    with pytest.raises(ConfigError, match="--runs-dir") as refused:
        parse_runs_dir(name)
    assert str(refused.value).isprintable()


def test_a_path_is_not_a_module_name() -> None:
    assert is_module_name("lab.tasks")
    assert not any(map(is_module_name, ("", ".", "..lab", "lab/tasks", "lab.", "import", "a b", "1a")))


def test_a_folder_appears_only_after_all_its_files_are_on_disk(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    policy, synced = tmp_path / "policy", []
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.append((os.read(descriptor, 9), policy.exists())))
    with atomic_folder(policy) as folder:
        (folder / "model.safetensors").write_bytes(b"weights")
        (folder / "adapter").mkdir()
        (folder / "adapter" / "config.json").write_bytes(b"{}")
    assert sorted(synced) == [(b"weights", False), (b"{}", False)]
    assert (policy / "model.safetensors").read_bytes() == b"weights"


def test_a_folder_that_the_disk_rejects_does_not_appear(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    def sync(descriptor: int) -> None:
        raise OSError(errno.EDQUOT, "Disk quota exceeded")

    monkeypatch.setattr(os, "fsync", sync)
    with pytest.raises(OSError, match="quota"), atomic_folder(tmp_path / "policy") as folder:
        (folder / "model.safetensors").write_bytes(b"weights")
    assert not list(tmp_path.iterdir())
