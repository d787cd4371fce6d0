"""The base model of an adapter is found after a move, and no other model is taken for it."""

import json

import pytest

from minrl.config.compose import compose
from minrl.core.errors import ConfigError
from minrl.records.directory import TrialIdentity, TrialRecord
from minrl.trainer.recording.adapter_base import find_adapter_base_model
from minrl.trainer.recording.content_hashes import _model_folder_hash, pretrained_model_hash


def write_model(folder, weights="1"):
    folder.mkdir(parents=True)
    (folder / "config.json").write_text("{}")
    (folder / "model.safetensors").write_text(weights)


def write_trial(project, base, **environment):
    trial, config = TrialRecord(project / "runs" / "single" / "grpo"), compose([f"model.path={base}"])
    trial.create(
        config,
        TrialIdentity("single", "grpo", 0, "0" * 16),
        {"model_contents": pretrained_model_hash(config.model), **environment},
    )
    (trial.path / "policy" / "adapter").mkdir(parents=True)
    (trial.path / "policy/adapter/adapter_config.json").write_text(json.dumps({"base_model_name_or_path": str(base)}))


def found(project):
    trial = TrialRecord(project / "runs" / "single" / "grpo")
    return find_adapter_base_model(trial.path / "policy", trial)


@pytest.mark.parametrize("place", ["runs/models/toy", "toy"])
def test_base_model_is_found_after_the_project_has_moved(tmp_path, place):
    write_model(tmp_path / "before" / place)
    write_trial(tmp_path / "before", tmp_path / "before" / place)
    after = (tmp_path / "before").rename(tmp_path / "after")
    write_model(tmp_path / "before" / place, weights="other")
    _model_folder_hash.cache_clear()  # as in a new process
    assert found(after) == str(after / place)
    (after / place / "config.json").unlink()
    with pytest.raises(ConfigError, match="--base FOLDER"):
        found(after)


def test_a_name_on_the_hub_stays(tmp_path):
    write_trial(tmp_path, "owner/model")
    assert found(tmp_path) == "owner/model"


def test_a_newer_commit_on_the_hub_is_not_the_base_model(tmp_path, monkeypatch):
    write_trial(tmp_path, "owner/model", model_commits=["old"])
    monkeypatch.setattr(
        "minrl.trainer.recording.adapter_base.find_cached_file", lambda _, file: tmp_path / "new" / file
    )
    with pytest.raises(ConfigError, match="owner/model"):
        found(tmp_path)
    write_model(tmp_path / "old")
    assert found(tmp_path) == str(tmp_path / "old")
