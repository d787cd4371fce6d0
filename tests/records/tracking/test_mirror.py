"""The mirror against real stores: SQLite files, and an MLflow server that is killed and started again."""

import contextlib
import json
import logging
import math
import os
import signal
import sqlite3
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from mlflow import MlflowClient
from mlflow.entities import Run
from mlflow.exceptions import MlflowException
from mlflow.protos.databricks_pb2 import BAD_REQUEST

from minrl.config.compose import compose, flatten_config
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.files import write_json
from minrl.records.directory import MIRROR_FILE, LifecycleState, TrialIdentity, TrialRecord, TrialStatus
from minrl.records.samples import SampleRow, write_samples
from minrl.records.tracking import mirror
from minrl.records.tracking.annotations import escape_markup
from minrl.records.tracking.contents import read_mirror_file
from minrl.records.tracking.mirror import MlflowMirror
from minrl.records.tracking.parent import (
    SweepRunSummary,
    ensure_sweep_run,
    finish_sweep_run,
    sync_sweep_to_mlflow,
)
from minrl.records.tracking.store import MlflowTarget, prepare_mlflow_store
from minrl.trainer.recording.trial_ids import compute_trial_id
from tests.ports import free_port

CONFIG = compose(["algorithm=grpo", "seed=3"])
IDENTITY = TrialIdentity("demo", "grpo", 3, compute_trial_id(CONFIG), {"rollout.n": 8})
ENVIRONMENT = {"git_commit": "f" * 40, "git_dirty": True, "code_hash": "c0de", "hardware": "2 cores", "python": "3.11"}


def _record(path: Path) -> TrialRecord:
    record = TrialRecord(path)
    record.create(CONFIG, IDENTITY, ENVIRONMENT)
    return record


@pytest.fixture
def record(tmp_path: Path) -> TrialRecord:
    return _record(tmp_path / "demo" / "grpo-seed3")


def _append(record: TrialRecord, steps: range) -> None:
    for step in steps:
        record.append_metrics(step, {"reward/mean": step / 3, "rollout/entropy": 1 / (step + 1)})


def _runs(uri: str, **tags: str) -> list[Run]:
    client = MlflowClient(uri)
    experiment = client.get_experiment_by_name(keys.EXPERIMENT)
    found = client.search_runs([experiment.experiment_id])
    return [run for run in found if all(run.data.tags.get(f"minrl.{key}") == value for key, value in tags.items())]


def _points(uri: str, run_id: str, key: str = "reward/mean") -> list[tuple[int, int, float]]:
    history = MlflowClient(uri).get_metric_history(run_id, key)
    return sorted((point.step, point.timestamp, point.value) for point in history)


def _expected(record: TrialRecord, key: str = "reward/mean") -> list[tuple[int, int, float]]:
    return [(line.step, line.timestamp_ms, line.metrics[key]) for line in record.metric_lines() if key in line.metrics]


def _rows(tmp_path: Path) -> int:
    with contextlib.closing(sqlite3.connect(tmp_path / "mlflow.db")) as database:
        return int(database.execute("SELECT count(*) FROM metrics").fetchone()[0])


# --- a run and what it holds ----------------------------------------------------------------------------------------


def test_a_trial_is_one_run_with_its_tags_and_parameters(store_uri: str, record: TrialRecord) -> None:
    parent = ensure_sweep_run(store_uri, "demo", {"trials": [{"trial_id": IDENTITY.trial_id}]})
    MlflowMirror(MlflowTarget(store_uri, parent), record)
    (run,) = _runs(store_uri, kind="trial")
    assert run.info.status == "RUNNING"
    assert run.info.run_name == "grpo-n=8-seed3"
    assert run.data.tags[keys.TAG_PARENT] == parent
    assert run.data.tags[keys.TAG_TRIAL_ID] == IDENTITY.trial_id
    assert json.loads(run.data.tags[keys.TAG_AXES]) == {"rollout.n": 8}
    assert run.data.tags[keys.TAG_GIT_DIRTY] == "true"
    assert set(run.data.params) == set(flatten_config(CONFIG))
    assert run.data.params["algorithm.clip_ratio_c"] == "null"
    assert run.data.params["algorithm.keep_all_correct"] == "true"
    assert run.data.params["algorithm.normalize"] == "group_std"


