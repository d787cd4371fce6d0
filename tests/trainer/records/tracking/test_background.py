"""A store that takes its time holds no step up, and has everything at the end."""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING

import pytest

from minrl.trainer.records.directory import LifecycleState
from minrl.trainer.records.tracking import mirror as module
from minrl.trainer.records.tracking.background import BackgroundMirror
from minrl.trainer.records.tracking.mirror import MlflowMirror
from minrl.trainer.records.tracking.parent import (
    ensure_sweep_run,
    find_unsynced_data,
    finish_sweep_run,
    resend_trial_to_mlflow,
)
from minrl.trainer.records.tracking.store import MlflowTarget, connect_to_mlflow

if TYPE_CHECKING:
    from tests.trainer.records.tracking.conftest import EndedTrial, Seen


def test_steps_do_not_wait_for_a_slow_store_which_has_all_at_the_end(
    store_uri: str, ended: EndedTrial, seen: Seen, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It takes nothing before the last step is logged: a step that waited for it would wait a minute."""
    monkeypatch.setattr(module, "FLUSH_SECONDS", 0.0)
    send, awake = MlflowMirror.replay, threading.Event()
    taken: list[bool] = []

    def slowly(mirror: MlflowMirror, lines: object) -> None:
        taken.append(awake.wait(60))
        send(mirror, lines)  # type: ignore[arg-type]

    record = ended(steps=1)
    mirror = BackgroundMirror(MlflowTarget(store_uri), record)
    monkeypatch.setattr(MlflowMirror, "replay", slowly)
    for step in range(1, 11):
        mirror.log(record.append_metrics(step, {"reward/mean": step / 7}))
    mirror.log_artifacts(record.artifacts())
    assert not taken
    awake.set()
    mirror.finish(LifecycleState.done)
    assert taken
    assert all(taken)
    (run,) = seen.live(store_uri)
    assert run.info.status == "FINISHED"
    assert seen.points(store_uri, run) == seen.written(record)


def test_tracker_errors_do_not_reach_the_trial(store_uri, ended, seen, monkeypatch, caplog):
    mirror = BackgroundMirror(MlflowTarget(store_uri), ended())

    def wrong(mirror: MlflowMirror) -> None:
        raise ZeroDivisionError

    monkeypatch.setattr(MlflowMirror, "log_names", wrong)
    mirror.log_names()
    mirror.finish(LifecycleState.done)
    assert "ZeroDivisionError" in caplog.text
    assert [run.info.status for run in seen.live(store_uri)] == ["FINISHED"]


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
        mirror.log_artifacts(record.artifacts())
        mirror.finish(LifecycleState.done)
        finish_sweep_run(store_uri, tracking.parent_run_id, {"trial": "done"})
    assert "credentials" in caplog.text
    assert connect_to_mlflow(store_uri).get_run(tracking.parent_run_id).info.status == "FINISHED"
    assert {run.info.status for run in seen.live(store_uri)} == {"FINISHED"}
    [lack] = find_unsynced_data(tracking, sweep, [record])
    assert (lack.points, bool(lack.files)) == (0, True)
    resend_trial_to_mlflow(tracking, lack)
    assert not find_unsynced_data(tracking, sweep, [record])[0]
