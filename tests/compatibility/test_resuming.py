"""Sweeps of earlier releases resume with the settings and the base model that they began with."""

from __future__ import annotations

import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from minrl.core import keys
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.trials import write_plan
from minrl.sweeps.running.preparation import Submission, build_submission_plan
from minrl.trainer.records.base_model import BASE_ID, base_model_metadata, find_recorded_base_id
from minrl.trainer.records.directory import TrialRecord
from minrl.trainer.records.result_versions import current_results_version
from minrl.trainer.trial.run import run_trial
from tests.compatibility.conftest import Stored

BASES = {"6d0a0c2": "8aaf02689d2f9622", "1564c43": "7f92195f01977d8a"}


@pytest.fixture
def interrupted(stored: Stored, tmp_path: Path) -> Submission:
    """A copy of a sweep in which RAFT++ with seed 0 stands at step 30, and no other trial has begun."""
    shutil.copytree(stored.folder, tmp_path, dirs_exist_ok=True)
    return Submission(load_spec(tmp_path / "intr.yaml"), tmp_path / "runs", None)


def test_all_trials_start_from_the_stored_base_model(interrupted: Submission, stored: Stored) -> None:
    trials = replace(interrupted, added_seeds=(2,)).plan_trials()
    assert [trial.base for trial in trials] == [BASES[stored.release]] * 6


def test_a_variant_that_has_not_begun_gets_the_settings_of_its_release(interrupted: Submission, stored: Stored) -> None:
    grpo, raftpp, *_ = (trial.config for trial in interrupted.plan_trials())
    assert grpo.algorithm == TrialRecord(stored.trial("grpo")).config().algorithm
    assert replace(grpo, algorithm=raftpp.algorithm) == raftpp


def test_an_added_variant_gets_the_settings_and_the_base_model_of_the_sweep(interrupted: Submission) -> None:
    variants = {**interrupted.spec.variants, "rloo": ("algorithm=rloo",)}
    _, raftpp, rloo, *_ = replace(interrupted, spec=replace(interrupted.spec, variants=variants)).plan_trials()
    assert replace(rloo.config, algorithm=raftpp.config.algorithm) == raftpp.config
    assert rloo.base == raftpp.base


@pytest.mark.long
def test_a_trial_resumes_with_the_same_reference(
    interrupted: Submission, stored: Stored, caplog: pytest.LogCaptureFixture
) -> None:
    trial = interrupted.plan_trials()[1]
    record = TrialRecord(interrupted.sweep_dir / trial.directory)
    steps = run_trial(trial.config, trial.identity, record.path, interrupted.bases_dir, None, base=trial.base)
    assert next(steps).step == 31
    steps.close()
    *before, after = (line.metrics[keys.ROLLOUT_KL_K1] for line in record.metric_lines() if line.step)
    assert after < max(before)
    assert record.environment()[BASE_ID] == BASES[stored.release]
    assert "another base model" not in caplog.text


def test_another_base_model_is_reported(
    interrupted: Submission, stored: Stored, caplog: pytest.LogCaptureFixture
) -> None:
    other = (interrupted.bases_dir / BASES[stored.release]).rename(interrupted.bases_dir / ("0" * 16))
    shutil.copy(stored.trial("grpo") / "policy" / "model.safetensors", other)
    base_model_metadata(TrialRecord(interrupted.sweep_dir / interrupted.plan_trials()[1].directory), other)
    assert "continues with another base model" in caplog.text


def test_a_record_cannot_name_a_folder_elsewhere(interrupted: Submission) -> None:
    trial = interrupted.plan_trials()[1]
    record = TrialRecord(interrupted.sweep_dir / trial.directory)
    record.write_environment({BASE_ID: "../fin"})
    assert find_recorded_base_id(record, trial.config, interrupted.bases_dir) is None


def test_trials_that_were_trained_again_keep_their_folders(interrupted: Submission, stored: Stored) -> None:
    again = replace(interrupted, rerun_changed=True)
    trials = again.plan_trials()
    assert (trials[0].base == BASES[stored.release]) == (stored.release == "1564c43")
    write_plan(again.sweep_dir, build_submission_plan(again, trials, ""))
    for trial in trials:
        shutil.rmtree(again.sweep_dir / trial.directory, ignore_errors=True)
        TrialRecord(again.sweep_dir / trial.directory).create(
            trial.config, trial.identity, {"code_hash": current_results_version()}
        )
    assert interrupted.plan_trials() == trials
