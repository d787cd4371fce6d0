"""`minrl submit` with a sweep file whose trials are a command."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from minrl.sweeps.file.spec import load_spec

SWEEP = "{name: mine, command: 'sh bin/train.sh {seed} {dir}', variants: {a: {}}, seeds: [0]}"


@pytest.fixture
def file(tmp_path: Path) -> Path:
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin" / "train.sh").write_text("exit 0")
    file = tmp_path / "mine.yaml"
    file.write_text(SWEEP)
    return file


def test_consent_is_requested_on_the_submitting_machine(minrl: Callable[..., tuple[int, str]], file: Path) -> None:
    code, printed = minrl("submit", str(file), "--address", "http://127.0.0.1:1", "--runs-dir", "/shared/runs")
    assert code == 2
    assert "runs the command `sh bin/train.sh {seed} {dir}`: add --allow-command if you trust it" in printed


@pytest.mark.long
def test_the_job_brings_the_scripts_that_the_command_names(file: Path) -> None:
    from minrl.sweeps.ray_tune.clusters.jobs import _build_job_folder  # here, as it imports Ray

    with _build_job_folder(load_spec(file), file) as folder:
        assert Path(folder, "bin", "train.sh").read_text() == "exit 0"


def test_a_job_has_the_folder_of_a_reward_function(tmp_path: Path) -> None:
    from minrl.sweeps.ray_tune.clusters.jobs import _build_job_folder  # here, as it imports Ray

    (tmp_path / "my-code").mkdir()
    for name in ("reward.py", "helper.py", "data.csv"):
        (tmp_path / "my-code" / name).touch()
    file = tmp_path / "sweep.yaml"
    file.write_text("name: s\nscale: tiny\nvariants: {a: ['task.reward=my-code/reward.py:f']}\nseeds: [0]\n")
    with _build_job_folder(load_spec(file), file) as folder:
        assert {each.name for each in Path(folder, "my-code").iterdir()} == {"reward.py", "helper.py"}
