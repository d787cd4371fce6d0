"""The example of docs/reference/custom_algorithms.md runs as it stands there."""

import re
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest
import yaml

from minrl.config import TrialConfig
from minrl.config.compose import compose
from minrl.records.directory import TrialIdentity, TrialRecord
from minrl.trainer.algorithm.smoke_test import check_custom_functions
from minrl.trainer.trial.run import run_trial
from tests.conftest import Minrl

PAGE = Path(__file__).parents[3] / "docs" / "reference" / "custom_algorithms.md"


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """With the files of the page, each of which begins with its name."""
    for name, text in re.findall(r"```\w+\n# ([\w.]+)\n(.*?)```", PAGE.read_text(), re.DOTALL):
        (tmp_path / name).write_text(text)
    shutil.copy(PAGE.parents[2] / "sweeps" / "specs" / "my_method.py", tmp_path)
    monkeypatch.chdir(tmp_path)
    return tmp_path


def test_every_variant_of_the_page_can_be_trained(folder: Path) -> None:
    variants = yaml.safe_load((folder / "my_idea.yaml").read_text())["variants"]
    for overrides in variants.values():
        check_custom_functions(compose(overrides).algorithm, (4, 1))
    assert len(variants) == 4


@pytest.mark.long
@pytest.mark.parametrize("name", ["my_idea"])
def test_the_sweeps_of_the_page_pass_all_checks(name: str, folder: Path, minrl: Minrl) -> None:
    done = minrl("sweep", str(folder / f"{name}.yaml"), "--dry-run")
    assert done.returncode == 0, done.stderr
    assert f"{name}:" in done.stdout


@pytest.mark.long
def test_the_functions_of_the_page_train(
    folder: Path, tiny_config: Callable[..., TrialConfig], bases_dir: Path
) -> None:
    custom = ("algorithm.loss=my_idea:loss", "algorithm.advantage=my_idea:advantages")
    custom += ("algorithm.step=my_method:train",)
    config = tiny_config("algorithm=reinforce", *custom, "algorithm.advantage_params.penalty=0.01")
    identity = TrialIdentity("s", "mine", 0, "0" * 16)
    [*_, status] = run_trial(config, identity, folder / "trial", bases_dir, None)
    assert status.state == "done"
    assert TrialRecord(folder / "trial").metric_lines()[-1].metrics["actor/ratio"] == pytest.approx(1, abs=0.1)
