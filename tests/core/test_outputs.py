"""Commands replace their own files, and keep those that the user has edited."""

from pathlib import Path

import pytest

from minrl.core.outputs import write_output


def read_folder(folder: Path) -> dict[str, str]:
    return {file.name: file.read_text() for file in folder.iterdir()}


def test_an_unedited_file_is_replaced(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    write_output(tmp_path / "paper" / "table.tex", "first")
    write_output(tmp_path / "paper" / "table.tex", "second")
    assert read_folder(tmp_path / "paper") == {"table.tex": "second"}
    assert not caplog.text


def test_each_edited_version_is_kept(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    file = tmp_path / "paper" / "table.tex"
    for edit in ("my caption", "my other caption"):
        write_output(file, "table")
        file.write_text(edit)
    write_output(file, "table")
    expected = {"table.tex": "table", "table.tex.bak": "my caption", "table.tex.bak-2": "my other caption"}
    assert read_folder(file.parent) == expected
    assert "kept as table.tex.bak-2" in caplog.text


@pytest.mark.parametrize(("content", "kept"), [("notes", {"notes.md.bak": "notes"}), ("new", {})])
def test_an_unknown_file_is_kept_unless_it_is_equal(tmp_path: Path, content: str, kept: dict[str, str]) -> None:
    (tmp_path / "paper").mkdir()
    (tmp_path / "paper" / "notes.md").write_text(content)
    write_output(tmp_path / "paper" / "notes.md", "new")
    assert read_folder(tmp_path / "paper") == {"notes.md": "new", **kept}
