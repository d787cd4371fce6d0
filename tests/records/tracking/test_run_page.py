"""What the page of a trial's run shows besides its curves."""

import sys
import time
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
from mlflow import MlflowClient

from minrl.analysis.runs.load import load_sweep_runs
from minrl.core import keys
from minrl.records import system_metrics
from minrl.records.directory import MIRROR_FILE, LifecycleState, MetricLine
from minrl.records.reevaluation import write_final_metrics
from minrl.records.source import TrialSource, list_private_files, read_trial_source, write_trial_source
from minrl.records.tracking.mirror import MlflowMirror
from minrl.records.tracking.missing import find_unsynced_data
from minrl.records.tracking.parent import sync_sweep_to_mlflow
from minrl.records.tracking.store import MlflowTarget
from tests.mock_gpus import MockGpus


@pytest.fixture
def send(store_uri, seen):
    def send_and_read(record, **options):
        sync_sweep_to_mlflow(MlflowTarget(store_uri, **options), "demo", [record])
        (run,) = seen.live(store_uri)
        return run

    return send_and_read


@pytest.mark.usefixtures("with_system_metrics")
def test_a_run_has_its_source_data_accuracy_and_memory(ended, send, store_uri, monkeypatch):
    record = ended()
    write_trial_source(record.path, TrialSource("user1", "week.yaml", "a" * 40, False), {"/project/ideas.py": b"x = 1"})
    hashes = {"task.params.train=sums.csv": "d" * 16, "module ideas": "e" * 16}
    record.write_environment({**record.environment(), "inputs": {"hashes": hashes}})
    accuracies = {"final/all/average_at_8": 0.25, "averaged/all/average_at_8": 0.5}
    write_final_metrics(record, MetricLine(3, 2_000_000, accuracies), {})
    monkeypatch.setattr(system_metrics, "FIRST_PAUSE_S", 0.01)
    with system_metrics.record_system_metrics(record.path, has_gpus=False):
        while not system_metrics.read_system_metrics(record.path):
            time.sleep(0.01)

    run = send(record)
    assert (run.info.user_id, run.data.tags[keys.TAG_GIT_COMMIT]) == ("user1", "a" * 40)
    (data,) = run.inputs.dataset_inputs
    assert (data.dataset.name, data.dataset.digest) == ("train=sums.csv", "d" * 16)
    assert run.data.metrics[keys.SCORE_PERCENT] == 50
    assert run.data.metrics["system/trial_memory_usage_megabytes"] > 20
    assert [file.path for file in MlflowClient(store_uri).list_artifacts(run.info.run_id, "code")] == ["code/ideas.py"]
    assert not any(find_unsynced_data(MlflowTarget(store_uri), "demo", [record]))
    runs = load_sweep_runs(store_uri, "demo")
    assert set(runs.metrics["key"]) == {*record.metric_lines()[0].metrics, *accuracies}
    assert list(runs.runs["git_commit"]) == ["f" * 40], "results name minrl's commit"


@pytest.mark.parametrize(
    ("command", "evaluated", "before", "after"),
    [
        (None, {}, [25], [25]),
        ("python score.py", {"final/all/average_at_1": 0.5}, [], [50]),
        ("python score.py", {"final/length": 7.0}, [], [25]),
    ],
)
def test_the_score_of_a_custom_trainer_waits_for_its_evaluation(
    ended, send, store_uri, command, evaluated, before, after
):
    def list_scores():
        history = MlflowClient(store_uri).get_metric_history(send(record).info.run_id, keys.SCORE_PERCENT)
        return [point.value for point in history]

    record = ended()
    config = record.config()
    config.trainer.steps, config.program.evaluate = 4, command
    record.write_config(config)
    line = record.append_metrics(4, {"val/all/average_at_1": 0.25})
    assert list_scores() == before
    if evaluated:
        write_final_metrics(record, MetricLine(4, line.timestamp_ms + 1000, evaluated), {})
    assert list_scores() == after


