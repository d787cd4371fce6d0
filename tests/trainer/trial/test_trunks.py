"""Trials that continue another variant: the common beginning is trained once, and changes no result."""

import shutil

import pytest

from minrl import ConfigError
from minrl.config.trunks import NO_FORKS, ForkPlan, embed_trunk_configs
from minrl.records.directory import TrialIdentity, TrialRecord
from minrl.trainer.recording.trial_ids import compute_trial_id
from minrl.trainer.trial import run as running
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from tests.trainer.trial.test_run import numbers, policy

VARIANTS = {
    "grpo": ["algorithm=grpo"],
    "same": ["algorithm=grpo", "trainer.start_from=grpo@2"],
    "raftpp": ["algorithm=raftpp", "trainer.start_from=grpo@2"],
    "back": ["algorithm=grpo", "trainer.start_from=raftpp@3"],
}


@pytest.fixture
def config_of(tiny_config):
    def config(label, *more):
        return embed_trunk_configs(tiny_config("trainer.steps=4", *VARIANTS[label], *more), config)

    return config


@pytest.fixture
def train(config_of, tiny_config, bases_dir, tmp_path, monkeypatch):
    """Returns the record, and the numbers of the steps that were really taken."""
    ensure_base_model(tiny_config(), bases_dir)
    shutil.copytree(bases_dir, tmp_path / "bases", ignore=shutil.ignore_patterns("trunks"))
    steps, real = [], running.train_step
    monkeypatch.setattr(running, "train_step", lambda number, *rest: steps.append(number) or real(number, *rest))

    def trained(label, folder="sweep", forks=NO_FORKS):
        steps.clear()
        config, path = config_of(label), tmp_path / folder / label
        identity = TrialIdentity(folder, label, 0, compute_trial_id(config))
        [*running.run_trial(config, identity, path, tmp_path / "bases", None, forks=forks)]
        return TrialRecord(path), [*steps]

    return trained


def test_a_fork_with_equal_settings_is_its_trunk_and_each_step_is_trained_once(train):
    alone, _ = train("grpo", "alone")
    same, first = train("same")
    grpo, second = train("grpo", forks=ForkPlan(own=(2,)))
    raftpp, third = train("raftpp")
    assert (first, second, third) == ([1, 2, 3, 4], [3, 4], [3, 4])
    for each in (same, grpo):  # so the optimizer's state and the order of problems were taken over
        assert (numbers(each), policy(each)) == (numbers(alone), policy(alone))
    assert numbers(raftpp)[:3] == numbers(alone)[:3]
    assert policy(raftpp) != policy(alone)


@pytest.mark.long
def test_a_retraining_trains_its_trunks_again_once(train):
    train("back")
    forks = ForkPlan(retraining="first")
    assert (train("back", "again", forks)[1], train("same", "again", forks)[1]) == ([1, 2, 3, 4], [3, 4])


@pytest.mark.long
def test_a_fork_can_be_a_trunk(train):
    (back, steps), (raftpp, _) = train("back"), train("raftpp")
    assert steps == [1, 2, 3, 4]
    assert numbers(back)[:4] == numbers(raftpp)[:4]
    assert numbers(back)[4] != numbers(raftpp)[4]


def test_the_id_of_a_fork_covers_its_trunk(config_of, monkeypatch):
    before = compute_trial_id(config_of("back"))
    monkeypatch.setitem(VARIANTS, "grpo", ["algorithm=grpo", "optim.lr=0.1"])
    assert compute_trial_id(config_of("back")) != before


@pytest.mark.parametrize(
    ("setting", "named"),
    [
        ("trainer.start_from=grpo@9", "no checkpoint"),
        ("trainer.steps=2", "trainer.steps"),
        ("model.lora_rank=4", "model.lora_rank"),
        ("optim.optimizer=sgd", "optim.optimizer"),
        ("algorithm=ppo", "critic"),
        ("seed=1", "seed"),
    ],
)
def test_a_fork_that_cannot_continue_its_trunk_is_rejected(setting, named, config_of):
    with pytest.raises(ConfigError, match=named):
        config_of("same", setting)
