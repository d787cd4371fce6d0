"""Waiting for an owner on another host that has died: it counts as gone after minutes of silence."""

from __future__ import annotations

import socket
import time
from dataclasses import replace
from pathlib import Path

import pytest

from minrl.trainer.records.directory import LifecycleState, TrialRecord, TrialStatus
from minrl.trainer.records.owner import wait_for_remote_owner


def elsewhere(silent_s: float = 0.0, **changed: object) -> TrialStatus:
    """A trial that runs on another host, whose owner was last heard of `silent_s` before this call."""
    heard = time.time() - silent_s
    return replace(
        TrialStatus(LifecycleState.running, 3, 9, started_at=heard, updated_at=heard, pid=1, host="far.away"), **changed
    )


def test_resume_waits_until_the_remote_heartbeat_times_out(tmp_path: Path) -> None:
    record = TrialRecord(tmp_path)
    record.write_status(elsewhere())

    def falls_silent() -> bool:
        record.write_status(elsewhere(silent_s=200))
        return False

    assert not wait_for_remote_owner(tmp_path, lambda: True)
    assert wait_for_remote_owner(tmp_path, falls_silent)


@pytest.mark.parametrize("changed", [{"host": socket.gethostname()}, {"state": LifecycleState.failed}])
def test_nobody_waits_for_an_owner_on_this_host_or_for_one_that_has_ended(tmp_path: Path, changed: dict) -> None:
    TrialRecord(tmp_path).write_status(elsewhere(**changed))
    assert wait_for_remote_owner(tmp_path, lambda: True)
