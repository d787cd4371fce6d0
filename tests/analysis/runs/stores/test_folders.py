"""The trial folders give the same frames as MLflow, and no run of either source is left out without a warning."""

import math
import shutil
import socket
import sqlite3
import subprocess
import sys
import time
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from minrl import open_study
from minrl.analysis.runs import Runs
from minrl.analysis.runs.samples import read_samples
from minrl.analysis.runs.source import open_source
from minrl.analysis.runs.stores.folders import FolderStore
from minrl.analysis.runs.stores.open import open_store
from minrl.config.compose import compose
from minrl.core import keys
from minrl.core.addresses import default_tracking_uri
from minrl.core.errors import ConfigError
from minrl.records import reevaluation
from minrl.records.directory import (
    MIRROR_FILE,
    SUPERSEDED_DIR,
    LifecycleState,
    MetricLine,
    TrialIdentity,
    TrialRecord,
    TrialStatus,
)
from minrl.records.plan import read_plan, write_plan
from minrl.records.tracking.parent import ensure_sweep_run, sync_sweep_to_mlflow
from minrl.records.tracking.store import MlflowTarget, prepare_mlflow_store
from tests.analysis.runs.stores.readers import assert_equal, assert_equal_readers, read
from tests.ports import free_port

ACCURACY, FINAL = keys.REWARD_ACCURACY, keys.final_key(keys.VAL_ALL, keys.average_at(8))
STATES = {
    "done": LifecycleState.done,
    "other": LifecycleState.done,
    "diverged": LifecycleState.diverged,
    "killed": LifecycleState.running,
}
GONE = 2**22 + 1  # above Linux's largest process id


def trial(folder: Path, state: LifecycleState = LifecycleState.done, trial_id: str | None = None) -> TrialRecord:
    """Two steps, with values that MLflow stores in a special way."""
    record, variant = TrialRecord(folder), folder.name.partition("-")[0]
    identity = TrialIdentity(folder.parent.name, variant, 0, trial_id or variant, {"optim.lr": 1e-6})
    record.create(compose(["trainer.steps=2", "optim.lr=1e-6"]), identity, {"code_hash": "c0de", "host": "here"})
    for step in range(3):
        record.append_metrics(step, {ACCURACY: step / 4, "nan": math.nan, "inf": math.inf, "whole": step})
    pq.write_table(pa.table({"step": [2], "response": [variant]}), folder / "samples" / "step_2.parquet")
    now = time.time()
    record.write_status(TrialStatus(state, 2, 2, now, now, GONE, socket.gethostname()))
    return record


def plan(sweep_dir: Path, *names: str) -> dict:
    cell = {"seed": 0, "axes": {"optim.lr": 1e-6}, "steps": 2}
    content = {"trials": [{"variant": name, "trial_id": name, "directory": f"{name}-{name}", **cell} for name in names]}
    write_plan(sweep_dir, content)
    return content


@pytest.fixture(scope="module")
def written(tmp_path_factory: pytest.TempPathFactory, initialised_database: Path) -> Path:
    runs_dir = tmp_path_factory.mktemp("written")
    shutil.copy(initialised_database, runs_dir / "mlflow.db")
    prepare_mlflow_store(uri := default_tracking_uri(runs_dir))
    records = [trial(runs_dir / "s" / f"{name}-{name}", state) for name, state in STATES.items()]
    records[2].append_metrics(2, {ACCURACY: 0.9})  # a step that is logged twice
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("minrl.records.tracking.mirror.read_samples_table", lambda record: None)  # needs all columns
        tracking = MlflowTarget(uri, ensure_sweep_run(uri, "s", plan(runs_dir / "s", *STATES, "waiting")))
        for accuracy in (0.1, 0.7):  # the second evaluation replaces the trial's run
            reevaluation.write_final_evaluation(records[0], MetricLine(2, 5, {FINAL: accuracy}), {"k": 8}, [])
            sync_sweep_to_mlflow(tracking, "s", records)
        sync_sweep_to_mlflow(MlflowTarget(uri), keys.SINGLE, [trial(runs_dir / keys.SINGLE / "alone-alone")])
    return runs_dir


