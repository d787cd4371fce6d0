"""Finished policies as models in MLflow: sent once, read by MLflow itself, and wherever the runs folder lies."""

import shutil
from pathlib import Path

import pytest
import torch
from mlflow import MlflowClient
from mlflow.entities import LoggedModel
from transformers import AutoModelForCausalLM

from minrl.core import keys
from minrl.core.addresses import default_tracking_uri
from minrl.core.errors import DamagedError
from minrl.records.checksums import write_checksums
from minrl.records.directory import LifecycleState, MetricLine, TrialRecord
from minrl.records.reevaluation import write_final_metrics
from minrl.records.tracking.parent import sync_sweep_to_mlflow
from minrl.records.tracking.store import MlflowTarget, prepare_mlflow_store
from minrl.trainer.models.build import build_character_tokenizer, build_model
from minrl.trainer.recording.mlflow_models import log_policies_to_mlflow
from tests.records.tracking.conftest import EndedTrial


@pytest.fixture
def runs(tmp_path: Path, initialised_database: Path) -> Path:
    """With a store in it."""
    (tmp_path / "runs").mkdir()
    shutil.copy(initialised_database, tmp_path / "runs" / "mlflow.db")
    prepare_mlflow_store(default_tracking_uri(tmp_path / "runs"))
    return tmp_path / "runs"


@pytest.fixture
def trial(ended: EndedTrial, runs: Path) -> TrialRecord:
    """Done and mirrored, with a toy policy."""
    record, tokenizer = ended(), build_character_tokenizer()
    build_model(record.config().model, tokenizer, seed=0).save_pretrained(record.path / "policy")
    tokenizer.save_pretrained(record.path / "policy")
    write_checksums(record.path, (record.path / "policy").iterdir())
    sync_sweep_to_mlflow(MlflowTarget(default_tracking_uri(runs)), "demo", [record])
    return record


def _logged(runs: Path) -> list[LoggedModel]:
    client = MlflowClient(default_tracking_uri(runs))
    return list(client.search_logged_models([client.get_experiment_by_name(keys.EXPERIMENT).experiment_id]))


@pytest.mark.long
def test_mlflow_loads_a_policy_also_after_the_runs_folder_was_moved(
    trial: TrialRecord, runs: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    import mlflow.transformers  # slow, and needed here alone

    assert log_policies_to_mlflow(default_tracking_uri(runs), [trial]) == 1
    assert log_policies_to_mlflow(default_tracking_uri(runs), [trial]) == 0
    expected = AutoModelForCausalLM.from_pretrained(trial.path / "policy").state_dict()
    runs = runs.rename(runs.with_name("moved"))
    prepare_mlflow_store(default_tracking_uri(runs))
    (model,) = _logged(runs)
    assert model.params == {"sweep": "demo", "variant": "grpo", "seed": "0", "model": model.params["model"]}
    assert MlflowClient(default_tracking_uri(runs)).get_run(model.source_run_id).data.tags[keys.TAG_POINT] == "grpo"
    monkeypatch.setenv("MLFLOW_TRACKING_URI", default_tracking_uri(runs))
    loaded = mlflow.transformers.load_model(model.model_uri, device="cpu")
    assert loaded.tokenizer("12 + 7 =")["input_ids"] == build_character_tokenizer()("12 + 7 =")["input_ids"]
    assert all(torch.equal(weight, expected[name]) for name, weight in loaded.model.state_dict().items())
    assert str(runs.parent) not in next(runs.rglob("MLmodel")).read_text()


@pytest.mark.long
def test_a_model_has_the_weights_that_earned_its_accuracy(trial: TrialRecord, runs: Path) -> None:
    averaged, uri = trial.path / "policies" / "averaged", default_tracking_uri(runs)
    shutil.copytree(trial.path / "policy", averaged)
    expected = build_model(trial.config().model, build_character_tokenizer(), seed=1)
    expected.save_pretrained(averaged)
    accuracies = {"final/all/average_at_8": 0.25, "averaged/all/average_at_8": 0.5}
    write_final_metrics(trial, MetricLine(3, 2_000_000, accuracies), {})
    sync_sweep_to_mlflow(MlflowTarget(uri), "demo", [trial])
    assert log_policies_to_mlflow(uri, [trial]) == 1
    (model,) = _logged(runs)
    metrics = {metric.key: metric.value for metric in model.metrics}
    assert metrics == {keys.SCORE_PERCENT: 50, "averaged/all/average_at_8": 0.5}
    assert len(MlflowClient(uri).get_metric_history(model.source_run_id, keys.SCORE_PERCENT)) == 1
    loaded = AutoModelForCausalLM.from_pretrained(next(runs.rglob("MLmodel")).with_name("model"))
    torch.testing.assert_close(loaded.state_dict(), expected.state_dict(), rtol=0, atol=0)


@pytest.mark.long
def test_interrupted_upload_is_repeated(trial: TrialRecord, runs: Path) -> None:
    client = MlflowClient(default_tracking_uri(runs))
    experiment = client.get_experiment_by_name(keys.EXPERIMENT).experiment_id
    (run,) = client.search_runs([experiment], f"tags.`{keys.TAG_KIND}` = 'trial'")
    client.create_logged_model(experiment, trial.path.name, run.info.run_id)
    assert log_policies_to_mlflow(default_tracking_uri(runs), [trial]) == 1
    assert [model.status for model in _logged(runs)] == ["READY"]


def test_changed_weights_are_named_and_not_sent(trial: TrialRecord, runs: Path) -> None:
    weights = trial.path / "policy" / "model.safetensors"
    content = weights.read_bytes()
    weights.write_bytes(content[:-1] + bytes([content[-1] ^ 1]))
    with pytest.raises(DamagedError, match=r"model\.safetensors is damaged"):
        log_policies_to_mlflow(default_tracking_uri(runs), [trial])
    assert not _logged(runs)


def test_only_finished_trials_log_a_policy(ended: EndedTrial, runs: Path) -> None:
    assert log_policies_to_mlflow(default_tracking_uri(runs), [ended(state=LifecycleState.interrupted)]) == 0