def test_a_run_says_its_model_its_task_and_its_heldout_problems(store_uri: str, tmp_path: Path) -> None:
    own = ["model.path=/models/qwen-0.5b", "task=own", "task.name=parity:Parity"]
    record = TrialRecord(tmp_path / "demo" / "own")
    record.create(compose(own), IDENTITY, ENVIRONMENT)
    run = MlflowMirror(MlflowTarget(store_uri), record)
    (found,) = _runs(store_uri, model="qwen-0.5b", task="parity:Parity")
    assert keys.TAG_HELDOUT not in found.data.tags
    assert found.data.tags[keys.TAG_NOTE].endswith(escape_markup("qwen-0.5b; parity:Parity"))
    record.write_heldout_count(40)
    record.write_environment({**record.environment(), "deterministic": "held", "base_weights": "c0ffee"})
    run.update()
    (found,) = _runs(store_uri, heldout="40", deterministic="held")
    assert found.data.params[keys.PARAM_BASE_WEIGHTS] == "c0ffee"
    assert found.data.tags[keys.TAG_NOTE].endswith(escape_markup("qwen-0.5b; parity:Parity, 40 held-out problems"))
    MlflowClient(store_uri).set_tag(found.info.run_id, keys.TAG_NOTE, "the good one")
    MlflowMirror(MlflowTarget(store_uri), record)
    (found,) = _runs(store_uri, heldout="40")
    assert found.data.tags[keys.TAG_NOTE] == "the good one", "what somebody has written stays"


def test_sweep_run_describes_its_model_and_task(store_uri: str) -> None:
    for of in ("toy; arithmetic", "qwen; math (math500)"):
        ensure_sweep_run(store_uri, "demo", {"trials": [], "of": of})
        (run,) = _runs(store_uri, kind="sweep")
        assert run.data.tags[keys.TAG_OF] == run.data.tags[keys.TAG_NOTE] == of
    MlflowClient(store_uri).set_tag(run.info.run_id, keys.TAG_NOTE, "for the paper")
    ensure_sweep_run(store_uri, "demo", {"trials": [], "of": "llama"})
    (run,) = _runs(store_uri, kind="sweep")
    assert (run.data.tags[keys.TAG_OF], run.data.tags[keys.TAG_NOTE]) == ("llama", "for the paper")


@pytest.mark.long
def test_run_description_is_sent_after_an_outage(store_uri: str, record: TrialRecord) -> None:
    record.write_heldout_count(7)
    _append(record, range(3))
    record.write_status(TrialStatus(LifecycleState.done, 2, 2, 0.0, 1.0, 1, "here"))
    sync_sweep_to_mlflow(MlflowTarget(store_uri), IDENTITY.sweep, [record])
    (found,) = _runs(store_uri, heldout="7")
    assert found.data.tags[keys.TAG_MODEL] == "toy Qwen2, 0.2 M parameters"


def test_metrics_arrive_with_the_timestamps_of_the_record(store_uri: str, record: TrialRecord) -> None:
    run = MlflowMirror(MlflowTarget(store_uri), record)
    for step in range(30):
        record.append_metrics(step, {"reward/mean": step / 3})
        run.update()
    run.finish(LifecycleState.done)
    (found,) = _runs(store_uri, kind="trial")
    assert _points(store_uri, found.info.run_id) == _expected(record)
    assert len(_expected(record)) == 30


def test_replaying_metrics_is_idempotent(store_uri: str, record: TrialRecord, tmp_path: Path) -> None:
    for step in range(45):  # 45 x 25 values: more than one of MLflow's batches
        record.append_metrics(step, {f"section/name_{i}": step + i / 7 for i in range(25)})
    run = MlflowMirror(MlflowTarget(store_uri), record)
    assert _rows(tmp_path) == 1125
    run.replay(record.metric_lines())
    run.replay(record.metric_lines()[20:40])
    assert _rows(tmp_path) == 1125


def test_a_server_that_rejects_repeated_values_gets_only_the_new_ones(store_uri, record, tmp_path, monkeypatch):
    """As those of MLflow 3.9 and earlier. tests/sweeps/test_older_server.py uses a real one."""
    log_batch, stored = MlflowClient.log_batch, set()

    def reject_repeated(client, run_id, metrics=(), **other):
        new = {(metric.key, metric.step, metric.timestamp) for metric in metrics}
        if new & stored:
            raise MlflowException("UNIQUE constraint failed", BAD_REQUEST)
        stored.update(new)
        log_batch(client, run_id, metrics, **other)

    monkeypatch.setattr(MlflowClient, "log_batch", reject_repeated)
    monkeypatch.setattr("minrl.records.tracking.sending.parse_sqlite_path", lambda _: None)  # as for a server
    for attempt in range(2):
        for step in range(45 * attempt, 45 * attempt + 45):
            record.append_metrics(step, {f"section/name_{i}": i or math.nan for i in range(25)})
        assert not MlflowMirror(MlflowTarget(store_uri), record).behind
    assert _rows(tmp_path) == 2250