def test_a_traceback_arrives_after_the_end_and_stays_text(ended, send, store_uri, tmp_path):
    record = ended(state=LifecycleState.failed)
    record.write_status(replace(record.status(), reason="KeyError: ![x](http://example.org)"))
    assert "Traceback" not in send(record).data.tags[keys.TAG_NOTE]
    (record.path / "log.txt").write_text("Traceback\n```\n<img src=x>\n")
    run = send(record)
    assert "\n\n    Traceback\n    ```\n    <img src=x>\n" in run.data.tags[keys.TAG_NOTE]
    assert "![x]" not in run.data.tags[keys.TAG_NOTE]
    copy = MlflowClient(store_uri).download_artifacts(run.info.run_id, "log.txt", str(tmp_path))
    assert Path(copy).read_text() == (record.path / "log.txt").read_text()


def test_a_continued_trial_keeps_what_a_user_wrote(ended, send, store_uri):
    record = ended()
    first = send(record, tags={"project": "sums", "stage": "pilot", "old": "yes"})
    written = {"checked": "yes", "stage": "main", keys.TAG_NOTE: "Looks odd"}
    for key, value in written.items():
        MlflowClient(store_uri).set_tag(first.info.run_id, key, value)
    (record.path / MIRROR_FILE).unlink()  # as a change of a setting does
    second = send(record, tags={"project": "code", "stage": "pilot"})
    assert second.info.run_id != first.info.run_id
    assert second.data.tags.items() >= (written | {"project": "code"}).items()
    assert "old" not in second.data.tags


def test_a_link_to_another_file_is_no_log(ended, tmp_path):
    record = ended()
    (tmp_path / "key").write_text("secret")
    (record.path / "log.txt").symlink_to(tmp_path / "key")
    assert list_private_files(record.path, logs=True, code=True) == []


def test_only_the_trials_own_gpus_are_measured(tmp_path, monkeypatch):
    driver = SimpleNamespace(
        NVMLError=RuntimeError,
        nvmlInit=lambda: None,
        nvmlDeviceGetHandleByUUID=lambda uuid: int(uuid[4]),
        nvmlDeviceGetMemoryInfo=lambda gpu: SimpleNamespace(used=gpu * 1e9),
        nvmlDeviceGetUtilizationRates=lambda gpu: SimpleNamespace(gpu=10 * gpu),
        nvmlDeviceGetPowerUsage=lambda gpu: gpu * 100_000,
    )
    monkeypatch.setitem(sys.modules, "pynvml", driver)
    MockGpus(tmp_path, monkeypatch).show(0, 0, 0, 0)
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "3")
    system_metrics._SystemSampler(tmp_path, has_gpus=True).sample_if_due()
    [line] = system_metrics.read_system_metrics(tmp_path)
    measured = {name: value for name, value in line.metrics.items() if "gpu" in name}
    assert measured == {
        "system/gpu_0_memory_usage_megabytes": 3000,
        "system/gpu_0_utilization_percentage": 30,
        "system/gpu_0_power_usage_watts": 300,
    }
    assert all(map(keys.is_page_metric, measured))


def test_stored_samples_of_source_and_system_metrics_open():
    folder = Path(__file__).with_name("stored_trial")
    assert read_trial_source(folder).name == "week.yaml"
    assert [line.step for line in system_metrics.read_system_metrics(folder)] == [0, 1]


def test_a_running_trial_sends_its_log_again_but_not_its_code(ended, store_uri, monkeypatch):
    record, sent = ended(), []
    write_trial_source(record.path, TrialSource("user1", "week.yaml", None, None), {"/project/ideas.py": b"x = 1"})
    (record.path / "log.txt").write_text("step 1")
    monkeypatch.setattr(MlflowClient, "log_artifact", lambda client, run, file, *_: sent.append(Path(file).name))
    monkeypatch.setattr("minrl.records.tracking.mirror.PAGE_SECONDS", 0)
    mirror = MlflowMirror(MlflowTarget(store_uri), record)
    (record.path / "log.txt").write_text("step 1, step 2")
    mirror.update()
    assert (sent.count("log.txt"), sent.count("ideas.py")) == (2, 1)
