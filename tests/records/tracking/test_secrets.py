"""No secret of a store's address reaches what a trial or a sweep writes or prints."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

import pytest

from minrl.core.errors import ConfigError
from minrl.records.directory import LifecycleState
from minrl.records.tracking.mirror import MlflowMirror
from minrl.records.tracking.parent import (
    ensure_sweep_run,
    finish_sweep_run,
    sync_sweep_to_mlflow,
)
from minrl.records.tracking.store import MlflowTarget, prepare_mlflow_store

if TYPE_CHECKING:
    from tests.records.tracking.conftest import EndedTrial

ADDRESSES = [
    "http://me:top%2Fsecret@127.0.0.1:9",
    "http://topsecret@127.0.0.1:9/x?token=topsecret",
    "http://127.0.0.1:9/?password=top%2Fsecret",
    "http://me:top/secret@127.0.0.1:9",
    "http://me:topsecret@no such host",
    "postgresql://me:topsecret@127.0.0.1:9/db?password=topsecret",
    "postgresql://me:1:topsecret@127.0.0.1:topsecret/db",
    "postgresql+no-driver://me:topsecret@127.0.0.1:9/db",
    "sqlite:////proc/none/mlflow.db?token=topsecret",
    "file://me:topsecret@host/mlruns",
    "ftp://me:topsecret@host/x",
]


def _tells(text: str) -> bool:
    return any(secret in text for secret in ("topsecret", "top/secret", "top%2Fsecret", "/secret", "%2Fsecret"))


@pytest.mark.parametrize("uri", ADDRESSES)
def test_rejected_uri_is_reported_without_credentials(uri: str) -> None:
    with pytest.raises(ConfigError) as refused:
        prepare_mlflow_store(uri)
    assert not _tells(str(refused.value))
    assert refused.value.__cause__ is None
    assert refused.value.__suppress_context__ or refused.value.__context__ is None


@pytest.mark.parametrize("uri", [ADDRESSES[0], ADDRESSES[1]])
def test_a_trial_without_its_store_writes_no_secret(
    uri: str, ended: EndedTrial, caplog: pytest.LogCaptureFixture, capfd: pytest.CaptureFixture[str]
) -> None:
    record = ended()
    with caplog.at_level(logging.DEBUG):
        MlflowMirror(MlflowTarget(uri), record).finish(LifecycleState.done)
        sync_sweep_to_mlflow(MlflowTarget(uri), "demo", [record])
        finish_sweep_run(uri, "0" * 32, {})
        with pytest.raises(ConfigError) as refused:
            ensure_sweep_run(uri, "demo", {})
        assert not _tells(str(refused.value))
    told = [message for message in caplog.messages if "MLflow lacks" in message]
    assert len(told) == 3
    assert not any(map(_tells, (*caplog.messages, *capfd.readouterr(), repr(MlflowTarget(uri)))))
    assert not any(_tells(path.read_text(errors="replace")) for path in record.path.rglob("*") if path.is_file())