def test_a_nan_is_kept_and_an_infinity_left_out(store_uri: str, record: TrialRecord, tmp_path: Path) -> None:
    run = MlflowMirror(MlflowTarget(store_uri), record)
    record.append_metrics(0, {"actor/pg_loss": math.nan, "actor/grad_norm": math.inf, "reward/mean": 0.5})
    run.update()
    run.finish(LifecycleState.diverged, "step 1: the loss is nan")
    run.replay(record.metric_lines())
    (found,) = _runs(store_uri, kind="trial")
    assert math.isnan(_points(store_uri, found.info.run_id, "actor/pg_loss")[0][2])
    assert _points(store_uri, found.info.run_id, "actor/grad_norm") == []
    assert _rows(tmp_path) == 2
    assert found.data.tags[keys.TAG_FINISH_REASON] == "step 1: the loss is nan"


def test_the_end_of_a_trial_ends_its_run(store_uri: str, record: TrialRecord) -> None:
    (record.path / "samples" / "step_0.parquet").write_bytes(b"rows")
    (record.path / "eval" / "step_0.json").write_text("{}")
    run = MlflowMirror(MlflowTarget(store_uri), record)
    for state, status in {
        LifecycleState.interrupted: "KILLED",
        LifecycleState.diverged: "FAILED",
        LifecycleState.failed: "FAILED",
        LifecycleState.done: "FINISHED",
    }.items():
        run.finish(state)
        (found,) = _runs(store_uri, kind="trial", state=state)
        assert found.info.status == status
    client = MlflowClient(store_uri)
    names = {
        item.path for folder in (None, "samples", "eval") for item in client.list_artifacts(found.info.run_id, folder)
    }
    assert {"config.yaml", "environment.json", "samples/step_0.parquet", "eval/step_0.json"} <= names


