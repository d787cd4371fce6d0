"""A trial that takes more steps keeps its earlier end."""

import os
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from minrl.config import TrialConfig
from minrl.config.compose import compose
from minrl.records.checksums import CHECKSUMS_FILE, find_checksum_mismatches, write_checksums
from minrl.records.directory import ENDS_DIR, LifecycleState, MetricLine, TrialIdentity, TrialRecord, TrialStatus
from minrl.records.earlier_ends import find_earlier_end
from minrl.records.reevaluation import read_final_metrics, write_final_metrics
from minrl.records.repair import find_record_damage, repair_trial_record
from minrl.records.result_versions import RESULTS_VERSION
from minrl.trainer.recording.resuming import update_record_for_resume
from minrl.trainer.trial.run import run_trial

IDENTITY = TrialIdentity("s", "grpo", 0, "abc")


def read_files(folder: Path) -> dict[str, bytes]:
    return {str(file.relative_to(folder)): file.read_bytes() for file in folder.rglob("*") if file.is_file()}


@pytest.fixture
def finished(tmp_path: Path) -> TrialRecord:
    record = TrialRecord(tmp_path / "trial")
    record.create(compose(["trainer.steps=2"]), IDENTITY, {"code_hash": RESULTS_VERSION})
    for step in range(3):
        record.append_metrics(step, {"loss": step})
    write_final_metrics(record, MetricLine(2, 0, {"final": 0.5}), {})
    (record.path / "policy").mkdir()
    (record.path / "policy" / "weights").write_text("trained")
    write_checksums(record.path, record.permanent_files())
    record.write_status(TrialStatus(LifecycleState.done, 2, 2, 0, 0, 1, "here"))
    return record


@pytest.mark.long
@pytest.mark.parametrize("keep_state", ["true", "false"])
@pytest.mark.usefixtures("with_system_metrics")
def test_further_training_changes_no_byte_of_the_end(
    tiny_config: Callable[..., TrialConfig], bases_dir: Path, tmp_path: Path, keep_state: str
) -> None:
    trial = tmp_path / "trial"
    evaluation = ("evaluation.final_k=2", "evaluation.final_problems=4", "evaluation.average_power=1")
    short, long = (tiny_config(*evaluation, f"trainer.keep_state={keep_state}", f"trainer.steps={n}") for n in (2, 3))
    list(run_trial(short, IDENTITY, trial, bases_dir, None))
    before = {name: data for name, data in read_files(trial).items() if not name.startswith(("checkpoints", "alive"))}
    assert {"policies/averaged/model.safetensors", "final/step_2.parquet"} <= before.keys()
    list(run_trial(long, IDENTITY, trial, bases_dir, None))
    assert read_files(find_earlier_end(trial, 2)) == before
    assert (trial / "final" / "step_3.parquet").exists()
    assert find_earlier_end(trial, 3) is None


def test_the_end_survives_a_kill_at_any_write(finished: TrialRecord, tmp_path: Path) -> None:
    before, longer = read_files(finished.path), compose(["trainer.steps=4"])
    snapshots = []
    rename = os.replace

    def snapshot_and_rename(source: Path, target: Path) -> None:
        snapshots.append(shutil.copytree(finished.path, tmp_path / f"killed_{len(snapshots)}"))
        rename(source, target)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "replace", snapshot_and_rename)
        update_record_for_resume(finished, longer)
    assert len(snapshots) > 8
    for trial in snapshots:
        record = TrialRecord(trial)
        repair_trial_record(record, longer, IDENTITY)
        assert update_record_for_resume(record, longer).state is LifecycleState.interrupted
        record.append_metrics(3, {"loss": 3})
        assert os.listdir(trial / ENDS_DIR) == ["step_2"]
        assert read_files(find_earlier_end(trial, 2)) == before


@pytest.mark.parametrize("keep_models", [True, False])
def test_the_end_is_valid_with_and_without_models(finished: TrialRecord, keep_models: bool) -> None:
    update_record_for_resume(finished, compose(["trainer.steps=1"]))
    assert not (finished.path / ENDS_DIR).exists()
    update_record_for_resume(finished, compose(["trainer.steps=4", f"trainer.keep_earlier_models={keep_models}"]))
    end = TrialRecord(find_earlier_end(finished.path, 2))
    assert (end.path / "policy").exists() is keep_models
    assert (end.config().trainer.steps, read_final_metrics(end)) == (2, {"final": 0.5})
    assert (end.path / CHECKSUMS_FILE).exists()
    assert [*find_checksum_mismatches(end.path), *find_record_damage(end)] == []


def test_a_corrupted_model_stays_detectable(finished: TrialRecord) -> None:
    (finished.path / "policy" / "weights").write_text("corrupted")
    update_record_for_resume(finished, compose(["trainer.steps=4"]))
    assert [file.name for file in find_checksum_mismatches(find_earlier_end(finished.path, 2))] == ["weights"]
