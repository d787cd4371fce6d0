"""`minrl import` from the outside: what it shows and writes, and what the other commands make of it."""

import json
from pathlib import Path

import pytest

from minrl.api.opening import open_study
from tests.conftest import Minrl

DATA = Path(__file__).parents[2] / "analysis" / "imports" / "data"


def test_a_study_is_found_by_its_name(minrl: Minrl, tmp_path: Path) -> None:
    done = minrl("import", str(DATA / "long.csv"), "--name", "my_study")
    assert done.returncode == 0, done.stderr
    lines = [line.split() for line in done.stdout.splitlines()]
    at = next(place for place, line in enumerate(lines) if line[:2] == ["last", "step"])
    assert lines[at : at + 2] == [
        ["last", "step", "seed", "0", "seed", "1", "seed", "2", "seed", "3"],
        ["grpo", *["30"] * 4],
    ]
    assert "accuracy is val/all/average_at_1" in done.stdout
    compared = minrl("compare", "my_study", "--against", "grpo", "--metric", "accuracy", "--metric", "kl", "--details")
    assert "late held-out accuracy" in compared.stdout
    status = json.loads(minrl("status", "my_study", "--json").stdout)
    assert {(row["standing"], row["steps"]) for row in status} == {("done", 30)}
    assert len({row["trial_id"] for row in status}) == len(status)
    assert all("val/all/average_at_1" in row["metrics"] for row in status)
    study = open_study("my_study", tmp_path / "runs")
    assert study.compare("reinforce", "grpo", "accuracy").n == 4
    assert minrl("export", "my_study", "copy.zip").returncode == 0


def test_a_dry_run_writes_nothing(minrl: Minrl, tmp_path: Path) -> None:
    done = minrl("import", str(DATA / "wandb"), "--dry-run")
    assert done.returncode == 0, done.stderr
    assert "raftpp" in done.stdout
    assert list(tmp_path.iterdir()) == []


def test_a_name_is_taken_once(minrl: Minrl) -> None:
    asked = ("import", str(DATA / "final_scores.csv"), "--name", "scores")
    assert minrl(*asked).returncode == 0
    again = minrl(*asked)
    assert again.returncode == 2
    assert "give --force to replace it" in again.stderr
    assert minrl(*asked, "--force").returncode == 0


@pytest.mark.long
def test_pages_and_verdicts_take_an_imported_study(minrl: Minrl, tmp_path: Path) -> None:
    assert minrl("import", str(DATA / "long.csv"), "--name", "my_study").returncode == 0
    assert minrl("report", "my_study").returncode == 0
    assert minrl("figures", "my_study", "--no-png").returncode == 0
    assert minrl("report", "my_study", "--out", "page.html").returncode == 0
    claims = minrl("claims", "my_study")
    assert claims.returncode == 0
    assert "run the missing variants in your trainer" in " ".join(claims.stdout.split())
    assert (tmp_path / "runs" / "my_study" / "figures" / "index.html").is_file()