def test_the_newest_responses_are_a_table_that_mlflow_shows(
    store_uri: str, record: TrialRecord, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("MLFLOW_TRACKING_URI", store_uri)  # a client looks for tables there, whatever its own store is
    run = MlflowMirror(MlflowTarget(store_uri), record)
    for step, response in ((9, "=1+1"), (10, "two")):
        rows = [SampleRow(step, "p0", 0, "1+1=", response, "2", "right", 1.0, None, True, (), (), (), "stop")]
        file = record.path / "samples" / f"step_{step}.parquet"
        write_samples(file, rows)
        run.update()
    run.finish(LifecycleState.done)
    experiment = MlflowClient(store_uri).get_experiment_by_name(keys.EXPERIMENT).experiment_id
    (row,) = MlflowClient(store_uri).load_table(experiment, "samples.json").to_dict("records")
    assert (row["step"], row["prompt"], row["response"], row["verdict"]) == (10, "1+1=", "two", "right")


def test_a_file_is_sent_once_and_again_after_a_change(
    store_uri: str, record: TrialRecord, monkeypatch: pytest.MonkeyPatch
) -> None:
    run, sent = MlflowMirror(MlflowTarget(store_uri), record), []
    monkeypatch.setattr(MlflowClient, "log_artifact", lambda client, run, file, *_: sent.append(Path(file).read_text()))
    for text in ("[1]", "[1, 2]"):
        (record.path / "eval" / "step_0.json").write_text(text)
        run.update()
        run.update()
    assert sent == ["[1]", "[1, 2]"]


def test_tags_and_top_files_are_sent_again_at_the_end(
    store_uri: str, record: TrialRecord, monkeypatch: pytest.MonkeyPatch
) -> None:
    run, sent = MlflowMirror(MlflowTarget(store_uri), record), []
    monkeypatch.setattr(MlflowClient, "log_artifact", lambda client, run, file, *_: sent.append(Path(file).name))
    monkeypatch.setattr(mirror, "read_run_tags", lambda *_: {"minrl.late": "yes"})
    run.finish(LifecycleState.done)
    assert len(_runs(store_uri, late="yes")) == 1
    assert {"config.yaml", "environment.json"} <= set(sent)


def test_a_rewritten_file_of_metrics_is_followed(store_uri: str, record: TrialRecord) -> None:
    _append(record, range(2))
    run = MlflowMirror(MlflowTarget(store_uri), record)
    first, second = record.metric_lines()
    record.replace_metrics([replace(first, metrics={**first.metrics, "late/value": 1.0}), second])
    _append(record, range(2, 4))
    run.update()
    (found,) = _runs(store_uri, kind="trial")
    for key in ("reward/mean", "late/value"):
        assert _points(store_uri, found.info.run_id, key) == _expected(record, key)


# --- going on -------------------------------------------------------------------------------------------------------


def test_resumed_trial_keeps_its_run(store_uri: str, record: TrialRecord) -> None:
    first = MlflowMirror(MlflowTarget(store_uri), record)
    record.append_metrics(0, {"reward/mean": 0.0})
    first.update()
    first.finish(LifecycleState.interrupted)
    _append(record, range(1, 4))  # written, and never sent: the process was killed
    MlflowMirror(MlflowTarget(store_uri), record)
    (found,) = _runs(store_uri, kind="trial")
    assert (found.info.status, found.data.tags[keys.TAG_STATE]) == ("RUNNING", "running")
    assert _points(store_uri, found.info.run_id) == _expected(record)


def test_a_crash_before_the_runs_id_was_noted_makes_no_second_run(store_uri: str, record: TrialRecord) -> None:
    MlflowMirror(MlflowTarget(store_uri), record)
    mark = read_mirror_file(record.path)
    (record.path / MIRROR_FILE).write_text(json.dumps({**mark, "run_id": None}))
    MlflowMirror(MlflowTarget(store_uri), record)
    assert len(_runs(store_uri, kind="trial")) == 1


def test_parameters_half_sent_are_completed_and_never_changed(store_uri: str, record: TrialRecord) -> None:
    MlflowMirror(MlflowTarget(store_uri), record)
    more = replace(CONFIG, resources=replace(CONFIG.resources, cpus=7.0))  # what may differ within one trial
    record.create(more, IDENTITY, ENVIRONMENT)
    assert not MlflowMirror(MlflowTarget(store_uri), record).behind
    (found,) = _runs(store_uri, kind="trial")
    assert found.data.params["resources.cpus"] == str(CONFIG.resources.cpus)


def test_the_same_trial_run_anew_replaces_the_old_run(store_uri: str, record: TrialRecord, tmp_path: Path) -> None:
    MlflowMirror(MlflowTarget(store_uri), record).finish(LifecycleState.done)
    (old,) = _runs(store_uri, kind="trial")
    again = _record(tmp_path / "again")
    _append(again, range(2))
    MlflowMirror(MlflowTarget(store_uri), again)
    (new,) = [run for run in _runs(store_uri, kind="trial") if keys.TAG_SUPERSEDED not in run.data.tags]
    assert new.info.run_id != old.info.run_id
    assert [run.info.run_id for run in _runs(store_uri, superseded="true")] == [old.info.run_id]


def test_what_ended_offline_is_mirrored_later_with_its_own_times(store_uri: str, record: TrialRecord) -> None:
    _append(record, range(5))
    record.write_status(TrialStatus(LifecycleState.done, 4, 4, 1000.0, 2000.0, 1, "host"))
    sync_sweep_to_mlflow(MlflowTarget("http://127.0.0.1:9"), IDENTITY.sweep, [record])
    for _ in range(2):
        sync_sweep_to_mlflow(MlflowTarget(store_uri), IDENTITY.sweep, [record])
    (found,) = _runs(store_uri, kind="trial", state="done")
    assert (found.info.start_time, found.info.end_time) == (1_000_000, 2_000_000)
    assert _points(store_uri, found.info.run_id) == _expected(record)


@pytest.mark.long
def test_a_database_that_was_lost_is_filled_again_from_the_directories(
    store_uri: str, record: TrialRecord, tmp_path: Path, initialised_database: Path
) -> None:
    _append(record, range(3))
    record.write_status(TrialStatus(LifecycleState.done, 2, 2, 1000.0, 2000.0, 1, "host"))
    sync_sweep_to_mlflow(MlflowTarget(store_uri), IDENTITY.sweep, [record])
    (before,) = _runs(store_uri, kind="trial")
    sync_sweep_to_mlflow(MlflowTarget(store_uri), IDENTITY.sweep, [record])
    assert [run.info.run_id for run in _runs(store_uri, kind="trial")] == [before.info.run_id]
    file = tmp_path / "lost" / "mlflow.db"
    file.parent.mkdir()
    write_json(
        record.path / MIRROR_FILE, read_mirror_file(record.path) | {"uri": f"sqlite:///{file}"}
    )  # as if it had been there
    file.write_bytes(initialised_database.read_bytes())
    sync_sweep_to_mlflow(MlflowTarget(f"sqlite:///{file}"), IDENTITY.sweep, [record])
    (found,) = _runs(f"sqlite:///{file}", kind="trial", state="done")
    assert _points(f"sqlite:///{file}", found.info.run_id) == _expected(record)
    assert (found.info.start_time, found.info.end_time) == (1_000_000, 2_000_000)


# --- a sweep's run --------------------------------------------------------------------------------------------------


def test_a_sweep_has_one_run_with_plan_and_final_states(store_uri: str, tmp_path: Path) -> None:
    first = ensure_sweep_run(store_uri, "demo", {"seeds": [0]})
    assert ensure_sweep_run(store_uri, "demo", {"seeds": [0, 1]}) == first
    assert ensure_sweep_run(store_uri, "other", {}) != first
    finish_sweep_run(store_uri, first, {"a": "done", "b": "diverged"})
    client = MlflowClient(store_uri)
    assert client.get_run(first).info.status == "FINISHED"
    for name, expected in (("plan.json", {"seeds": [0, 1]}), ("states.json", {"a": "done", "b": "diverged"})):
        local = client.download_artifacts(first, name, str(tmp_path))
        assert json.loads(Path(local).read_text()) == expected


def test_sweep_with_unfinished_trials_is_not_finished(store_uri: str) -> None:
    parent = ensure_sweep_run(store_uri, "demo", {})
    for state, status in (("failed", "FAILED"), ("interrupted", "KILLED"), ("done", "FINISHED"), ("planned", "KILLED")):
        finish_sweep_run(store_uri, parent, {"a": "done", "b": state})
        assert MlflowClient(store_uri).get_run(parent).info.status == status


def test_sweep_results_are_logged_only_when_they_change(store_uri: str) -> None:
    parent = ensure_sweep_run(store_uri, "demo", {})
    first, second = {"late/a": 0.5, "late/b": 1.0}, {"late/a": 0.75}
    for metrics in (first, first, second, second):
        finish_sweep_run(store_uri, parent, {"a": "done"}, SweepRunSummary("text", metrics))
    client = MlflowClient(store_uri)
    told = {key: [(each.step, each.value) for each in client.get_metric_history(parent, key)] for key in first}
    assert told["late/a"] == [(0, 0.5), (1, 0.75)]
    assert [step for step, _ in told["late/b"]] == [0, 1]
    assert client.get_run(parent).data.metrics == {"late/a": 0.75, "late/b": pytest.approx(math.nan, nan_ok=True)}


# --- stores that fail -----------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("uri", "text"),
    [
        ("http://127.0.0.1:9", "does not answer .*--offline"),
        ("file:///tmp/mlruns", "file store, which it no longer supports: use sqlite"),
        ("mlruns", "file store, which it no longer supports: use sqlite"),
        ("ftp://host/x", "'ftp://host/x' is not supported"),
        ("databricks", "'databricks' is not supported"),
        ("databricks://profile", "is not supported"),
        ("arn:aws:sagemaker:region:1:mlflow-tracking-server/team", "is not supported"),
        ("sqlite:mlflow.db", "is not understood: use sqlite"),
        ("sqlite:////proc/none/mlflow.db", "does not answer"),
    ],
)
def test_a_store_that_cannot_be_used_is_refused_in_one_line_within_seconds(uri: str, text: str) -> None:
    start = time.monotonic()
    with pytest.raises(ConfigError, match=text) as error:
        prepare_mlflow_store(uri)
    assert "\n" not in str(error.value)
    assert time.monotonic() - start < 15


