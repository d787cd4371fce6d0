"""The plan of the newest submission survives the loss of any one file."""

from collections.abc import Callable
from pathlib import Path

import pytest

from minrl.core.errors import DamagedError
from minrl.core.files import write_checksummed_json
from minrl.records.plan import PLAN_FILE, list_sweep_folders, read_plan, write_plan

FIRST = {"submission": "0001-0123abcd", "retrainings": []}
SECOND = {"submission": "0002-4567abcd", "retrainings": ["grpo"]}
NEWEST_FILE = "submissions/0002-4567abcd.json"
LOSSES: dict[str, Callable[[Path], object]] = {
    "deleted": Path.unlink,
    "emptied": lambda file: file.write_text(""),
    "edited": lambda file: file.write_text(file.read_text().replace("grpo", "raft")),
}


@pytest.fixture
def sweep_dir(tmp_path: Path) -> Path:
    for plan in (FIRST, SECOND):
        write_checksummed_json(tmp_path / "week" / "submissions" / f"{plan['submission']}.json", {"plan": plan})
        write_plan(tmp_path / "week", plan)
    return tmp_path / "week"


@pytest.mark.parametrize("name", [PLAN_FILE, NEWEST_FILE])
@pytest.mark.parametrize("loss", LOSSES)
def test_one_file_is_enough(sweep_dir: Path, name: str, loss: str) -> None:
    LOSSES[loss](sweep_dir / name)
    assert read_plan(sweep_dir) == SECOND
    assert list_sweep_folders(sweep_dir.parent) == [sweep_dir]


def test_an_older_plan_file_does_not_undo_a_submission(sweep_dir: Path) -> None:
    write_plan(sweep_dir, FIRST)
    assert read_plan(sweep_dir) == SECOND


def test_an_earlier_submission_does_not_replace_a_corrupted_one(sweep_dir: Path) -> None:
    (sweep_dir / PLAN_FILE).unlink()
    (sweep_dir / NEWEST_FILE).write_text("")
    with pytest.raises(DamagedError, match=NEWEST_FILE):
        read_plan(sweep_dir)


def test_a_sweep_without_submissions_has_its_plan_file(tmp_path: Path) -> None:
    write_plan(tmp_path / "old", {"trials": []})
    (tmp_path / "other" / "submissions").mkdir(parents=True)
    (tmp_path / "other" / "submissions" / "2024-final.json").write_text("{}")
    assert read_plan(tmp_path / "old") == {"trials": []}
    assert read_plan(tmp_path / "other") is None
    assert list_sweep_folders(tmp_path) == [tmp_path / "old"]