@pytest.fixture
def runs_dir(written: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.delenv("MLFLOW_TRACKING_URI", raising=False)
    return shutil.copytree(written, tmp_path / "runs")


def states(runs: Runs) -> dict[str, str]:
    return dict(zip(runs.runs["variant"], runs.runs["state"], strict=True))


def values(runs: Runs, variant: str, key: str = ACCURACY) -> list[float]:
    return runs.metrics.query("variant == @variant and key == @key")["value"].tolist()


def run_id(runs_dir: Path, variant: str) -> str:
    return read(runs_dir, "s").runs.set_index("variant").at[variant, "run_id"]


def in_mlflow(runs_dir: Path, statement: str, *arguments: str) -> None:
    with closing(sqlite3.connect(runs_dir / "mlflow.db")) as database, database:
        assert database.execute(statement, arguments).rowcount


def test_both_readers_give_equal_frames(runs_dir: Path, caplog: pytest.LogCaptureFixture) -> None:
    runs = assert_equal_readers(runs_dir, "s")
    assert states(runs) == {"done": "done", "other": "done", "diverged": "diverged", "killed": "interrupted"}
    assert runs.logged == (FINAL, "nan", ACCURACY, "whole")
    assert (values(runs, "done", FINAL), values(runs, "diverged")) == ([0.7], [0, 0.25, 0.5])
    assert [each["variant"] for each in runs.missing] == ["waiting"]
    assert states(assert_equal_readers(runs_dir, keys.SINGLE)) == {"alone": "done"}
    assert (
        FolderStore(runs_dir).list_sweeps()
        == open_store(default_tracking_uri(runs_dir)).list_sweeps()
        == ["s", keys.SINGLE]
    )
    assert not caplog.text


def test_without_mlflow(runs_dir: Path, caplog: pytest.LogCaptureFixture) -> None:
    before = read(runs_dir, "s")
    (runs_dir / "mlflow.db").unlink()
    assert_equal(open_source("s", runs_dir), replace(before, environments=()))
    assert list(open_study(keys.SINGLE, runs_dir).runs["variant"]) == ["alone"]
    assert not caplog.text


def test_a_study_finds_its_samples_after_the_run_has_got_another_id(runs_dir: Path) -> None:
    runs = read(runs_dir, "s")
    for mark in runs_dir.glob(f"s/*/{MIRROR_FILE}"):
        mark.unlink()
    assert sorted(read_samples([runs])["response"]) == sorted(STATES)
    assert len({*read(runs_dir, "s").runs["run_id"]} - {*runs.runs["run_id"]}) == len(STATES)


def test_a_running_trial_is_never_read_from_the_cache(runs_dir: Path, caplog: pytest.LogCaptureFixture) -> None:
    record = TrialRecord(runs_dir / "s" / "killed-killed")
    record.write_status(replace(record.status(), host="another", updated_at=time.time()))
    assert values(open_source("s", runs_dir), "killed") == [0, 0.25, 0.5]
    record.append_metrics(3, {ACCURACY: 1.0})
    with open(record.path / "metrics.jsonl", "a") as file:
        file.write('{"crc32": 1, "li')  # the line that it is writing
    runs = open_source("s", runs_dir)
    assert (states(runs)["killed"], values(runs, "killed")) == ("running", [0, 0.25, 0.5, 1.0])
    assert not caplog.text
    record.write_status(replace(record.status(), updated_at=0.0))
    assert states(open_source("s", runs_dir))["killed"] == "interrupted"
    assert str(record.path / "metrics.jsonl") in caplog.text


def test_a_trial_without_its_folder_comes_from_mlflow(runs_dir: Path, caplog: pytest.LogCaptureFixture) -> None:
    before = read(shutil.copytree(runs_dir, runs_dir.with_name("whole")), "s")
    shutil.rmtree(runs_dir / "s" / "done-done")
    runs = read(runs_dir, "s")
    assert_equal(runs, before)
    assert len(runs.folders) == len(STATES) - 1
    assert "done, lr=1e-06 seed 0" in caplog.text


@pytest.mark.parametrize("name", ["metrics.jsonl", "config.yaml", "status.json", "trial.json", "evaluation.json"])
def test_a_corrupted_file_is_named(runs_dir: Path, name: str, caplog: pytest.LogCaptureFixture) -> None:
    file = runs_dir / "s" / "done-done" / name
    file.write_bytes(file.read_bytes()[:-20])
    assert values(read(runs_dir, "s"), "done") == [0, 0.25, 0.5]  # from MLflow
    assert str(file) in caplog.text
    (runs_dir / "mlflow.db").unlink()
    assert [each["variant"] for each in read(runs_dir, "s").missing] == ["done", "waiting"]


def test_corrupted_samples_are_named(runs_dir: Path) -> None:
    file = runs_dir / "s" / "done-done" / "samples" / "step_2.parquet"
    file.write_bytes(b"PAR1")
    with pytest.raises(ConfigError, match=str(file)):
        read_samples([read(runs_dir, "s")])


def test_a_folder_that_another_machine_has_finished(runs_dir: Path) -> None:
    record = TrialRecord(runs_dir / "s" / "other-other")
    record.replace_metrics(record.metric_lines()[:2])
    record.write_status(replace(record.status(), state=LifecycleState.interrupted, step=1))
    runs = read(runs_dir, "s")
    assert (states(runs)["other"], values(runs, "other")) == ("done", [0, 0.25, 0.5])


def test_changes_in_mlflow_do_not_change_results(runs_dir: Path) -> None:
    before = read(runs_dir, "s")
    in_mlflow(runs_dir, "UPDATE tags SET value = 'edited' WHERE key = ?", keys.TAG_VARIANT)
    in_mlflow(runs_dir, "UPDATE runs SET lifecycle_stage = 'deleted' WHERE run_uuid = ?", run_id(runs_dir, "other"))
    assert_equal(read(runs_dir, "s"), before)
    shutil.rmtree(runs_dir / "s" / "other-other")
    assert "other" not in states(read(runs_dir, "s"))


def test_the_plan_here_decides_which_trials_count(runs_dir: Path, caplog: pytest.LogCaptureFixture) -> None:
    """MLflow knows nothing of these changes, as after --offline."""
    plan(runs_dir / "s", "done", "diverged")
    (runs_dir / "s" / SUPERSEDED_DIR).mkdir()
    (runs_dir / "s" / "diverged-diverged").rename(runs_dir / "s" / SUPERSEDED_DIR / "diverged")
    assert list(states(read(runs_dir, "s"))) == ["done"]
    assert not caplog.text
    shutil.rmtree(runs_dir / "s" / "other-other")
    assert list(states(read(runs_dir, "s"))) == ["done"]


def test_the_same_trial_under_two_names_counts_once(runs_dir: Path, caplog: pytest.LogCaptureFixture) -> None:
    trial(runs_dir / keys.SINGLE / "again-alone", trial_id="alone")
    assert list(states(read(runs_dir, keys.SINGLE))) == ["again"]
    assert "alone-alone" in caplog.text


def test_another_store_is_read_only_if_it_is_chosen(
    runs_dir: Path, written: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    trial(runs_dir / "s" / "waiting-waiting")
    runs = open_source("s", runs_dir, default_tracking_uri(written))
    assert (set(states(runs)), runs.folders) == (set(STATES), {})
    assert "1 trial (waiting, lr=1e-06 seed 0)" in caplog.text
    monkeypatch.setenv("MLFLOW_TRACKING_URI", default_tracking_uri(written))
    runs = open_source("s", runs_dir, default_tracking_uri(written))
    assert (len(runs.folders), runs.plan) == (len(STATES) + 1, read_plan(runs_dir / "s"))


def test_a_store_that_cannot_be_read_does_not_hide_the_folders(
    runs_dir: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    address = f"127.0.0.1:{free_port()}"
    monkeypatch.setenv("MLFLOW_TRACKING_URI", uri := f"http://me:secret@{address}")
    assert set(states(open_source("s", runs_dir, uri))) == set(STATES)
    assert address in caplog.text
    assert "secret" not in caplog.text


def test_no_server_is_asked_if_all_trials_have_their_folders(
    runs_dir: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    plan(runs_dir / "s", "done", "diverged")
    monkeypatch.setenv("MLFLOW_TRACKING_URI", uri := f"http://127.0.0.1:{free_port()}")
    assert set(states(open_source("s", runs_dir, uri))) == {"done", "diverged"}
    assert not caplog.text


def test_reading_needs_no_training_packages_and_no_linux(runs_dir: Path, environment: dict[str, str]) -> None:
    script = f"""
import pathlib, sys
sys.modules.update(dict.fromkeys(["mlflow", "torch", "ray", "deepspeed", "fcntl", "resource"]))
from minrl.analysis.runs.samples import read_samples
from minrl.analysis.runs.source import open_source
print(len(read_samples([open_source("s", pathlib.Path({str(runs_dir)!r}))])))
"""
    done = subprocess.run([sys.executable, "-c", script], env=environment, capture_output=True, text=True)
    assert (done.stdout, done.stderr) == (f"{len(STATES)}\n", "")
