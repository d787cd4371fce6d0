"""A store that takes its time holds no step up, and has everything at the end."""

from __future__ import annotations

import shutil
import threading
import time
from typing import TYPE_CHECKING

import pytest

from minrl.records.directory import LifecycleState
from minrl.records.tracking import background
from minrl.records.tracking.background import BackgroundMirror
from minrl.records.tracking.mirror import MlflowMirror, resend_trial_to_mlflow
from minrl.records.tracking.missing import find_unsynced_data
from minrl.records.tracking.parent import ensure_sweep_run, finish_sweep_run
from minrl.records.tracking.store import MlflowTarget, connect_to_mlflow, prepare_mlflow_store

if TYPE_CHECKING:
    from tests.records.tracking.conftest import EndedTrial, Seen


def test_steps_do_not_wait_for_a_slow_store_which_has_all_at_the_end(
    store_uri: str, ended: EndedTrial, seen: Seen, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It takes nothing before the last step is logged: a step that waited for it would wait a minute."""
    monkeypatch.setattr(background, "UPDATE_INTERVAL_S", 0.01)
    send, awake = MlflowMirror.replay, threading.Event()
    taken: list[bool] = []

    def slowly(mirror: MlflowMirror, lines: object) -> None:
        taken.append(awake.wait(60))
        send(mirror, lines)  # type: ignore[arg-type]

    record = ended(steps=1)
    mirror = BackgroundMirror(MlflowTarget(store_uri), record)
    monkeypatch.setattr(MlflowMirror, "replay", slowly)
    for step in range(1, 11):
        record.append_metrics(step, {"reward/mean": step / 7})
    assert not taken
    awake.set()
    mirror.finish(LifecycleState.done)
    assert taken
    assert all(taken)
    (run,) = seen.live(store_uri)
    assert run.info.status == "FINISHED"
    assert seen.points(store_uri, run) == seen.written(record)


def test_tracker_errors_do_not_reach_the_trial(store_uri, ended, seen, monkeypatch, caplog):
    update, has_failed = MlflowMirror.update, threading.Event()

    def fail_once(mirror: MlflowMirror) -> None:
        if not has_failed.is_set():
            has_failed.set()
            raise ZeroDivisionError
        update(mirror)

    monkeypatch.setattr(background, "UPDATE_INTERVAL_S", 0.01)
    monkeypatch.setattr(MlflowMirror, "update", fail_once)
    mirror = BackgroundMirror(MlflowTarget(store_uri), ended())
    assert has_failed.wait(60)
    mirror.finish(LifecycleState.done)
    assert "ZeroDivisionError" in caplog.text
    assert [run.info.status for run in seen.live(store_uri)] == ["FINISHED"]


def test_steps_arrive_without_a_call_and_a_removed_folder_stays_removed(store_uri, ended, seen, monkeypatch):
    monkeypatch.setattr(background, "UPDATE_INTERVAL_S", 0.01)
    prepare_mlflow_store(store_uri)
    record = ended(steps=1)
    mirror = BackgroundMirror(MlflowTarget(store_uri), record)
    for step in (1, 2):
        record.append_metrics(step, {"reward/mean": step / 7})
        while [seen.points(store_uri, run) for run in seen.live(store_uri)] != [seen.written(record)]:
            time.sleep(0.02)  # or pytest ends it
    shutil.rmtree(record.path)
    time.sleep(0.2)
    mirror.close()
    assert not record.path.exists()


def test_metrics_and_state_arrive_if_files_cannot_and_the_files_follow_later(
    store_uri, ended, seen, monkeypatch, caplog
):
    from botocore.exceptions import NoCredentialsError
    from mlflow.store.artifact.local_artifact_repo import LocalArtifactRepository

    def without_keys(*arguments, **options):
        raise NoCredentialsError

    record = ended(steps=3)
    sweep = record.identity().sweep
    with monkeypatch.context() as broken:
        broken.setattr(LocalArtifactRepository, "log_artifact", without_keys)
        tracking = MlflowTarget(store_uri, ensure_sweep_run(store_uri, sweep, {}))
        mirror = BackgroundMirror(tracking, record)
        mirror.finish(LifecycleState.done)
        finish_sweep_run(store_uri, tracking.parent_run_id, {"trial": "done"})
    assert "credentials" in caplog.text
    assert connect_to_mlflow(store_uri).get_run(tracking.parent_run_id).info.status == "FINISHED"
    assert {run.info.status for run in seen.live(store_uri)} == {"FINISHED"}
    [lack] = find_unsynced_data(tracking, sweep, [record])
    assert (lack.points, bool(lack.files)) == (0, True)
    resend_trial_to_mlflow(tracking, lack)
    assert not find_unsynced_data(tracking, sweep, [record])[0]
