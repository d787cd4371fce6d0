"""`minrl submit` with a sweep file whose trials are a command."""

from collections.abc import Callable
from pathlib import Path

import pytest

from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.ray_tune.clusters.job_files import copy_sweep_files
from tests.in_process import own_modules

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


def test_the_job_brings_the_scripts_that_the_command_names(
    file: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    job = tmp_path_factory.mktemp("job")
    assert copy_sweep_files(load_spec(file), file, [], job) == []
    assert (job / "bin" / "train.sh").read_text() == "exit 0"
    (file.parent / "bin" / "train.sh").chmod(0o600)
    assert copy_sweep_files(load_spec(file), file, [], job) == ["bin/train.sh"]


@pytest.mark.parametrize("is_option", [False, True])
def test_a_job_has_a_reward_function_with_its_folder_and_imports(tmp_path: Path, is_option: bool) -> None:
    project, job = tmp_path / "project", tmp_path / "job"
    code = {"my-code/reward.py": "import utils.weights", "my-code/helper.py": "", "utils/weights.py": "FACTOR = 1"}
    for name, text in (code | {"my-code/data.csv": "", "other/unused.py": ""}).items():
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / name).write_text(text)
    file, setting = project / "sweep.yaml", ["task.reward=my-code/reward.py:f"]
    file.write_text(f"name: s\nscale: tiny\nvariants: {{a: {[] if is_option else setting}}}\nseeds: [0]\n")
    with own_modules():
        copy_sweep_files(load_spec(file), file, setting if is_option else [], job)
    assert {str(path.relative_to(job)) for path in job.rglob("*.*")} == {"sweep.yaml", *code}
