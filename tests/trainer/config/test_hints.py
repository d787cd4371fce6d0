"""What a message suggests for a name that minrl does not know."""

from __future__ import annotations

from pathlib import Path

import pytest

from minrl.core.errors import ConfigError
from minrl.sweeps.file.spec import find_sweep_file
from minrl.trainer.config.compose import ALIASES_BY_KEY, compose
from minrl.trainer.config.machine import find_local_model_folder
from minrl.trainer.config.schema import default_settings


@pytest.mark.parametrize(
    ("key", "meant"),
    [
        ("optim.learning_rate", "optim.lr"),
        ("lr", "optim.lr"),
        ("num_generations", "rollout.n"),
        ("algorithm.beta", "algorithm.kl_loss_coef"),
        ("rollout.m", "rollout.n"),
    ],
)
def test_a_setting_is_suggested_by_what_other_trainers_call_it(key: str, meant: str) -> None:
    with pytest.raises(ConfigError, match=f"unknown key '{key}' \\(did you mean '{meant}'"):
        compose(["algorithm=grpo", f"{key}=1"])
    assert set(ALIASES_BY_KEY) <= {*default_settings(), "model.others.teacher"}


def test_local_sweep_file_is_suggested_before_a_built_in_one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("my_ablation.yaml").touch()
    with pytest.raises(ConfigError, match=r"no sweep file 'my_ablaton.yaml' \(did you mean 'my_ablation.yaml'\?\)"):
        find_sweep_file("my_ablaton.yaml")


def test_the_folder_of_a_trial_as_a_model_names_its_policy(tmp_path: Path) -> None:
    (tmp_path / "policy").mkdir()
    (tmp_path / "policy" / "config.json").touch()
    with pytest.raises(ConfigError, match=r"is the folder of a trial, whose model is in model\.path=\S+policy$"):
        find_local_model_folder(str(tmp_path))
