"""A later release may change any default or preset. An existing sweep keeps its own, and a new one does not."""

import pytest
from omegaconf import OmegaConf

from minrl.config import compose as composing
from minrl.records.directory import TrialRecord
from tests.sweeps.changing.cheap_trainer import Study


@pytest.fixture
def finished(tmp_path, monkeypatch):
    """Four trials with the learning rate 1e-4 and the clip range 0.2. The release after it has 0.5 and 0.3."""
    study = Study(tmp_path, monkeypatch)
    del study.settings["optim.lr"]
    study.submit()
    assert {rate for _, rate, _, _ in study.finished} == {1e-4}
    study.finished.clear()
    compose_presets = composing.compose_presets
    later = {"optim": {"lr": 0.5}, "algorithm": {"clip_ratio_high": 0.3}, "engine": {"micro_batch_tokens": 512}}
    monkeypatch.setattr(composing, "compose_presets", lambda choices: OmegaConf.merge(compose_presets(choices), later))
    monkeypatch.setattr("minrl.trainer.recording.trial_ids.hash_recipe", lambda recipe: repr(recipe.settings))
    return study


def read_configs(study, variant):
    return [TrialRecord(row.path).config() for row in study.rows() if row.variant == variant]


def test_an_existing_sweep_stays_finished(finished):
    ids = [row.trial_id for row in finished.rows()]
    assert "4 done before, 0 to run" in finished.submit()
    assert [row.trial_id for row in finished.rows()] == ids


def test_added_seeds_and_variants_get_the_recorded_settings(finished):
    finished.ideas["third"], finished.variants["c"], finished.seeds = 3, "third", [0, 1, 2]
    finished.submit()
    assert len(finished.finished) == 5
    configs = [config for variant in "abc" for config in read_configs(finished, variant)]
    assert {(config.optim.lr, config.algorithm.clip_ratio_high) for config in configs} == {(1e-4, 0.2)}
    assert "9 done before, 0 to run" in finished.submit()


@pytest.mark.parametrize(
    ("setting", "value", "rates"),
    [
        ("rollout.n", 2, [1e-4] * 4),
        ("optim.lr", 0.5, [0.5] * 4),
        ("optim.lr", 1e-4, []),
        ("trainer.checkpoint_every", 1, []),
    ],
)
def test_an_edit_changes_only_what_it_names(finished, setting, value, rates):
    finished.settings[setting] = value
    finished.submit()
    assert [rate for _, rate, _, _ in finished.finished] == rates
    assert {config.algorithm.clip_ratio_high for config in read_configs(finished, "a")} == {0.2}


def test_a_new_sweep_gets_the_new_defaults_and_reuses_no_stale_trial(finished):
    file = finished.folder / "week.yaml"
    file.write_text(file.read_text().replace("name: week", "name: later"))
    finished.minrl("sweep", "week.yaml", "--offline")
    assert [rate for _, rate, _, _ in finished.finished] == [0.5] * 4


def test_a_new_sweep_with_the_old_values_reuses_the_trials(finished):
    finished.settings |= {"optim.lr": 1e-4, "algorithm.clip_ratio_high": 0.2}
    finished.save()
    file = finished.folder / "week.yaml"
    file.write_text(file.read_text().replace("name: week", "name: later"))
    assert "4 of them are done in week" in finished.minrl("sweep", "week.yaml", "--offline")
    assert not finished.finished


def test_a_trial_whose_evaluation_has_changed_is_not_reused_under_its_name(tmp_path, monkeypatch):
    study = Study(tmp_path, monkeypatch)
    study.submit("--seeds", "0-1", "--variants", "a")
    study.submit("--variants", "a")  # b now has its ids
    study.settings["evaluation.every"] = 1
    study.submit()
    study.finished.clear()
    del study.settings["evaluation.every"]
    study.save()
    file = tmp_path / "week.yaml"
    file.write_text(file.read_text().replace("name: week", "name: later"))
    study.minrl("sweep", "week.yaml", "--offline")
    assert [value for value, *_ in study.finished] == [2, 2]
