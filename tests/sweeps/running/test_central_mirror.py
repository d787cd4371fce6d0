"""Trials of other machines in a SQLite store that only the sweep's own process writes to."""

import shutil
import time
from dataclasses import replace
from pathlib import Path

import pytest
from mlflow import MlflowClient
from mlflow.entities import Run

from minrl.config.compose import compose
from minrl.core import keys
from minrl.records.directory import MIRROR_FILE, LifecycleState, TrialIdentity, TrialRecord, TrialStatus
from minrl.records.reevaluation import write_final_metrics
from minrl.records.tracking.store import MlflowTarget, prepare_mlflow_store
from minrl.sweeps.running import central_mirror
from minrl.sweeps.running.central_mirror import mirror_trials_to_mlflow


def wait_for(client: MlflowClient, points: int) -> Run:
    """The only live run, once it has as many points."""
    experiment = client.get_experiment_by_name(keys.EXPERIMENT).experiment_id
    deadline = time.monotonic() + 30
    while time.monotonic() < deadline:
        live = [run for run in client.search_runs([experiment]) if keys.TAG_SUPERSEDED not in run.data.tags]
        if len(live) == 1 and len(client.get_metric_history(live[0].info.run_id, "reward/mean")) == points:
            return live[0]
        time.sleep(0.02)
    raise AssertionError(f"{points} points did not arrive")


@pytest.mark.long
def test_metrics_and_files_arrive_while_the_trial_runs(
    tmp_path: Path, initialised_database: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(central_mirror, "MIRROR_INTERVAL_S", 0.02)
    shutil.copy(initialised_database, tmp_path / "mlflow.db")
    uri = f"sqlite:///{tmp_path}/mlflow.db"
    prepare_mlflow_store(uri)
    client = MlflowClient(uri)
    record = TrialRecord(tmp_path / "demo" / "grpo-seed0")
    with mirror_trials_to_mlflow(lambda: [record.path, tmp_path / "demo" / "not-begun"], MlflowTarget(uri)):
        record.create(compose(["algorithm=grpo"]), TrialIdentity("demo", "grpo", 0, "0" * 16), {})
        record.write_status(TrialStatus(LifecycleState.running, 0, 9, 1.0, 2.0, 1, "far.away"))
        record.append_metrics(0, {"reward/mean": 0.5})
        first = wait_for(client, points=1)
        (record.path / "eval" / "step_1.json").write_text("{}")
        record.append_metrics(1, {"reward/mean": 0.75})
        assert wait_for(client, points=2).info.run_id == first.info.run_id
        (
            record.path / MIRROR_FILE
        ).unlink()  # the trial resumed with other settings, which MLflow cannot change in a run
        record.append_metrics(2, {"reward/mean": 1.0})
        assert wait_for(client, points=3).info.run_id != first.info.run_id
    assert [file.path for file in client.list_artifacts(first.info.run_id, "eval")] == ["eval/step_1.json"]


def test_a_run_ends_with_its_job_and_not_with_an_earlier_attempt(
    tmp_path: Path, store_uri: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(central_mirror, "MIRROR_INTERVAL_S", 0.02)
    prepare_mlflow_store(store_uri)
    client, record = MlflowClient(store_uri), TrialRecord(tmp_path / "demo" / "grpo-seed0")
    record.create(compose(["algorithm=grpo"]), TrialIdentity("demo", "grpo", 0, "0" * 16), {})
    record.append_metrics(0, {"reward/mean": 0.5})
    record.write_status(TrialStatus(LifecycleState.interrupted, 0, 1, 1.0, 2.0, 1, "far.away"))
    running = [record.path]
    with mirror_trials_to_mlflow(running.copy, MlflowTarget(store_uri), list_ended=lambda: [record.path]):
        time.sleep(0.3)
        assert not (record.path / MIRROR_FILE).exists()
        record.write_status(TrialStatus(LifecycleState.running, 0, 1, 1.0, 2.0, 1, "far.away"))
        assert wait_for(client, points=1).info.status == "RUNNING"
        last = record.append_metrics(1, {"reward/mean": 0.75})
        write_final_metrics(record, replace(last, metrics={"final/all/accuracy": 0.25}), {})
        record.write_status(TrialStatus(LifecycleState.done, 1, 1, 1.0, 3.0, 1, "far.away"))
        running.clear()
        while (run := wait_for(client, points=2)).info.status != "FINISHED":  # or pytest ends it
            time.sleep(0.02)
    assert (run.data.metrics["final/all/accuracy"], run.info.end_time) == (0.25, 3000)


def test_metrics_of_a_running_trial_are_read_from_an_offset(tmp_path: Path) -> None:
    record = TrialRecord(tmp_path)
    assert record.metrics_since(0) == ([], 0)
    lines = [record.append_metrics(step, {"reward/mean": step / 4}) for step in range(3)]
    found, place = record.metrics_since(0)
    assert (found, place) == (lines, (tmp_path / "metrics.jsonl").stat().st_size)
    with open(tmp_path / "metrics.jsonl", "ab") as file:
        file.write(b'{"crc32": 1')  # the next line is on its way
    assert record.metrics_since(place) == ([], place)
    record.repair_metrics()
    newest = record.append_metrics(3, {"reward/mean": 1.0})
    assert record.metrics_since(place)[0] == [newest]
    record.replace_metrics(lines[:1])
    assert record.metrics_since(place) == ([], 0)
