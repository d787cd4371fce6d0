"""Sweeps of earlier releases resume with the settings and the base model that they began with."""

import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.records.directory import TrialRecord
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.running.submission import Submission, plan_sweep
from minrl.trainer.recording.base_model import base_model_metadata, find_recorded_base_id
from minrl.trainer.trial.run import run_trial
from tests.compatibility.conftest import Stored

BASE = "7f92195f01977d8a"
pytestmark = pytest.mark.parametrize("stored", ["1564c43"], indirect=True)


@pytest.fixture
def interrupted(stored: Stored, tmp_path: Path) -> Submission:
    """A copy of a sweep in which RAFT++ with seed 0 stands at step 30, and no other trial has begun."""
    shutil.copytree(stored.folder, tmp_path, dirs_exist_ok=True)
    return Submission(load_spec(tmp_path / "intr.yaml"), tmp_path / "runs")


def test_all_trials_start_from_the_stored_base_model(interrupted: Submission, stored: Stored) -> None:
    trials = plan_sweep(interrupted.with_choices(added_seeds=(2,))).trials
    assert [trial.base for trial in trials] == [BASE] * 6


def test_a_variant_that_has_not_begun_gets_the_settings_of_its_release(interrupted: Submission, stored: Stored) -> None:
    grpo, raftpp, *_ = (trial.config for trial in plan_sweep(interrupted).trials)
    assert grpo.algorithm == TrialRecord(stored.trial("grpo")).config().algorithm
    assert replace(grpo, algorithm=raftpp.algorithm) == raftpp


def test_an_added_variant_gets_the_settings_and_the_base_model_of_the_sweep(interrupted: Submission) -> None:
    variants = {**interrupted.spec.variants, "rloo": ("algorithm=rloo",)}
    _, raftpp, rloo, *_ = plan_sweep(replace(interrupted, spec=replace(interrupted.spec, variants=variants))).trials
    assert replace(rloo.config, algorithm=raftpp.config.algorithm) == raftpp.config
    assert rloo.base == raftpp.base


@pytest.mark.long
def test_a_trial_resumes_with_the_same_reference(interrupted: Submission) -> None:
    trial = plan_sweep(interrupted).trials[1]
    record = TrialRecord(interrupted.sweep_dir / trial.directory)
    steps = run_trial(
        trial.config, trial.identity, record.path, (interrupted.runs_dir / ".bases"), None, base=trial.base
    )
    assert next(steps).step == 31
    steps.close()
    *before, after = (line.metrics[keys.ROLLOUT_KL_K1] for line in record.metric_lines() if line.step)
    assert after < max(before)
    assert record.environment()["base_id"] == BASE


def test_a_record_cannot_name_a_folder_elsewhere(interrupted: Submission) -> None:
    trial = plan_sweep(interrupted).trials[1]
    record = TrialRecord(interrupted.sweep_dir / trial.directory)
    record.write_environment({"base_id": "../fin"})
    assert find_recorded_base_id(record, interrupted.runs_dir / ".bases") is None


def test_a_trial_does_not_continue_from_other_base_weights(interrupted: Submission, stored: Stored) -> None:
    base = interrupted.runs_dir / ".bases" / BASE
    record = TrialRecord(interrupted.sweep_dir / plan_sweep(interrupted).trials[1].directory)
    record.write_environment({**record.environment(), **base_model_metadata(record, base)})
    shutil.copy(stored.trial("grpo") / "policy" / "model.safetensors", base)
    with pytest.raises(ConfigError, match=r"other weights of its base model.*--retrain"):
        base_model_metadata(record, base)
