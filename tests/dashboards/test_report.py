"""What `minrl report` rejects before it writes a file. `test_page.py` opens a report in a browser."""

import sys
from pathlib import Path

import pytest

import minrl
from minrl.api.opening import BUILT_IN_ARCHIVE


def run(monkeypatch: pytest.MonkeyPatch, *arguments: object) -> int:
    """`minrl report` with these arguments in this process; returns its exit code."""
    monkeypatch.setattr(sys, "argv", ["minrl", "report", *map(str, arguments)])
    with pytest.raises(SystemExit) as ended:
        minrl.main()
    return int(ended.value.code or 0)


def test_a_page_is_not_written_over_a_folder(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(monkeypatch, BUILT_IN_ARCHIVE, "--out", tmp_path) == 2
    assert f"{tmp_path} is a folder: give the file to write" in capsys.readouterr().err


def test_a_folder_that_cannot_be_created_is_one_line(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "file").touch()
    assert run(monkeypatch, "real_model.zip", "--out", tmp_path / "file" / "x" / "page.html") == 2
    assert "cannot create the folder" in capsys.readouterr().err


def test_a_sweep_that_does_not_exist_writes_no_page(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(monkeypatch, f"{BUILT_IN_ARCHIVE}:factoral", "--out", tmp_path / "page.html") == 2
    assert "did you mean 'factorial' or 'factorial_base1'?" in capsys.readouterr().err
    assert list(tmp_path.iterdir()) == []
