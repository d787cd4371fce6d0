"""What a message suggests for a name that minrl does not know."""

from pathlib import Path

import pytest

from minrl.config.compose import compose
from minrl.config.machine import find_local_model_folder
from minrl.config.ported_settings import SYNONYMS_BY_KEY, TRL_SETTINGS, VERL_SETTINGS
from minrl.config.schema import default_settings
from minrl.core.errors import ConfigError
from minrl.sweeps.file.spec import find_sweep_file


@pytest.mark.parametrize(
    ("key", "meant"),
    [
        ("optim.learning_rate", "optim.lr"),
        ("lr", "optim.lr"),
        ("num_generations", "rollout.n"),
        ("algorithm.beta", "algorithm.kl_loss_coef"),
        ("algorithm.kl_ctrl.kl_coef", "algorithm.kl_reward_coef"),
        ("actor_rollout_ref.actor.kl_loss_coef", "algorithm.kl_loss_coef"),
        ("actor_rollout_ref.actor.optim.lr", "optim.lr"),
        ("critic.optim.lr", "algorithm.critic_lr_scale"),
        ("trainer.save_freq", "trainer.keep_policy_every"),
        ("rollout.m", "rollout.n"),
    ],
)
def test_a_setting_is_suggested_by_what_other_trainers_call_it(key: str, meant: str) -> None:
    with pytest.raises(ConfigError, match=f"unknown key '{key}' \\(did you mean '{meant}'"):
        compose(["algorithm=grpo", f"{key}=1"])


def test_all_suggested_settings_exist() -> None:
    suggested = {*SYNONYMS_BY_KEY, *(setting.key for setting in (*TRL_SETTINGS, *VERL_SETTINGS))}
    assert suggested - set(default_settings()) == {"model.others.teacher", "task.reward_params", "rollout"}


@pytest.mark.parametrize(
    ("key", "advice"),
    [
        ("actor_rollout_ref.actor.optim.lr_warmup_steps", "warmup_updates.*multiply by trainer.updates_per_step"),
        ("optim.lr_warmup_steps", "multiply by trainer.updates_per_step"),
        ("optim.warmup_steps", r"'optim.warmup_updates'\?\)$"),
        ("max_steps", "divide by trainer.updates_per_step"),
        ("model.vocab_size", "its sizes in its config.json"),
        ("algorithm.kl_coef", "kl_loss_coef for a KL loss, or algorithm.kl_reward_coef"),
    ],
)
def test_a_hint_names_what_differs_between_trainers(key: str, advice: str) -> None:
    with pytest.raises(ConfigError, match=advice):
        compose([f"{key}=10"])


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