def test_an_experiment_that_was_deleted_in_mlflow_is_restored(store_uri: str, caplog: pytest.LogCaptureFixture) -> None:
    """Its name stays taken, so no other one could be made."""
    prepare_mlflow_store(store_uri)
    client = MlflowClient(store_uri)
    found = client.get_experiment_by_name(keys.EXPERIMENT)
    client.delete_experiment(found.experiment_id)
    prepare_mlflow_store(store_uri)
    assert client.get_experiment(found.experiment_id).lifecycle_stage == "active"
    assert "restored the experiment" in caplog.text


def test_a_file_that_is_no_database_is_refused_and_left_alone(tmp_path: Path) -> None:
    (tmp_path / "mlflow.db").write_text("notes " * 1000)
    with pytest.raises(ConfigError, match="not a database"):
        prepare_mlflow_store(f"sqlite:///{tmp_path}/mlflow.db")
    assert (tmp_path / "mlflow.db").read_text() == "notes " * 1000


def test_a_server_that_is_not_mlflow_is_refused() -> None:
    with ThreadingHTTPServer(("127.0.0.1", 0), BaseHTTPRequestHandler) as other:
        threading.Thread(target=other.serve_forever, daemon=True).start()
        try:
            with pytest.raises(ConfigError, match="does not answer"):
                prepare_mlflow_store(f"http://127.0.0.1:{other.server_port}")
        finally:
            other.shutdown()


