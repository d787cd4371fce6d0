"""git ignores a new runs folder, and never a folder with the user's files."""

import subprocess
from pathlib import Path

import pytest


def list_untracked(folder: Path) -> set[str]:
    subprocess.run(["git", "init"], cwd=folder, check=True, capture_output=True)
    command = ["git", "ls-files", "--others", "--exclude-standard"]
    return set(subprocess.run(command, cwd=folder, check=True, capture_output=True, text=True).stdout.split())


@pytest.mark.parametrize("exists", [False, True])
def test_a_new_folder_is_ignored_until_the_user_objects(recorded_here, write_spec, minrl, exists: bool) -> None:
    if exists:
        recorded_here.mkdir()
    assert minrl("sweep", str(write_spec()), "--offline")[0] == 0
    assert not any(name.startswith("runs/") for name in list_untracked(recorded_here.parent))
    (recorded_here / ".gitignore").unlink()
    assert minrl("sweep", str(write_spec()), "--offline")[0] == 0
    assert "runs/small/plan.json" in list_untracked(recorded_here.parent)


def test_the_users_files_are_not_ignored(recorded_here, write_spec, minrl) -> None:
    recorded_here.mkdir()
    (recorded_here / "plot.py").touch()
    assert minrl("sweep", str(write_spec()), "--offline")[0] == 0
    assert "runs/plot.py" in list_untracked(recorded_here.parent)


def test_a_command_on_results_creates_an_ignored_folder(tmp_path: Path, minrl) -> None:
    (tmp_path / "scores.csv").write_text("variant,seed,step,accuracy\na,0,1,0.5\nb,0,1,0.6\n")
    assert minrl("status")[0] == 2
    assert not (tmp_path / "runs").exists()
    code, printed = minrl("report", "scores.csv")
    assert code == 0, printed
    assert (tmp_path / "runs" / ".gitignore").exists()