def _wait_for(address: str) -> None:
    for _ in range(600):
        with contextlib.suppress(urllib.error.URLError, ConnectionError, TimeoutError):
            urllib.request.urlopen(address, timeout=2).close()
            return
        time.sleep(0.1)
    raise AssertionError(f"{address} did not come up")


@contextlib.contextmanager
def _server(backend: str, artifacts: Path, port: int) -> Iterator[str]:
    """A real MLflow server; leaving the block kills it without warning, as a crash would."""
    command = [sys.executable, "-m", "mlflow", "server", "--backend-store-uri", backend, "--host", "127.0.0.1"]
    command += ["--port", str(port), "--workers", "1", "--artifacts-destination", str(artifacts)]
    environment = {**os.environ, "MLFLOW_SERVER_ENABLE_JOB_EXECUTION": "false", "MLFLOW_DISABLE_TELEMETRY": "true"}
    server = subprocess.Popen(command, env=environment, stderr=subprocess.DEVNULL, start_new_session=True)
    try:
        _wait_for(f"http://127.0.0.1:{port}/health")
        yield f"http://127.0.0.1:{port}"
    finally:
        os.killpg(server.pid, signal.SIGKILL)
        server.wait()


@pytest.mark.long
def test_a_server_that_goes_away_and_comes_back_misses_nothing_and_doubles_nothing(
    initialised_database: Path,
    record: TrialRecord,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    monkeypatch.setattr(mirror, "BACK_OFF_S", 0.0)
    backend, port = f"sqlite:///{tmp_path}/server.db", free_port()
    (tmp_path / "server.db").write_bytes(initialised_database.read_bytes())
    with _server(backend, tmp_path / "files", port) as uri:
        prepare_mlflow_store(uri)
        run = MlflowMirror(MlflowTarget(uri, ensure_sweep_run(uri, "demo", {})), record)
        for step in range(3):
            record.append_metrics(step, {"reward/mean": step / 3, "actor/pg_loss": math.nan})
            run.update()
        assert not run.behind
    with caplog.at_level(logging.WARNING):
        for step in range(3, 6):
            record.append_metrics(step, {"reward/mean": step / 3})
            start = time.monotonic()
            run.update()
            assert time.monotonic() - start < 5
        (record.path / "samples" / "step_5.parquet").write_bytes(b"rows")
        run.update()
        finish_sweep_run(uri, "0" * 32, {"a": "done"})
    assert run.behind
    assert sum("MLflow lacks grpo-seed3" in message for message in caplog.messages) == 1
    with _server(backend, tmp_path / "files", port):
        record.append_metrics(6, {"reward/mean": 2.0})
        run.update()
        assert not run.behind
        run.finish(LifecycleState.done)
        (found,) = _runs(uri, kind="trial", state="done")
        assert _points(uri, found.info.run_id) == _expected(record)
        assert len(_points(uri, found.info.run_id, "actor/pg_loss")) == 3
        (sample,) = MlflowClient(uri).list_artifacts(found.info.run_id, "samples")
        assert sample.path == "samples/step_5.parquet"


def test_a_store_that_never_answers_again_stops_nothing_and_is_caught_up_later(
    store_uri: str, record: TrialRecord, tmp_path: Path
) -> None:
    """The same directory first against an address where nobody listens, then against a store."""
    run = MlflowMirror(MlflowTarget("http://127.0.0.1:9"), record)
    record.append_metrics(0, {"reward/mean": 0.5})
    run.update()
    run.finish(LifecycleState.done)
    assert run.behind
    record.write_status(TrialStatus(LifecycleState.done, 0, 0, 1.0, 2.0, 1, "host"))
    sync_sweep_to_mlflow(MlflowTarget(store_uri), IDENTITY.sweep, [record])
    (found,) = _runs(store_uri, kind="trial", state="done")
    assert _points(store_uri, found.info.run_id) == _expected(record)
